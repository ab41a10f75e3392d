//! Permits that cannot be claimed yet, and those that never will be.

use super::*;

#[tokio::test]
async fn unready_target_does_not_block_others() {
    let (world, mut actuator) = start();
    world.not_ready.store(2, Ordering::SeqCst);
    world.add_permit("act-1", "shop");
    world.add_permit("act-2", "pay");
    let states = || [world.entry_state("act-1"), world.entry_state("act-2")];
    world.step(&mut actuator).await.unwrap_err();
    assert_eq!(states(), [EntryState::Permitted; 2]);
    world.not_ready.store(1, Ordering::SeqCst);
    world.step(&mut actuator).await.unwrap_err();
    assert_eq!(states(), [EntryState::Permitted, EntryState::Observing]);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        states(),
        [EntryState::Observing; 2],
        "the delayed permit must be carried out once its target is ready"
    );
}

#[tokio::test]
async fn waits_long_only_with_nothing_to_do() {
    let world = FakePorts::new();
    let mut actuator = world.actuator().with_idle_wait(5_000);
    let mut wait_of_step = async || {
        _ = world.step(&mut actuator).await;
        std::mem::take(&mut world.ledger.lock().longest_wait_ms)
    };
    world.ledger.lock().status.stop.set = true;
    assert_eq!(wait_of_step().await, 0);
    world.ledger.lock().status.stop.set = false;
    world.not_ready.store(1, Ordering::SeqCst);
    world.add_permit("act-1", "shop");
    assert_eq!(wait_of_step().await, 5_000);
    assert_eq!(wait_of_step().await, 0, "the permit is still to be claimed");
}

#[tokio::test]
async fn quarantine_leaves_the_observer_time_to_inspect_the_pod() {
    let (world, mut actuator) = start();
    let mut body = permit("act-1", "shop").body;
    let action = Action {
        remediation: Remediation::QuarantinePod { pod: "a".into() },
        ..body.work.action().clone()
    };
    body.work = Work::Do { action };
    (body.digest, body.issued_at) = (body.work.digest(), Timestamp(1_000_000));
    world.add_signed_permit(Permit::sign(body, &signing_key()));
    for (ms, expected) in [(4_999, EntryState::Permitted), (1, EntryState::Observing)] {
        world.advance_time_ms(ms);
        world.step(&mut actuator).await.unwrap();
        assert_eq!(world.entry_state("act-1"), expected);
    }
}

#[tokio::test]
async fn cleans_up_after_cancelled_action() {
    let (world, mut actuator) = start();
    world.not_ready.store(9, Ordering::SeqCst);
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap_err();
    world.set_entry_state("act-1", EntryState::Expired);
    world.take_calls();
    world.steps(&mut actuator, 2).await;
    assert_eq!(
        world.take_calls(),
        NONE,
        "an expired action must not be cleaned up, because it will be proposed again"
    );
    // The work is proposed again and cancelled before the actuator sees a permit.
    world.add_permit("act-2", "shop");
    world.ledger.lock().changes.pop();
    world.set_entry_state("act-2", EntryState::Cancelled);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        NONE,
        "cleanup must wait one step, in case a STOP needs its fences raised first"
    );
    world.steps(&mut actuator, 2).await;
    assert_eq!(
        world.take_calls(),
        ["abandon, unlocked"],
        "the cancelled action must be cleaned up exactly once"
    );
}

#[tokio::test]
async fn retries_failed_cleanup_after_pause() {
    let (world, mut actuator) = start();
    world.not_ready.store(1, Ordering::SeqCst);
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap_err();
    world.set_entry_state("act-1", EntryState::Cancelled);
    world.targets_unavailable.store(true, Ordering::SeqCst);
    world.take_calls();
    world.steps(&mut actuator, 5).await;
    assert_eq!(
        world.take_calls(),
        ["abandon, unlocked"],
        "a failed cleanup must not be retried before the retry delay has passed"
    );
    world.targets_unavailable.store(false, Ordering::SeqCst);
    world.advance_time_ms(30_000);
    world.steps(&mut actuator, 2).await;
    assert_eq!(world.take_calls(), ["abandon, unlocked"]);
}

#[tokio::test]
async fn skips_cleanup_of_action_permitted_again() {
    let (world, mut actuator) = start();
    world.not_ready.store(2, Ordering::SeqCst);
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap_err();
    world.set_entry_state("act-1", EntryState::Cancelled);
    world.add_permit("act-2", "shop");
    world.step(&mut actuator).await.unwrap_err();
    world.steps(&mut actuator, 2).await;
    assert!(
        !world
            .take_calls()
            .iter()
            .any(|calls| calls.starts_with("abandon")),
        "an action that another entry permits again must not be cleaned up"
    );
    assert_eq!(world.entry_state("act-2"), EntryState::Observing);
}
