//! The actuators' journals, which tell a restored group about claims after the backup.

use super::*;

#[test]
fn journal_resolves_open_claims_and_lists_unknown_ones() {
    let (mut lost, named) = World::permitted();
    let unnamed = lost.expect_permitted(resize_proposal(service("pay", 1)));
    lost.claim(&named);
    lost.claim(&unnamed);
    let mut w = rejoined_world(&lost);
    w.advance_ms(10 * 60_000);
    assert_eq!(
        w.entry_state(&named),
        S::Claimed,
        "a restored claim should not time out before the journal is uploaded"
    );
    let first = applied_journal_record(&lost, &named);
    let after_the_backup = with_entry_id(&first, "act-0-00000099");
    let acts = vec![first.clone(), after_the_backup.clone(), after_the_backup];
    assert_eq!(upload_journal(&mut w, acts), Reply::Done);
    w.assert_state(&named, S::Observing);
    w.assert_state(&unnamed, S::Indeterminate);
    let seen = w.state.status().restore.unwrap();
    assert_eq!(
        (seen.unknown_acts, seen.unknown_acts_total),
        (vec!["act-0-00000099".into()], 1)
    );
    // A journal record with a known entry id but a different action must not change the known
    // entry.
    let other = with_entry_id(&applied_journal_record(&lost, &unnamed), named.as_str());
    upload_journal(&mut w, vec![other]);
    w.assert_state(&named, S::Observing);
    assert_eq!(w.state.status().restore.unwrap().unknown_acts_total, 2);
}

#[test]
fn journaled_claim_without_report_gets_new_deadline() {
    let (lost, id) = World::claimed();
    let mut w = rejoined_world(&lost);
    upload_journal(&mut w, vec![lost.journal_record(&id, None)]);
    w.assert_state(&id, S::Claimed);
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    w.assert_state(&id, S::Observing);
}

#[test]
fn operator_can_waive_lost_journal_and_retire_lost_cluster() {
    let mut lost = World::new();
    let west = Principal::Actuator("west".into());
    lost.register(&west);
    let id = lost.expect_permitted(more_memory(1));
    lost.claim(&id);
    let mut w = rejoined_world(&lost);
    w.raise_fence();
    let waive = |cluster: &str| Command::WaiveJournal {
        cluster: cluster.into(),
        why: "disk lost".into(),
    };
    w.expect_done(&human(), waive(CLUSTER));
    assert_eq!(
        refusal_rules(w.send(&human(), waive(CLUSTER))),
        [L::NotAllowed],
        "once"
    );
    w.expect_refused(&human(), waive("north"), L::NotAllowed);
    w.assert_state(&id, S::Indeterminate);
    assert!(w.entry(&id).paging);
    w.advance_ms(6 * 60_000);
    assert_eq!(
        refusal_rules(w.resume()),
        [L::Restoring],
        "resuming should be refused while the restore still waits for cluster west"
    );
    w.expect_refused(&human(), retire_command(CLUSTER), L::TargetBusy);
    w.expect_done(&human(), retire_command("west"));
    assert_eq!(w.resume(), Reply::Done);
}

#[test]
fn upload_needs_current_actuator_and_pending_restore() {
    let mut w = World::new();
    assert_refusal(upload_journal(&mut w, vec![]), L::NotAllowed);
    let mut w = restored_world(&w);
    let old = w.actuator;
    register_observer_and_actuator(&mut w);
    let stale = journal_command(old, vec![], true);
    w.expect_refused(&actuator(), stale, L::NotAllowed);
    w.expect_refused(&observer(), journal_command(0, vec![], true), L::NotAllowed);
}

/// An action was claimed, applied and reported after the backup, so the restored ledger has no
/// record of the claim.
#[test]
fn unknown_claim_is_indeterminate_and_pages_operator() {
    let (mut lost, known) = World::permitted();
    let backup = lost.state.clone();
    let later = lost.expect_permitted(memory_limit_proposal(service("pay", 1)));
    for id in [&known, &later] {
        lost.carry_out(id);
    }
    let acts = vec![
        applied_journal_record(&lost, &known),
        applied_journal_record(&lost, &later),
    ];
    lost.replace_state(backup);
    let mut w = rejoined_world(&lost);
    assert_eq!(
        w.entry_state(&known),
        S::Cancelled,
        "permits are not restored"
    );
    assert_eq!(upload_journal(&mut w, acts.clone()), Reply::Done);
    assert_eq!(
        upload_journal(&mut w, acts),
        Reply::Done,
        "uploading the same journal page twice should succeed"
    );
    for id in [&known, &later] {
        let entry = w.entry(id);
        assert_eq!(
            (entry.state, entry.paging, entry.fenced, entry.cost_pods),
            (S::Indeterminate, true, true, 1)
        );
    }
    assert_eq!(
        w.leases(),
        [
            ("ns:east/pay".to_owned(), later.to_string()),
            ("ns:east/shop".to_owned(), known.to_string())
        ]
    );
    let seen = w.state.status().restore.unwrap();
    assert_eq!(seen.unknown_acts, [known.clone(), later.clone()]);
    // Once the restore has ended, an operator can undo the action.
    w.raise_fence();
    w.advance_ms(6 * 60_000);
    assert_refusal(w.resolve_by_undo(&later), L::Restoring);
    assert_eq!(w.resume(), Reply::Done);
    w.advance_and_post_facts();
    assert_eq!(w.resolve_by_undo(&later), Reply::Done);
    assert_eq!(w.resolve(&known, Resolution::Settled), Reply::Done);
}

#[test]
fn journaled_claim_without_effect_does_not_page() {
    let (mut lost, id) = World::permitted();
    let backup = lost.state.clone();
    lost.claim(&id);
    let absent = lost.journal_record(&id, Some(no_effect_report("fenced")));
    lost.replace_state(backup);
    let mut w = rejoined_world(&lost);
    upload_journal(&mut w, vec![absent]);
    w.assert_state(&id, S::Cancelled);
    assert_eq!(w.state.status().restore.unwrap().unknown_acts_total, 0);
}

#[test]
fn rejects_journal_with_wrong_cluster_or_digest() {
    let (lost, id) = World::claimed();
    let good = applied_journal_record(&lost, &id);
    let mut w = rejoined_world(&World::new());
    let mut other = good.clone();
    other.work = Work::Do {
        action: restart_proposal(service("shop", 1)).action,
    };
    assert_eq!(
        refusal_rules(upload_journal(&mut w, vec![other])),
        [L::Malformed],
        "a journal record whose action does not match its claim should be refused"
    );
    let mut elsewhere = good;
    let mut proposal = more_memory(1);
    proposal.action.service.cluster = "west".into();
    elsewhere.work = Work::Do {
        action: proposal.action,
    };
    elsewhere.claim.digest = elsewhere.work.digest();
    assert_refusal(upload_journal(&mut w, vec![elsewhere]), L::Malformed);
}
