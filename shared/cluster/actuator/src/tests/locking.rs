//! Tests claims when the actuator must also hold an outer (etcd or Redis) lock.

use super::*;

#[tokio::test]
async fn holds_lock_from_claim_until_resolution() {
    let (world, mut actuator) = start();
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), LOCKED_RUN);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.locks.holder(&scope()),
        None,
        "the lock must be released once the ledger shows the claim as resolved"
    );
    let intent = world.audit.read(1, 1).await.unwrap().remove(0).entry;
    assert_eq!(
        intent.detail["outer_lock"]["fences"]["ns:east/shop"], 1,
        "{intent:?}"
    );
}

#[tokio::test]
async fn unavailable_lock_blocks_only_its_permit() {
    let (world, mut actuator) = start();
    let lock = lock_as_other_client(&world, "shop").await;
    world.add_permit("act-1", "shop");
    world.add_permit("act-2", "pay");
    world.steps(&mut actuator, 3).await;
    assert_eq!(
        world.take_calls(),
        [
            "read, foreign",
            "claim, foreign",
            "write, foreign",
            "report, foreign"
        ],
        "act-2 must run while act-1 waits for its lock"
    );
    assert_eq!(
        (world.entry_state("act-1"), world.entry_state("act-2")),
        (EntryState::Permitted, EntryState::Observing)
    );
    assert_eq!(
        world.count_audit_records("waits_for_outer_lock").await,
        1,
        "the wait is audited only once"
    );
    lock.release(&scope(), "deploy-17").await.unwrap();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), LOCKED_RUN);
}

#[tokio::test]
async fn drops_permit_that_expires_while_waiting() {
    let (world, mut actuator) = start();
    let lock = lock_as_other_client(&world, "shop").await;
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    world.set_entry_state("act-1", EntryState::Expired);
    world.step(&mut actuator).await.unwrap();
    lock.release(&scope(), "deploy-17").await.unwrap();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), NONE);
    assert_eq!(world.locks.holder(&scope()), None);
}

#[tokio::test]
async fn lock_server_outage_delays_claim() {
    let (world, mut actuator) = start();
    world.locks.set_stopped(true);
    world.add_permit("act-1", "shop");
    world.add_permit("act-2", "pay");
    let step = world.step(&mut actuator).await;
    assert_matches!(step, Err(PortError::Unavailable { .. }));
    assert_eq!(world.take_calls(), NONE);
    world.locks.set_stopped(false);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        [world.entry_state("act-1"), world.entry_state("act-2")],
        [EntryState::Observing; 2],
        "both permits must be carried out after the failed step"
    );
}

#[tokio::test]
async fn withdraws_permit_if_target_refuses_action() {
    let (world, mut actuator) = start();
    world.refuses.store(true, Ordering::SeqCst);
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        [
            "read, locked",
            "withdraw (Deployment shop/cart: an autoscaler sets its replicas), unlocked"
        ]
    );
    assert_eq!(
        (
            world.entry_state("act-1"),
            world.count_audit_records("not_claimed").await
        ),
        (EntryState::Cancelled, 1)
    );
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), NONE);
}

#[tokio::test]
async fn refused_claim_releases_lock() {
    let (world, mut actuator) = start();
    world.set_claim_response(ClaimResponse::Refused);
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), ["read, locked", "claim, locked"]);
    assert_eq!(world.locks.holder(&scope()), None);
}

#[tokio::test]
async fn retries_claim_only_under_original_lock() {
    let (world, mut actuator) = start();
    world.set_claim_response(ClaimResponse::Unanswered { committed: false });
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap_err();
    world.advance_time_ms(LOCK_TTL_MS * 2 / 3);
    world.step(&mut actuator).await.unwrap_err();
    assert_eq!(
        world.take_calls(),
        ["read, locked", "claim, locked", "claim, locked"]
    );
    world.advance_time_ms(LOCK_TTL_MS * 2 / 3);
    world.step(&mut actuator).await.unwrap_err();
    assert_eq!(
        world.take_calls(),
        ["claim, locked"],
        "each step must renew the lock, so that the claim can be resent"
    );
    world.locks.revoke(&scope());
    let _lock = lock_as_other_client(&world, "shop").await;
    world.advance_time_ms(LOCK_TTL_MS * 2 / 3);
    world.steps(&mut actuator, 3).await;
    assert_eq!(
        world.take_calls(),
        NONE,
        "the claim must not be resent after the lock was lost"
    );
    world.set_claim_response(ClaimResponse::Confirmed);
    world.set_entry_state("act-1", EntryState::Expired);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), NONE);
    assert_eq!(world.count_audit_records("outer_lock_lost").await, 1);
}

#[tokio::test]
async fn reports_claim_outcome_without_writing_after_lock_loss() {
    let (world, mut actuator) = start();
    world.lose_claim_answer(&mut actuator, true).await;
    world.locks.revoke(&scope());
    world.advance_time_ms(LOCK_TTL_MS * 2 / 3);
    world.steps(&mut actuator, 2).await;
    assert_eq!(world.take_calls(), ["prove, unlocked", "report, unlocked"]);
    assert_eq!(world.entry_state("act-1"), EntryState::Failed);
}

#[tokio::test]
async fn skips_write_that_may_outlast_lock() {
    let (world, mut actuator) = start();
    world.lose_claim_answer(&mut actuator, true).await;
    // The lock server is down, so renewal fails. The claim is confirmed with less than one write
    // timeout left.
    world.locks.set_stopped(true);
    world.advance_time_ms(LOCK_TTL_MS - WRITE_TIMEOUT_MS.unsigned_abs() + 1);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        ["claim, locked", "prove, locked", "report, locked"]
    );
}

#[tokio::test]
async fn indeterminate_claim_keeps_lock_until_resolved() {
    let (world, mut actuator) = start();
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    // Only the ledger decides when the claim is resolved.
    world.ledger.lock().changes.pop();
    world.set_entry_state("act-1", EntryState::Indeterminate);
    for _ in 0..4 {
        world.advance_time_ms(LOCK_TTL_MS * 2 / 3);
        world.step(&mut actuator).await.unwrap();
        assert!(world.locks.holder(&scope()).is_some());
    }
    world.set_entry_state("act-1", EntryState::Settled);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.locks.holder(&scope()), None);
}

#[tokio::test]
async fn crash_recovery_reports_claim_outcome_and_waits_for_lock_ttl() {
    let (world, mut actuator) = start();
    world.lose_claim_answer(&mut actuator, true).await;
    drop(actuator);
    let mut actuator = world.actuator();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        ["prove, locked", "report, locked"],
        "`prove` must run without acquiring the lock, because it writes only a fence"
    );
    world.add_permit("act-2", "shop");
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        NONE,
        "the restarted actuator must wait for the crashed process's lock to expire"
    );
    world.advance_time_ms(LOCK_TTL_MS);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), LOCKED_RUN);
}
