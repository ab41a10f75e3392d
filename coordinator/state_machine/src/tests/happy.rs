//! An action without problems, from the proposal to the grade, and the refusals of a proposal.

use super::*;
use crate::{PermittedAction, sign_answer, sign_permit_for};
use ed25519_dalek::SigningKey;
use picket_core::cause::Cause;
use picket_core::claim::ClaimedAction;
use picket_core::coordination::{Answer, Decision};
use picket_core::facts::ServiceFacts;
use picket_core::severity::Severity;

#[test]
fn action_goes_from_proposal_to_recovery() {
    let (mut w, id) = World::permitted();
    assert_eq!(w.leases(), [("ns:east/shop".to_owned(), id.to_string())]);
    assert_eq!(w.entry(&id).cost_pods, 1);
    let key = SigningKey::from_bytes(&[7; 32]);
    let permit = sign_permit_for(&w.state, &id, &key).unwrap();
    let claim = w.claim(&id);
    assert!(
        sign_permit_for(&w.state, &id, &key).is_none(),
        "a claimed permit is no longer available"
    );
    let reply = Reply::Claimed {
        claim: claim.clone(),
    };
    let Answer::Claimed { confirmation } = sign_answer(&w.state, &reply, &key) else {
        panic!()
    };
    let claimed =
        ClaimedAction::confirm(&permit, &confirmation, w.actuator, &key.verifying_key()).unwrap();
    assert_eq!(claimed.token(), claim.token);
    assert_eq!(claim.act_deadline, w.now.plus_ms(30_000));
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    assert_eq!(
        w.report(&id, applied_report()),
        Reply::Done,
        "a repeated report changes nothing"
    );
    assert_eq!(w.grade(&id, recovered_outcome()), Reply::Done);
    let states: Vec<_> = w.entry(&id).history.into_iter().map(|(_, s)| s).collect();
    assert_eq!(states, [S::Permitted, S::Claimed, S::Observing, S::Settled]);
    assert!(w.leases().is_empty());
}

#[test]
fn target_stays_blocked_when_lease_ends_at_report() {
    let mut w = World::with(|settings| settings.lease_through_observing = false);
    let first = w.propose_and_apply(more_memory(1));
    assert!(w.leases().is_empty());
    let other = w.expect_permitted(more_memory(2));
    w.carry_out(&other);
    let same = w.expect_position(quarantine_proposal(service("shop", 1)), 0);
    w.grade(&first, recovered_outcome());
    assert_eq!(
        w.entry_state(&same),
        S::Queued,
        "the entry should wait for cluster facts from after the budget release"
    );
    w.advance_and_post_facts();
    w.assert_state(&same, S::Permitted);
}

#[test]
fn the_permit_is_read_from_the_committed_entry_only() {
    let (w, id) = World::permitted();
    let permitted: PermittedAction = w.state.permitted_action(&id).unwrap();
    assert_eq!(permitted.body().digest, w.entry(&id).digest);
    assert!(permitted.body().demonstration);
    let (shadow, _) = {
        let mut o = World::in_phase(Phase::Observe);
        let made = o.propose(more_memory(1));
        assert!(o.state.permitted_action(&made.0).is_none());
        made
    };
    assert_eq!(w.state.permitted_action(&shadow).is_some(), shadow == id);
}

#[test]
fn a_retried_proposal_gets_its_entry_and_permit_again() {
    let mut w = World::new();
    let proposal = Proposal {
        id: "mine".into(),
        evidence_echo: w.now,
        ..more_memory(1)
    };
    let first = w.send(&SRE, propose_command(proposal.clone()));
    let again = w.send(&SRE, propose_command(proposal));
    assert_eq!(
        first, again,
        "the same proposal under another request id should get the same answer"
    );
    let key = SigningKey::from_bytes(&[7; 32]);
    let signed = |w: &World| match sign_answer(&w.state, &first, &key) {
        Answer::Decided {
            entry,
            decision: Decision::Permitted { permit },
        } => (entry, permit),
        other => panic!("{other:?}"),
    };
    let (entry, permit) = signed(&w);
    w.claim(&entry);
    assert_eq!(signed(&w).1, permit);
}

#[test]
fn denies_proposal_that_breaks_any_limit() {
    let assert_denied = |what: &str, mut w: World, proposal, rule| {
        w.advance_and_post_facts();
        assert_eq!(w.expect_denied(proposal), [rule], "{what}");
        assert!(w.leases().is_empty(), "{what}");
    };
    let unsure = with_confidence(0.5, more_memory(1));
    let restart = with_confidence(0.88, restart_proposal(service("shop", 1)));
    let unrelated = remedy(Cause::DiskFilling, more_memory(1).action.remediation);
    for (what, proposal, rule) in [
        ("unsure", unsure, L::Confidence),
        ("not undoable, not sure enough", restart, L::Confidence),
        ("unknown service", more_memory(99), L::UnknownService),
        ("not the cause's remedy", unrelated, L::NotAllowed),
    ] {
        assert_denied(what, World::new(), proposal, rule);
    }

    type Edit = fn(&mut ServiceFacts);
    let reach_far: Edit = |known| {
        known.namespaces_touched.push("pay".into());
        // The rollout leaves no ready pod, so it affects the service's callers.
        known.kept_ready = Some(0);
    };
    let cases: [(Edit, L); 3] = [
        (|known| known.protected = true, L::Protected),
        (|known| known.foreign_rollout = true, L::ForeignRollout),
        (reach_far, L::BlastRadius),
    ];
    for (edit, rule) in cases {
        let mut w = World::new();
        edit(w.facts_of(&service("shop", 1)));
        assert_denied("facts of the workload", w, more_memory(1), rule);
    }

    let mut w = World::new();
    w.facts.services.retain(|service, _| service.name == "s1");
    assert_denied("too small a fleet", w, more_memory(1), L::FleetBudget);
}

#[test]
fn waits_for_new_facts_but_denies_stale_evidence() {
    let mut w = World::new();
    w.advance_ms(10_001);
    let (id, rules) = w.expect_queued(more_memory(2));
    assert_eq!(rules, [L::StaleFacts]);
    w.advance_and_post_facts();
    w.claim(&id);
    let old = Proposal {
        evidence_echo: w.now.plus_ms(-120_001),
        id: "old".into(),
        ..more_memory(1)
    };
    let reply = w.send(&SRE, propose_command(old));
    assert_eq!(denial_rules(reply)[0], L::StaleEvidence);
}

#[test]
fn only_records_proposals_in_observe_phase_or_from_replays() {
    let mut w = World::in_phase(Phase::Observe);
    w.expect_shadowed(more_memory(1));
    let mut w = World::new();
    w.expect_shadowed(Proposal {
        replay: true,
        ..more_memory(1)
    });
}

#[test]
fn queues_proposal_when_too_many_actions_are_open() {
    let mut w = World::with(|settings| settings.limits.max_open_actions = 1);
    w.expect_permitted(more_memory(1));
    assert_eq!(
        w.expect_queued(resize_proposal(service("pay", 1))).1,
        [L::OpenActions]
    );
}

#[test]
fn rejects_commands_from_wrong_principal() {
    let (mut w, id) = World::permitted();
    let elsewhere = Principal::Actuator("west".into());
    let claim = w.claim_request(&id);
    let claim = Command::Claim { claim };
    let report = Command::Report {
        entry: id.clone(),
        actuator_epoch: w.actuator,
        report: applied_report(),
    };
    let grade = Command::Grade {
        entry: id.clone(),
        observer_epoch: w.observer,
        outcome: recovered_outcome(),
    };
    let cases = [
        (FINOPS, propose_command(more_memory(2))),
        (human(), propose_command(more_memory(2))),
        (SRE, claim.clone()),
        (elsewhere.clone(), claim),
        (elsewhere, report),
        (actuator(), grade),
        (
            Principal::Observer("west".into()),
            facts_command(sample_facts()),
        ),
        (SRE, w.approval(&id)),
        (SRE, STOP),
        (Principal::Dashboard, Command::Resume { stop_epoch: 0 }),
        (SRE, phase_command(AgentKind::Sre, Phase::Autonomous, 0)),
        (SRE, acquire_command(vec![], 1000)),
        (SRE, Command::Register),
        (human(), Command::Tick),
        (SRE, violation_command(None)),
    ];
    for (who, command) in cases {
        let before = w.state.revision();
        w.expect_refused(&who, command, L::NotAllowed);
        assert_eq!(w.state.revision(), before);
    }
}

#[test]
fn uses_the_more_severe_assessment() {
    let mut w = World::new();
    w.facts_of(&service("shop", 1)).tier = 1;
    w.advance_and_post_facts();
    let id = w.expect_asked(Proposal {
        severity: Severity::Four,
        ..more_memory(1)
    });
    assert_eq!(w.entry(&id).severity, Severity::Two);
}

#[test]
fn action_without_effect_fails() {
    let (mut w, id) = World::claimed();
    w.report(&id, no_effect_report("the fence"));
    w.assert_state(&id, S::Failed);
    assert!(w.leases().is_empty());
}
