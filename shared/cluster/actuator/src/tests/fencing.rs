//! Tests the fences that the actuator raises for a STOP and for claims whose outcome it cannot
//! determine.

use super::*;

impl FakePorts {
    fn set_stop(&self, epoch: u64, token: u64) {
        let mut ledger = self.ledger.lock();
        ledger.status.stop = StopView {
            set: true,
            epoch,
            fence_token: FencingToken(token),
            fences_missing: vec!["east".into()],
            ..StopView::default()
        };
    }

    /// Adds an entry that a process with another journal has claimed.
    fn add_foreign_claim(&self, entry: &str, state: EntryState) {
        self.add_permit(entry, "shop");
        let claim = ClaimRequest {
            entry: entry.into(),
            digest: sample_action().digest(),
            actuator_epoch: 99,
            before_digest: Digest::of(b"other"),
            audit_hash: Digest::of(b"other"),
        };
        self.ledger.lock().update(&entry.into(), |known| {
            (known.state, known.claim) = (state, Some(claim));
        });
    }

    fn is_fenced(&self, entry: &str) -> bool {
        self.ledger.entry(entry).fenced
    }
}

#[tokio::test]
async fn stop_raises_and_reports_fences_once() {
    let (world, mut actuator) = start();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), NONE, "no fences before the first STOP");
    world.set_stop(1, 9);
    world.steps(&mut actuator, 3).await;
    assert_eq!(
        world.take_calls(),
        ["fence all 9, unlocked", "fences raised, unlocked"]
    );
    assert_eq!(world.count_audit_records("fences_raised").await, 1);
    let report = actuator.take_stop_report().unwrap();
    assert_eq!(report.stop_epoch, 1);
    assert_eq!(report.read_only_namespaces, ["kube-system"]);
    assert_eq!(actuator.take_stop_report(), None);
    world.set_stop(2, 11);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        ["fence all 11, unlocked", "fences raised, unlocked"],
        "every STOP raises the fences again"
    );
}

#[tokio::test]
async fn unconfirmed_fences_are_not_reported_and_do_not_block() {
    let (world, mut actuator) = start();
    world.targets_unavailable.store(true, Ordering::SeqCst);
    world.set_stop(1, 9);
    world.add_permit("act-1", "shop");
    let step = world.step(&mut actuator).await;
    assert_matches!(step, Err(PortError::Unavailable { .. }));
    assert_eq!(world.take_calls()[0], "fence all 9, unlocked");
    assert_eq!(
        world.ledger.lock().status.stop.fences_missing.len(),
        1,
        "the STOP must still be waiting for this cluster's fences"
    );
    assert_eq!(
        world.entry_state("act-1"),
        EntryState::Observing,
        "a failure to raise the fences must not block a valid permit"
    );
    world.targets_unavailable.store(false, Ordering::SeqCst);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        ["fence all 9, locked", "fences raised, locked"]
    );
}

#[tokio::test]
async fn restart_determines_claim_outcomes_and_raises_missing_fences() {
    let (world, mut actuator) = start();
    world.lose_claim_answer(&mut actuator, true).await;
    world.set_stop(1, 9);
    drop(actuator);
    let mut actuator = world.actuator();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        [
            "prove, locked",
            "report, locked",
            "fence all 9, locked",
            "fences raised, locked"
        ]
    );
    assert!(world.is_fenced("act-1"));
}

#[tokio::test]
async fn stop_fences_and_reports_foreign_claim() {
    let world = FakePorts::new();
    world.add_foreign_claim("act-1", EntryState::Claimed);
    world.set_stop(1, 9);
    let mut actuator = world.actuator();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        [
            "fence all 9, unlocked",
            "fence 9, unlocked",
            "fences raised, unlocked",
            "fence 4, unlocked",
            "report, unlocked"
        ]
    );
    assert_eq!(
        (world.entry_state("act-1"), world.is_fenced("act-1")),
        (EntryState::Indeterminate, true)
    );
}

/// A manually resolved entry keeps its state, but its scope stays blocked until it is fenced.
#[tokio::test]
async fn fences_manually_resolved_entry() {
    for state in [
        EntryState::Indeterminate,
        EntryState::Failed,
        EntryState::Settled,
    ] {
        let world = FakePorts::new();
        world.add_foreign_claim("act-1", state);
        let mut actuator = world.actuator();
        world.steps(&mut actuator, 2).await;
        assert_eq!(
            world.take_calls(),
            ["fence 4, unlocked", "report, unlocked"],
            "{state:?}: the claim must be fenced and reported exactly once"
        );
        assert_eq!(
            (world.entry_state("act-1"), world.is_fenced("act-1")),
            (state, true)
        );
    }
}

/// The ledger granted another process's claim, which was based on a different snapshot of the
/// target.
#[tokio::test]
async fn claim_by_another_process_ends_indeterminate_despite_own_journal_record() {
    let (world, mut actuator) = start();
    world.set_claim_response(ClaimResponse::Unanswered { committed: false });
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap_err();
    drop(actuator);
    world.take_calls();
    world.add_foreign_claim("act-1", EntryState::Claimed);
    let mut actuator = world.actuator();
    world.step(&mut actuator).await.unwrap();
    assert_eq!(
        world.take_calls(),
        ["fence 4, locked", "report, locked"],
        "the actuator must not use its own journal entry for another process's claim"
    );
    assert_eq!(world.entry_state("act-1"), EntryState::Indeterminate);
}
