//! A new group from a backup [M13]: tokens only increase, and nothing is claimed until the restore
//! is complete.

mod journals;

use super::*;
use crate::{RestoreError, RestoreParams};
use picket_core::claim::ClaimRequest;
use picket_core::proposal::Work;
use picket_core::restore::JournaledAct;
use picket_core::scope::{FencingToken, Scope};

/// Returns a new world that was restored from a backup of this one.
fn restored_world(w: &World) -> World {
    let backup = snapshot_round_trip(&w.state);
    let state = backup.restore(&w.restore_params(1)).unwrap();
    assert_eq!(crate::check_invariants(&state), vec![]);
    let mut new = World {
        now: w.now,
        facts: w.facts.clone(),
        ..World::new()
    };
    new.replace_state(state);
    new
}

fn register_observer_and_actuator(w: &mut World) {
    w.observer = w.register(&observer());
    w.actuator = w.register(&actuator());
}

fn upload_journal(w: &mut World, acts: Vec<JournaledAct>) -> Reply {
    w.send(&actuator(), journal_command(w.actuator, acts, true))
}

/// Like [`restored_world`], once the observer and the actuator have registered again.
fn rejoined_world(lost: &World) -> World {
    let mut w = restored_world(lost);
    register_observer_and_actuator(&mut w);
    w
}

fn promote_sre_agent(w: &mut World) {
    assert_eq!(w.set_phase(AgentKind::Sre, Phase::Autonomous), Reply::Done);
}

fn applied_journal_record(w: &World, id: &EntryId) -> JournaledAct {
    w.journal_record(id, Some(applied_report()))
}

/// Returns the same action with another entry id.
fn with_entry_id(act: &JournaledAct, entry: &str) -> JournaledAct {
    JournaledAct {
        claim: ClaimRequest {
            entry: entry.into(),
            ..act.claim.clone()
        },
        ..act.clone()
    }
}

#[test]
fn restore_raises_all_counters() {
    let (lost, id) = World::permitted();
    let permit = lost.state.permitted_action(&id).unwrap().body().clone();
    let mut w = restored_world(&lost);
    let status = w.state.status();
    assert_eq!((status.restore_epoch, status.stop.set), (1, true));
    assert_eq!(status.stop.by, "human:kim");
    assert!(status.stop.epoch > permit.stop_epoch && status.revision > lost.state.revision());
    assert!(status.stop.fence_token > permit.tokens.values().max().copied().unwrap());
    assert!(
        w.state.changes_after(lost.state.revision(), 10).1,
        "watchers start over after a restore"
    );
    register_observer_and_actuator(&mut w);
    assert!(w.observer > lost.actuator && w.actuator >= FencingToken::new(1, 0).0);
    let (entry, ruling) = w.propose(more_memory(2));
    assert_eq!(ruling, UnsignedDecision::Shadowed);
    assert!(
        entry > id && entry.as_str().starts_with("act-0001-"),
        "{entry}"
    );
}

#[test]
fn phases_approvals_and_waiters_are_not_restored() {
    let mut lost = World::in_phase(Phase::Assist);
    let (asked, _) = lost.propose(more_memory(1));
    let request = with_id("yes", lost.approval(&asked));
    assert_eq!(
        lost.send_request(&human(), request.clone()).answer,
        Reply::Done
    );
    let scopes = vec![Scope::Cluster("x".into())];
    let taken = lost.send(&person("a"), acquire_command(scopes.clone(), 60_000));
    let promised = leased_tokens(taken);
    lost.send(
        &person("b"),
        queue_command(scopes.clone(), 60_000, Default::default()),
    );
    let mut w = restored_world(&lost);
    w.assert_state(&asked, S::Cancelled);
    assert!(
        w.state
            .status()
            .phases
            .values()
            .all(|p| p.state.phase == Phase::Observe)
    );
    assert_eq!(
        refusal_rules(w.send_request(&human(), request).answer),
        [L::NotAllowed],
        "an answer cached before the restore should not be returned"
    );
    let lease = w.state.lease(&scopes[0]).unwrap();
    assert_eq!(
        (lease.holder.as_str(), lease.waiting.len()),
        ("human:a", 0),
        "the lease should survive the restore, but its waiters should not"
    );
    assert!(lease.token >= FencingToken::new(1, 0));
    let renew = renew_command(scopes[0].clone(), promised[&scopes[0]], 60_000);
    assert_eq!(
        refusal_rules(w.send(&person("a"), renew)),
        [L::NotAllowed],
        "a fencing token from before the restore should not renew the lease"
    );
    let more = acquire_command(vec![Scope::Cluster("y".into())], 60_000);
    w.expect_refused(&human(), more, L::Restoring);
}

#[test]
fn resume_after_restore_waits_for_fences_journals_and_delay() {
    let mut w = rejoined_world(&World::new());
    assert_refusal(w.resume(), L::Restoring);
    let waits = w.state.status().restore.unwrap();
    assert_eq!(
        (waits.fences_missing, waits.journals_missing),
        (vec![CLUSTER.into()], vec![CLUSTER.into()])
    );
    assert_eq!(w.raise_fence(), Reply::Done);
    assert_eq!(w.state.status().restore.unwrap().fences_missing, vec![]);
    assert_eq!(upload_journal(&mut w, vec![]), Reply::Done);
    assert_eq!(
        refusal_rules(w.resume()),
        [L::Restoring],
        "resuming should wait until the cooldown and the action deadline have passed"
    );
    w.advance_ms(5 * 60_000 + 29_999);
    assert_refusal(w.resume(), L::Restoring);
    w.advance_ms(1);
    assert_eq!(w.resume(), Reply::Done);
    let status = w.state.status();
    assert_eq!((status.restore, status.stop.set), (None, false));
    assert_eq!(status.stop.released_by, "human:kim");
    promote_sre_agent(&mut w);
    w.advance_and_post_facts();
    let id = w.expect_permitted(more_memory(1));
    assert!(w.claim(&id).token >= FencingToken::new(1, 0));
}

#[test]
fn resume_after_restore_checks_each_condition() {
    for (fenced, journal, passed) in [
        (false, true, true),
        (true, false, true),
        (true, true, false),
    ] {
        let mut w = rejoined_world(&World::new());
        if fenced {
            w.raise_fence();
        }
        if journal {
            upload_journal(&mut w, vec![]);
        }
        if passed {
            w.advance_ms(6 * 60_000);
        }
        assert_eq!(
            refusal_rules(w.resume()),
            [L::Restoring],
            "{fenced} {journal} {passed}"
        );
        assert!(w.state.status().stop.set);
    }
}

#[test]
fn nothing_is_undone_during_a_restore_even_when_stop_allows_undos() {
    let (lost, id) = World::applied();
    let mut w = rejoined_world(&lost);
    w.expect_done(&human(), Command::Stop { keep_undos: true });
    w.advance_and_post_facts();
    assert_refusal(w.undo(&id), L::Restoring);
    w.grade(&id, regressed_outcome());
    w.assert_state(&id, S::Inconclusive);
    assert!(w.entry(&id).paging);
}

#[test]
fn cluster_missing_from_backup_must_be_fenced() {
    let mut w = rejoined_world(&World::new());
    w.raise_fence();
    upload_journal(&mut w, vec![]);
    w.advance_ms(6 * 60_000);
    assert_eq!(w.resume(), Reply::Done);
    promote_sre_agent(&mut w);
    w.advance_and_post_facts();
    let id = w.expect_permitted(more_memory(1));
    w.state
        .clusters
        .get_mut(&CLUSTER.into())
        .unwrap()
        .fence_stop_epoch = 0;
    w.twin = w.state.clone();
    w.expect_claim_refused(&id, &[L::Restoring]);
    w.raise_fence();
    w.claim(&id);
}

#[test]
fn restore_needs_human_and_higher_epoch() {
    let w = World::new();
    assert!(matches!(
        w.state.clone().restore(&w.restore_params(0)),
        Err(RestoreError::Epoch {
            wanted: 0,
            backup: 0
        })
    ));
    assert!(matches!(
        w.state.clone().restore(&w.restore_params(10_000)),
        Err(RestoreError::Epoch { .. })
    ));
    let node = RestoreParams {
        by: Principal::Node(1),
        ..w.restore_params(1)
    };
    assert!(matches!(
        w.state.clone().restore(&node),
        Err(RestoreError::NotAPerson(_))
    ));
    // The backup was taken in a high Raft term, but the new group starts to count again.
    let mut old = World {
        term: 57,
        ..World::new()
    };
    old.advance_ms(0);
    let mut new = restored_world(&old);
    new.term = 1;
    new.advance_ms(1_000);
    assert_eq!(new.state.now(), old.now.plus_ms(1_000));
    let twice = new.state.clone().restore(&new.restore_params(2)).unwrap();
    assert_eq!(crate::check_invariants(&twice), vec![]);
    assert!(twice.status().stop.epoch > new.state.status().stop.epoch);
}

#[test]
fn backup_revision_cannot_exceed_ledger() {
    let mut w = World::new();
    w.expect_permitted(more_memory(1));
    let revision = w.state.revision();
    let taken =
        |w: &mut World, who: &Principal, revision| w.send(who, Command::BackupTaken { revision });
    assert_eq!(
        refusal_rules(taken(&mut w, &actuator(), revision)),
        [L::NotAllowed],
        "only an operator should be able to record a backup"
    );
    assert_refusal(taken(&mut w, &human(), revision + 1), L::Malformed);
    assert_eq!(taken(&mut w, &human(), revision), Reply::Done);
    assert_eq!(
        taken(&mut w, &human(), revision - 1),
        Reply::Done,
        "recording an older backup should succeed"
    );
    assert_eq!(w.state.status().backup_revision, revision);
}

#[test]
fn resume_after_restore_waits_for_writes_in_flight() {
    let (mut lost, known) = World::claimed();
    let backup = lost.state.clone();
    let later = lost.expect_permitted(memory_limit_proposal(service("pay", 1)));
    lost.claim(&later);
    let unproven = lost.journal_record(&later, None);
    lost.replace_state(backup);
    let mut w = rejoined_world(&lost);
    w.raise_fence();
    assert!(
        w.entry(&known).fenced,
        "raising the cluster's fence should cover the claim in the backup"
    );
    upload_journal(&mut w, vec![unproven]);
    w.advance_ms(6 * 60_000);
    w.assert_state(&known, S::Indeterminate);
    w.assert_state(&later, S::Indeterminate);
    assert!(!w.entry(&later).fenced);
    assert_eq!(
        w.state.status().restore.unwrap().fences_missing,
        vec![CLUSTER.into()]
    );
    assert_eq!(
        refusal_rules(w.resume()),
        [L::Restoring],
        "resuming should wait for a claim that was uploaded after the fence was raised"
    );
    assert_eq!(w.report(&later, cannot_tell_report(true)), Reply::Done);
    assert_eq!(w.resume(), Reply::Done);
}
