//! Tests that reported claims stay in the journal until a backup covers them.

use super::*;
use picket_core::ports::{Journal as _, JournalEntry};

impl FakePorts {
    async fn journal_entries(&self) -> Vec<JournalEntry> {
        let journal = FileJournal::open(self.journal.path()).unwrap();
        journal.open_entries().await.unwrap()
    }

    async fn journal_entry_ids(&self) -> Vec<String> {
        let entries = self.journal_entries().await;
        entries.iter().map(|it| it.entry().to_string()).collect()
    }

    fn set_backup_revision(&self, revision: u64) {
        self.ledger.lock().status.backup_revision = revision;
    }

    fn revision(&self) -> u64 {
        self.ledger.lock().revision()
    }

    /// Restores the coordinator from a backup that predates all actions.
    fn restore_from_backup(&self) {
        let mut ledger = self.ledger.lock();
        let epoch = ledger.status.restore_epoch + 1;
        ledger.changes.clear();
        ledger.entries.clear();
        ledger.status.restore_epoch = epoch;
        ledger.status.restore = Some(RestoreView {
            is_access_unconfirmed: false,
            by: "human:kim".into(),
            since: Timestamp(0),
            ready_at: Timestamp(0),
            fences_missing: vec!["east".into()],
            journals_missing: vec!["east".into()],
            unknown_acts: Vec::new(),
            unknown_acts_total: 0,
        });
        ledger.status.stop = StopView {
            set: true,
            epoch: epoch << 40,
            fence_token: FencingToken::new(epoch, 1),
            fences_missing: vec!["east".into()],
            ..StopView::default()
        };
    }
}

#[tokio::test]
async fn retains_action_until_backup() {
    let (world, mut actuator) = start();
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.entry_state("act-1"), EntryState::Observing);
    let retained = world.journal_entries().await.remove(0);
    assert!(
        matches!(retained.report, Some(Report::Applied { .. }))
            && retained.before.content.is_null(),
        "{retained:?}"
    );
    let reported = world.revision();
    world.set_backup_revision(reported - 1);
    for _ in 0..2 {
        world.step(&mut actuator).await.unwrap();
        assert_eq!(
            world.journal_entry_ids().await,
            ["act-1"],
            "the journal entry must stay while the backup lacks the claim's result"
        );
    }
    world.set_backup_revision(reported);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.journal_entry_ids().await, NONE);
}

#[tokio::test]
async fn restart_retains_entries_without_reporting_again() {
    let (world, mut actuator) = start();
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    world.take_calls();
    let mut actuator = world.actuator();
    world.steps(&mut actuator, 2).await;
    assert_eq!(world.take_calls(), NONE);
    assert_eq!(world.journal_entry_ids().await, ["act-1"]);
    world.set_backup_revision(world.revision());
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.journal_entry_ids().await, NONE);
}

#[tokio::test]
async fn the_journal_is_bounded_in_length_and_age() {
    let (world, mut actuator) = start();
    for n in 1..=5 {
        world.add_permit(&format!("act-{n}"), "shop");
        world.steps(&mut actuator, 2).await;
    }
    assert_eq!(
        world.journal_entry_ids().await,
        ["act-3", "act-4", "act-5"],
        "the oldest journal entries must be dropped first"
    );
    world.advance_time_ms(DAY_MS.unsigned_abs());
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.journal_entry_ids().await, NONE);
}

#[tokio::test]
async fn reports_outcomes_raises_fences_and_uploads_journal_once_after_restore() {
    let (world, mut actuator) = start();
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    world.set_claim_response(ClaimResponse::Unanswered { committed: true });
    world.add_permit("act-2", "pay");
    world.step(&mut actuator).await.unwrap_err();
    world.take_calls();
    world.set_claim_response(ClaimResponse::Confirmed);
    world.restore_from_backup();
    let before = *actuator_epoch(&mut world.ledger.lock());
    world.steps(&mut actuator, 3).await;
    let mut uploaded = Vec::new();
    for (.., command) in world.ledger.commands() {
        if let Command::UploadJournal { acts, .. } = command {
            uploaded.extend(
                acts.into_iter()
                    .map(|act| (act.claim.entry.to_string(), act.report)),
            );
        }
    }
    let epochs = *actuator_epoch(&mut world.ledger.lock());
    assert_eq!(epochs, before + 1, "a restore invalidates the old epoch");
    let [
        (first, Some(Report::Applied { .. })),
        (second, Some(Report::NoEffect { .. })),
    ] = &uploaded[..]
    else {
        panic!("{uploaded:?}")
    };
    assert_eq!([first, second], ["act-1", "act-2"]);
    let calls = world.take_calls();
    let order: Vec<_> = calls
        .iter()
        .filter_map(|what| what.split(',').next())
        .collect();
    assert_eq!(
        order,
        [
            "prove",
            "report",
            "fence all 1099511627777",
            "fences raised"
        ]
    );
    assert_eq!(
        world.journal_entry_ids().await.len(),
        2,
        "the journal entries must stay until the restored ledger is backed up"
    );
}
