//! The actuators' journals, which tell a restored group about claims after the backup.

use super::*;

#[test]
fn journal_resolves_open_claims_and_lists_unknown_ones() {
    let mut lost = World::new();
    let (named, unnamed) = (
        lost.expect_permitted(memory_limit_proposal(service("shop", 1))),
        lost.expect_permitted(resize_proposal(service("pay", 1))),
    );
    lost.claim(&named);
    lost.claim(&unnamed);
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
    w.advance_ms(10 * 60_000);
    assert_eq!(
        w.entry_state(&named),
        S::Claimed,
        "a restored claim should not time out before the journal is uploaded"
    );
    let first = applied_journal_record(&lost, &named);
    let after_the_backup = with_entry_id(&first, "act-0-00000099");
    assert_eq!(
        upload_journal(
            &mut w,
            vec![first.clone(), after_the_backup.clone(), after_the_backup]
        ),
        Reply::Done
    );
    assert_eq!(
        (w.entry_state(&named), w.entry_state(&unnamed)),
        (S::Observing, S::Indeterminate)
    );
    let seen = w.state.status().restore.unwrap();
    assert_eq!(
        (seen.unknown_acts, seen.unknown_acts_total),
        (vec!["act-0-00000099".into()], 1)
    );
    // A journal record with a known entry id but a different action must not change the known
    // entry.
    let other = with_entry_id(&applied_journal_record(&lost, &unnamed), named.as_str());
    upload_journal(&mut w, vec![other]);
    assert_eq!(
        (
            w.entry_state(&named),
            w.state.status().restore.unwrap().unknown_acts_total
        ),
        (S::Observing, 2)
    );
}

#[test]
fn journaled_claim_without_report_gets_new_deadline() {
    let mut lost = World::new();
    let id = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    lost.claim(&id);
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
    upload_journal(&mut w, vec![lost.journal_record(&id, None)]);
    assert_eq!(w.entry_state(&id), S::Claimed);
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    assert_eq!(w.entry_state(&id), S::Observing);
}

#[test]
fn operator_can_waive_lost_journal_and_retire_lost_cluster() {
    let mut lost = World::new();
    let west = Principal::Actuator("west".into());
    lost.register(&west);
    let id = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    lost.claim(&id);
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
    report_fence_raised(&mut w);
    let waive = |w: &mut World, cluster: &str| {
        w.send(
            &human(),
            Command::WaiveJournal {
                cluster: cluster.into(),
                why: "disk lost".into(),
            },
        )
    };
    assert_eq!(waive(&mut w, CLUSTER), Reply::Done);
    assert_eq!(
        refusal_rules(waive(&mut w, CLUSTER)),
        [L::NotAllowed],
        "once"
    );
    assert_eq!(refusal_rules(waive(&mut w, "north")), [L::NotAllowed]);
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).paging),
        (S::Indeterminate, true)
    );
    w.advance_ms(6 * 60_000);
    assert_eq!(
        refusal_rules(w.resume()),
        [L::Restoring],
        "resuming should be refused while the restore still waits for cluster west"
    );
    let retire = |w: &mut World, cluster: &str| {
        w.send(
            &human(),
            Command::RetireCluster {
                cluster: cluster.into(),
                why: "gone".into(),
            },
        )
    };
    assert_eq!(refusal_rules(retire(&mut w, CLUSTER)), [L::TargetBusy]);
    assert_eq!(retire(&mut w, "west"), Reply::Done);
    assert_eq!(w.resume(), Reply::Done);
}

#[test]
fn upload_needs_current_actuator_and_pending_restore() {
    let mut w = World::new();
    assert_eq!(
        refusal_rules(upload_journal(&mut w, vec![])),
        [L::NotAllowed]
    );
    let mut w = restored_world(&w);
    let old = w.actuator;
    register_observer_and_actuator(&mut w);
    let stale = Command::UploadJournal {
        actuator_epoch: old,
        acts: vec![],
        last: true,
    };
    assert_eq!(refusal_rules(w.send(&actuator(), stale)), [L::NotAllowed]);
    assert_eq!(
        refusal_rules(w.send(
            &observer(),
            Command::UploadJournal {
                actuator_epoch: 0,
                acts: vec![],
                last: true
            }
        )),
        [L::NotAllowed]
    );
}

/// An action was claimed, applied and reported after the backup, so the restored ledger has no
/// record of the claim.
#[test]
fn unknown_claim_is_indeterminate_and_pages_operator() {
    let mut lost = World::new();
    let known = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let backup = lost.state.clone();
    let later = lost.expect_permitted(memory_limit_proposal(service("pay", 1)));
    for id in [&known, &later] {
        lost.claim(id);
        lost.report(id, applied_report());
    }
    let acts = vec![
        applied_journal_record(&lost, &known),
        applied_journal_record(&lost, &later),
    ];
    lost.replace_state(backup);
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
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
    report_fence_raised(&mut w);
    w.advance_ms(6 * 60_000);
    assert_eq!(refusal_rules(w.resolve_by_undo(&later)), [L::Restoring]);
    assert_eq!(w.resume(), Reply::Done);
    w.advance_and_post_facts();
    assert_eq!(w.resolve_by_undo(&later), Reply::Done);
    assert_eq!(w.resolve(&known, Resolution::Settled), Reply::Done);
}

#[test]
fn journaled_claim_without_effect_does_not_page() {
    let mut lost = World::new();
    let id = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let backup = lost.state.clone();
    lost.claim(&id);
    let absent = lost.journal_record(
        &id,
        Some(Report::NoEffect {
            why: "fenced".into(),
        }),
    );
    lost.replace_state(backup);
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
    upload_journal(&mut w, vec![absent]);
    assert_eq!(
        (
            w.entry_state(&id),
            w.state.status().restore.unwrap().unknown_acts_total
        ),
        (S::Cancelled, 0)
    );
}

#[test]
fn rejects_journal_with_wrong_cluster_or_digest() {
    let mut lost = World::new();
    let id = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    lost.claim(&id);
    let good = applied_journal_record(&lost, &id);
    let mut w = restored_world(&World::new());
    register_observer_and_actuator(&mut w);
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
    let mut proposal = memory_limit_proposal(service("shop", 1));
    proposal.action.service.cluster = "west".into();
    elsewhere.work = Work::Do {
        action: proposal.action,
    };
    elsewhere.claim.digest = elsewhere.work.digest();
    assert_eq!(
        refusal_rules(upload_journal(&mut w, vec![elsewhere])),
        [L::Malformed]
    );
}
