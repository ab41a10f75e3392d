//! A new group from a backup [M13]: tokens only increase, and nothing is claimed until the restore
//! is complete.

mod journals;

use super::world::*;
use crate::{Reply, RestoreError, RestoreParams, State, UnsignedDecision};
use picket_core::claim::ClaimRequest;
use picket_core::coordination::{Command, Request, Resolution};
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Report;
use picket_core::phase::Phase;
use picket_core::proposal::Work;
use picket_core::restore::JournaledAct;
use picket_core::scope::{FencingToken, Scope};

fn restore_params(w: &World, restore_epoch: u64) -> RestoreParams {
    RestoreParams {
        by: human(),
        restore_epoch,
        at: w.now,
    }
}

/// Returns a new world that was restored from a backup of this one.
fn restored_world(w: &World) -> World {
    let backup: State = serde_json::from_slice(&serde_json::to_vec(&w.state).unwrap()).unwrap();
    let state = backup.restore(&restore_params(w, 1)).unwrap();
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

fn report_fence_raised(w: &mut World) -> Reply {
    let (actuator_epoch, stop_epoch) = (w.actuator, w.state.status().stop.epoch);
    w.send(
        &actuator(),
        Command::FenceRaised {
            actuator_epoch,
            stop_epoch,
        },
    )
}

fn upload_journal(w: &mut World, acts: Vec<JournaledAct>) -> Reply {
    let actuator_epoch = w.actuator;
    w.send(
        &actuator(),
        Command::UploadJournal {
            actuator_epoch,
            acts,
            last: true,
        },
    )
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
    let mut lost = World::new();
    let id = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let permit = lost.state.permitted_action(&id).unwrap().body().clone();
    let mut w = restored_world(&lost);
    let status = w.state.status();
    assert_eq!(
        (
            status.restore_epoch,
            status.stop.set,
            status.stop.by.as_str()
        ),
        (1, true, "human:kim")
    );
    assert!(status.stop.epoch > permit.stop_epoch && status.revision > lost.state.revision());
    assert!(status.stop.fence_token > permit.tokens.values().max().copied().unwrap());
    assert!(
        w.state.changes_after(lost.state.revision(), 10).1,
        "watchers start over after a restore"
    );
    register_observer_and_actuator(&mut w);
    assert!(w.observer > lost.actuator && w.actuator >= FencingToken::new(1, 0).0);
    let (entry, ruling) = w.propose(memory_limit_proposal(service("shop", 2)));
    assert_eq!(ruling, UnsignedDecision::Shadowed);
    assert!(
        entry > id && entry.as_str().starts_with("act-0001-"),
        "{entry}"
    );
}

#[test]
fn phases_approvals_and_waiters_are_not_restored() {
    let mut lost = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let (asked, _) = lost.propose(memory_limit_proposal(service("shop", 1)));
    let approve = Command::Approve {
        entry: asked.clone(),
        digest: lost.entry(&asked).digest,
        stop_epoch: 0,
    };
    let request = Request {
        request_id: "yes".into(),
        command: approve,
    };
    assert_eq!(
        lost.send_request(&human(), request.clone()).answer,
        Reply::Done
    );
    let scopes = vec![Scope::Cluster("x".into())];
    let taken = lost.send(
        &Principal::Human("a".into()),
        Command::AcquireLease {
            scopes: scopes.clone(),
            ttl_ms: 60_000,
        },
    );
    let Reply::Leased {
        tokens: promised, ..
    } = taken
    else {
        panic!()
    };
    lost.send(
        &Principal::Human("b".into()),
        Command::QueueLease {
            scopes: scopes.clone(),
            ttl_ms: 60_000,
            priority: Default::default(),
        },
    );
    let mut w = restored_world(&lost);
    assert_eq!(w.entry_state(&asked), S::Cancelled);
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
    let renew = Command::RenewLease {
        scope: scopes[0].clone(),
        token: promised[&scopes[0]],
        ttl_ms: 60_000,
    };
    assert_eq!(
        refusal_rules(w.send(&Principal::Human("a".into()), renew)),
        [L::NotAllowed],
        "a fencing token from before the restore should not renew the lease"
    );
    let more = Command::AcquireLease {
        scopes: vec![Scope::Cluster("y".into())],
        ttl_ms: 60_000,
    };
    assert_eq!(refusal_rules(w.send(&human(), more)), [L::Restoring]);
}

#[test]
fn resume_after_restore_waits_for_fences_journals_and_delay() {
    let mut w = restored_world(&World::new());
    register_observer_and_actuator(&mut w);
    assert_eq!(refusal_rules(w.resume()), [L::Restoring]);
    let waits = w.state.status().restore.unwrap();
    assert_eq!(
        (waits.fences_missing, waits.journals_missing),
        (vec![CLUSTER.into()], vec![CLUSTER.into()])
    );
    assert_eq!(report_fence_raised(&mut w), Reply::Done);
    assert_eq!(w.state.status().restore.unwrap().fences_missing, vec![]);
    assert_eq!(upload_journal(&mut w, vec![]), Reply::Done);
    assert_eq!(
        refusal_rules(w.resume()),
        [L::Restoring],
        "resuming should wait until the cooldown and the action deadline have passed"
    );
    w.advance_ms(5 * 60_000 + 29_999);
    assert_eq!(refusal_rules(w.resume()), [L::Restoring]);
    w.advance_ms(1);
    assert_eq!(w.resume(), Reply::Done);
    let status = w.state.status();
    assert_eq!(
        (
            status.restore,
            status.stop.set,
            status.stop.released_by.as_str()
        ),
        (None, false, "human:kim")
    );
    promote_sre_agent(&mut w);
    w.advance_and_post_facts();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    assert!(w.claim(&id).token >= FencingToken::new(1, 0));
}

#[test]
fn resume_after_restore_checks_each_condition() {
    for (fenced, journal, passed) in [
        (false, true, true),
        (true, false, true),
        (true, true, false),
    ] {
        let mut w = restored_world(&World::new());
        register_observer_and_actuator(&mut w);
        if fenced {
            report_fence_raised(&mut w);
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
    let mut lost = World::new();
    let id = lost.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
    assert_eq!(
        w.send(&human(), Command::Stop { keep_undos: true }),
        Reply::Done
    );
    w.advance_and_post_facts();
    assert_eq!(refusal_rules(w.undo(&id)), [L::Restoring]);
    w.grade(&id, regressed_outcome());
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).paging),
        (S::Inconclusive, true)
    );
}

#[test]
fn cluster_missing_from_backup_must_be_fenced() {
    let mut w = restored_world(&World::new());
    register_observer_and_actuator(&mut w);
    report_fence_raised(&mut w);
    upload_journal(&mut w, vec![]);
    w.advance_ms(6 * 60_000);
    assert_eq!(w.resume(), Reply::Done);
    promote_sre_agent(&mut w);
    w.advance_and_post_facts();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.state
        .clusters
        .get_mut(&CLUSTER.into())
        .unwrap()
        .fence_stop_epoch = 0;
    w.twin = w.state.clone();
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::Restoring]));
    report_fence_raised(&mut w);
    w.claim(&id);
}

#[test]
fn restore_needs_human_and_higher_epoch() {
    let w = World::new();
    assert!(matches!(
        w.state.clone().restore(&restore_params(&w, 0)),
        Err(RestoreError::Epoch {
            wanted: 0,
            backup: 0
        })
    ));
    assert!(matches!(
        w.state.clone().restore(&restore_params(&w, 10_000)),
        Err(RestoreError::Epoch { .. })
    ));
    let node = RestoreParams {
        by: Principal::Node(1),
        ..restore_params(&w, 1)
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
    let twice = new.state.clone().restore(&restore_params(&new, 2)).unwrap();
    assert_eq!(crate::check_invariants(&twice), vec![]);
    assert!(twice.status().stop.epoch > new.state.status().stop.epoch);
}

#[test]
fn backup_revision_cannot_exceed_ledger() {
    let mut w = World::new();
    w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let revision = w.state.revision();
    let taken =
        |w: &mut World, who: &Principal, revision| w.send(who, Command::BackupTaken { revision });
    assert_eq!(
        refusal_rules(taken(&mut w, &actuator(), revision)),
        [L::NotAllowed],
        "only an operator should be able to record a backup"
    );
    assert_eq!(
        refusal_rules(taken(&mut w, &human(), revision + 1)),
        [L::Malformed]
    );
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
    let mut lost = World::new();
    let known = lost.expect_permitted(memory_limit_proposal(service("shop", 1)));
    lost.claim(&known);
    let backup = lost.state.clone();
    let later = lost.expect_permitted(memory_limit_proposal(service("pay", 1)));
    lost.claim(&later);
    let unproven = lost.journal_record(&later, None);
    lost.replace_state(backup);
    let mut w = restored_world(&lost);
    register_observer_and_actuator(&mut w);
    report_fence_raised(&mut w);
    assert!(
        w.entry(&known).fenced,
        "raising the cluster's fence should cover the claim in the backup"
    );
    upload_journal(&mut w, vec![unproven]);
    w.advance_ms(6 * 60_000);
    assert_eq!(
        (
            w.entry_state(&known),
            w.entry_state(&later),
            w.entry(&later).fenced
        ),
        (S::Indeterminate, S::Indeterminate, false)
    );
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
