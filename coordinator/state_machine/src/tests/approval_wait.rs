//! An approved action waits for fresh evidence and facts.

use super::*;
use crate::APPROVAL_WAIT_MS;
use picket_core::cause::Cause;
use picket_core::facts::ServiceFacts;
use picket_core::time::Timestamp;

const STEP_MS: i64 = 5_000;

fn offer(settings: Settings, proposal: Proposal) -> (World, EntryId) {
    let mut w = World::with_settings_and_phase(settings, Phase::Assist);
    target(&mut w).revision = Some(7);
    w.advance_and_post_facts();
    let (id, _) = w.propose(proposal);
    (w, id)
}

fn target(w: &mut World) -> &mut ServiceFacts {
    w.facts_of(&service("shop", 1))
}

fn run_observer(w: &mut World, ms: i64) {
    for _ in 0..ms / STEP_MS {
        w.advance_ms(STEP_MS);
        w.post_facts();
    }
}

/// Answers as an agent does while its telemetry lags.
fn refresh_with_old_time(w: &mut World, id: &EntryId) {
    w.refresh_as_of(id, w.entry(id).proposal.evidence_echo);
}

fn approved_with_old_evidence(proposal: Proposal, after_ms: i64) -> (World, EntryId) {
    let (mut w, id) = offer(demo_settings(), proposal);
    run_observer(&mut w, after_ms);
    assert_eq!(w.approve(&id), Reply::Done);
    refresh_with_old_time(&mut w, &id);
    (w, id)
}

#[test]
fn waits_for_fresh_evidence_and_keeps_asking_for_it() {
    // The evidence is about to expire; the offer is old; the offer is about to expire.
    for after_ms in [115_000, 600_000, 895_000] {
        let (mut w, id) = approved_with_old_evidence(more_memory(1), after_ms);
        for _ in 0..9 {
            let asked = w.entry(&id).violations;
            run_observer(&mut w, 30_000);
            assert_ne!(w.entry(&id).violations, asked);
            refresh_with_old_time(&mut w, &id);
            w.refresh_as_of(&id, Timestamp(0));
            assert_eq!(w.entry_state(&id), S::Queued, "{after_ms}");
        }
        w.refresh(&id);
        w.claim(&id);
    }
}

#[test]
fn expires_five_minutes_after_the_approval_and_says_why() {
    type Step = fn(&mut World, &EntryId);
    let without_telemetry: Step = |w, id| {
        w.post_facts();
        refresh_with_old_time(w, id);
    };
    let without_observer: Step = |w, id| drop(w.refresh(id));
    let without_agent: Step = |w, _| w.post_facts();
    for (step, reason) in [
        (without_telemetry, "current telemetry"),
        (without_observer, "the observer's reports are late"),
        (without_agent, "confirm"),
    ] {
        let (mut w, id) = offer(demo_settings(), more_memory(1));
        w.advance_ms(600_000);
        w.approve(&id);
        for _ in 1..APPROVAL_WAIT_MS / STEP_MS {
            w.advance_ms(STEP_MS);
            step(&mut w, &id);
        }
        assert!(w.entry(&id).why_waiting().unwrap().contains(reason));
        w.advance_ms(STEP_MS);
        assert_eq!(w.entry_state(&id), S::Expired, "{reason}");
        assert!(w.entry(&id).why_not_done().unwrap().contains(reason));
    }
}

#[test]
fn silent_agent_is_asked_again() {
    let (mut w, id) = offer(demo_settings(), more_memory(1));
    w.approve(&id);
    for _ in 0..9 {
        let before = w.state.status().revision;
        run_observer(&mut w, 30_000);
        assert_eq!(w.state.status().revision, before + 1);
    }
    w.refresh(&id);
    assert_eq!(w.violated_rules(&id), []);
    w.claim(&id);
}

#[test]
fn outlasts_the_warm_up_that_follows_late_facts() {
    let mut settings = demo_settings();
    settings.limits.warmup_ms = 300_000;
    let (mut w, id) = offer(settings, more_memory(1));
    run_observer(&mut w, 600_000);
    w.advance_ms(20_000);
    w.approve(&id);
    w.refresh(&id);
    w.advance_ms(240_000);
    while w.entry_state(&id) == S::Queued {
        w.refresh(&id);
        run_observer(&mut w, STEP_MS);
    }
    w.claim(&id);
}

#[test]
fn wait_begins_with_the_second_approval() {
    let settings = Settings {
        two_person_severities: vec![3],
        ..demo_settings()
    };
    let (mut w, id) = offer(settings, more_memory(1));
    w.approve(&id);
    run_observer(&mut w, 600_000);
    w.approve_as(&person("ann"), &id);
    refresh_with_old_time(&mut w, &id);
    run_observer(&mut w, APPROVAL_WAIT_MS - STEP_MS);
    w.refresh(&id);
    w.claim(&id);
}

#[test]
fn evidence_from_the_future_is_not_kept_for_later() {
    let (mut w, id) = offer(demo_settings(), more_memory(1));
    w.approve(&id);
    let later = w.now.plus_ms(60_000);
    assert_refusal(w.refresh_as_of(&id, later), L::Malformed);
    run_observer(&mut w, 90_000);
    w.assert_state(&id, S::Approved);
}

#[test]
fn changed_target_or_stop_ends_the_wait() {
    let rollback = remedy(
        Cause::BadDeployment,
        Remediation::Rollback { to_revision: 6 },
    );
    let (replicas, from) = (6, 4);
    let scale = remedy(Cause::LoadSurge, Remediation::Scale { replicas, from });
    type Change = fn(&mut World);
    let cases: [(&Proposal, Change, S); 6] = [
        (&rollback, |w| target(w).revision = Some(8), S::Cancelled),
        (&rollback, |w| target(w).revision = None, S::Queued),
        (&rollback, |w| target(w).desired = 5, S::Queued),
        (&scale, |w| target(w).desired = 5, S::Cancelled),
        (&more_memory(1), |w| target(w).protected = true, S::Denied),
        (&more_memory(1), |w| w.stop(false), S::Cancelled),
    ];
    for (index, (proposal, change, expected)) in cases.into_iter().enumerate() {
        let (mut w, id) = approved_with_old_evidence(proposal.clone(), 600_000);
        change(&mut w);
        w.advance_and_post_facts();
        assert_eq!(w.entry_state(&id), expected, "case {index}");
    }
}

#[test]
fn earlier_rule_level_denies_and_stores_no_revision() {
    let (mut w, id) = offer(demo_settings(), more_memory(1));
    w.set_level(RuleLevel::PLAYBOOKS);
    run_observer(&mut w, 600_000);
    let known = crate::facts::of_service(&w.state, &service("shop", 1));
    assert_eq!(known.unwrap().revision, None);
    w.approve(&id);
    refresh_with_old_time(&mut w, &id);
    w.assert_state(&id, S::Denied);
}
