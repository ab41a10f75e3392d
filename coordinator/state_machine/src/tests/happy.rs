//! An action without problems, from the proposal to the grade, and the refusals of a proposal.

use super::world::*;
use crate::{PermittedAction, Reply, UnsignedDecision, sign_answer, sign_permit_for};
use ed25519_dalek::SigningKey;
use picket_core::action::Digest;
use picket_core::claim::ClaimedAction;
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Report;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;

#[test]
fn action_goes_from_proposal_to_recovery() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    assert_eq!(w.leases(), [("ns:east/shop".to_owned(), id.to_string())]);
    assert_eq!(w.entry(&id).cost_pods, 1);
    let key = SigningKey::from_bytes(&[7; 32]);
    let permit = sign_permit_for(&w.state, &id, &key).unwrap();
    let claim = w.claim(&id);
    assert!(
        sign_permit_for(&w.state, &id, &key).is_none(),
        "a claimed permit is no longer available"
    );
    let Answer::Claimed { confirmation } = sign_answer(
        &w.state,
        &Reply::Claimed {
            claim: claim.clone(),
        },
        &key,
    ) else {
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
    let mut w = World::with_settings_and_phase(
        crate::Settings {
            lease_through_observing: false,
            ..demo_settings()
        },
        Phase::Autonomous,
    );
    let first = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    assert!(w.leases().is_empty());
    let other = w.expect_permitted(memory_limit_proposal(service("shop", 2)));
    w.claim(&other);
    w.report(&other, applied_report());
    let (same, ruling) = w.propose(quarantine_proposal(service("shop", 1)));
    assert_eq!(ruling, UnsignedDecision::Queued { position: 0 });
    w.grade(&first, recovered_outcome());
    assert_eq!(
        w.entry_state(&same),
        S::Queued,
        "the entry should wait for cluster facts from after the budget release"
    );
    w.advance_and_post_facts();
    assert_eq!(w.entry_state(&same), S::Permitted);
}

#[test]
fn the_permit_is_read_from_the_committed_entry_only() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let permitted: PermittedAction = w.state.permitted_action(&id).unwrap();
    assert_eq!(permitted.body().digest, w.entry(&id).digest);
    assert!(permitted.body().demonstration);
    let (shadow, _) = {
        let mut o = World::with_settings_and_phase(demo_settings(), Phase::Observe);
        let made = o.propose(memory_limit_proposal(service("shop", 1)));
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
        ..memory_limit_proposal(service("shop", 1))
    };
    let sre = Principal::Agent(AgentKind::Sre);
    let first = w.send(
        &sre,
        Command::Propose {
            proposal: Box::new(proposal.clone()),
        },
    );
    let again = w.send(
        &sre,
        Command::Propose {
            proposal: Box::new(proposal),
        },
    );
    assert_eq!(
        first, again,
        "the same proposal under another request id should get the same answer"
    );
    let key = SigningKey::from_bytes(&[7; 32]);
    let Answer::Decided {
        entry,
        decision: Decision::Permitted { permit },
    } = sign_answer(&w.state, &first, &key)
    else {
        panic!()
    };
    w.claim(&entry);
    let Answer::Decided {
        decision: Decision::Permitted { permit: late },
        ..
    } = sign_answer(&w.state, &first, &key)
    else {
        panic!()
    };
    assert_eq!(permit, late);
}

type WorldSetup = Box<dyn Fn(&mut World)>;

#[test]
fn denies_proposal_that_breaks_any_limit() {
    let shop = || memory_limit_proposal(service("shop", 1));
    let cases: Vec<(&str, WorldSetup, Proposal, L)> = vec![
        (
            "unsure",
            Box::new(|_| {}),
            Proposal {
                confidence: 0.5,
                ..shop()
            },
            L::Confidence,
        ),
        (
            "not undoable, not sure enough",
            Box::new(|_| {}),
            Proposal {
                confidence: 0.88,
                ..restart_proposal(service("shop", 1))
            },
            L::Confidence,
        ),
        (
            "unknown service",
            Box::new(|_| {}),
            memory_limit_proposal(service("shop", 99)),
            L::UnknownService,
        ),
        (
            "not the cause's remedy",
            Box::new(|_| {}),
            Proposal {
                cause: picket_core::cause::Cause::DiskFilling,
                ..shop()
            },
            L::NotAllowed,
        ),
        (
            "protected",
            Box::new(|w| {
                w.facts
                    .services
                    .get_mut(&service("shop", 1))
                    .unwrap()
                    .protected = true
            }),
            shop(),
            L::Protected,
        ),
        (
            "foreign rollout",
            Box::new(|w| {
                w.facts
                    .services
                    .get_mut(&service("shop", 1))
                    .unwrap()
                    .foreign_rollout = true
            }),
            shop(),
            L::ForeignRollout,
        ),
        (
            "reaches too far",
            Box::new(|w| {
                let known = w.facts.services.get_mut(&service("shop", 1)).unwrap();
                known.namespaces_touched.push("pay".into());
                // The rollout leaves no ready pod, so it affects the service's callers.
                known.kept_ready = Some(0);
            }),
            shop(),
            L::BlastRadius,
        ),
        (
            "too small a fleet",
            Box::new(|w| w.facts.services.retain(|s, _| s.name == "s1")),
            shop(),
            L::FleetBudget,
        ),
    ];
    for (what, arrange, proposal, rule) in cases {
        let mut w = World::new();
        arrange(&mut w);
        w.advance_and_post_facts();
        assert_eq!(w.expect_denied(proposal), [rule], "{what}");
        assert!(w.leases().is_empty(), "{what}");
    }
}

#[test]
fn waits_for_new_facts_but_denies_stale_evidence() {
    let mut w = World::new();
    w.advance_ms(10_001);
    let (id, rules) = w.expect_queued(memory_limit_proposal(service("shop", 2)));
    assert_eq!(rules, [L::StaleFacts]);
    w.advance_and_post_facts();
    w.claim(&id);
    let old = Proposal {
        evidence_echo: w.now.plus_ms(-120_001),
        id: "old".into(),
        ..memory_limit_proposal(service("shop", 1))
    };
    let reply = w.send(
        &Principal::Agent(AgentKind::Sre),
        Command::Propose {
            proposal: Box::new(old),
        },
    );
    let Reply::Decided {
        ruling: UnsignedDecision::Denied { violations },
        ..
    } = reply
    else {
        panic!()
    };
    assert_eq!(violations[0].rule, L::StaleEvidence);
}

#[test]
fn only_records_proposals_in_observe_phase_or_from_replays() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Observe);
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 1))).1,
        UnsignedDecision::Shadowed
    );
    let mut w = World::new();
    assert_eq!(
        w.propose(Proposal {
            replay: true,
            ..memory_limit_proposal(service("shop", 1))
        })
        .1,
        UnsignedDecision::Shadowed
    );
}

#[test]
fn queues_proposal_when_too_many_actions_are_open() {
    let mut w = World::with_settings_and_phase(
        crate::Settings {
            limits: picket_core::limits::LimitRules {
                max_open_actions: 1,
                ..Default::default()
            },
            ..demo_settings()
        },
        Phase::Autonomous,
    );
    w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    assert_eq!(
        w.expect_queued(resize_proposal(service("pay", 1))).1,
        [L::OpenActions]
    );
}

#[test]
fn rejects_commands_from_wrong_principal() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let agent = Principal::Agent(AgentKind::Sre);
    let elsewhere = Principal::Actuator("west".into());
    let cases = [
        (
            Principal::Agent(AgentKind::FinOps),
            Command::Propose {
                proposal: Box::new(memory_limit_proposal(service("shop", 2))),
            },
        ),
        (
            human(),
            Command::Propose {
                proposal: Box::new(memory_limit_proposal(service("shop", 2))),
            },
        ),
        (
            agent.clone(),
            Command::Claim {
                claim: w.claim_request(&id),
            },
        ),
        (
            elsewhere.clone(),
            Command::Claim {
                claim: w.claim_request(&id),
            },
        ),
        (
            elsewhere,
            Command::Report {
                entry: id.clone(),
                actuator_epoch: w.actuator,
                report: applied_report(),
            },
        ),
        (
            actuator(),
            Command::Grade {
                entry: id.clone(),
                observer_epoch: w.observer,
                outcome: recovered_outcome(),
            },
        ),
        (
            Principal::Observer("west".into()),
            Command::PostFacts {
                facts: Box::new(sample_facts()),
            },
        ),
        (
            agent.clone(),
            Command::Approve {
                entry: id.clone(),
                digest: Digest::default(),
                stop_epoch: 0,
            },
        ),
        (agent.clone(), Command::Stop { keep_undos: false }),
        (Principal::Dashboard, Command::Resume { stop_epoch: 0 }),
        (
            agent.clone(),
            Command::SetPhase {
                agent: AgentKind::Sre,
                phase: Phase::Autonomous,
                stop_epoch: 0,
                why: String::new(),
            },
        ),
        (
            agent.clone(),
            Command::AcquireLease {
                scopes: vec![],
                ttl_ms: 1000,
            },
        ),
        (agent.clone(), Command::Register),
        (human(), Command::Tick),
        (
            agent,
            Command::ReportViolation {
                invariant: picket_core::invariants::Invariant::I3,
                agent: None,
                detail: String::new(),
            },
        ),
    ];
    for (who, command) in cases {
        let before = w.state.revision();
        assert_eq!(
            refusal_rules(w.send(&who, command.clone())),
            [L::NotAllowed],
            "{who}: {command:?}"
        );
        assert_eq!(w.state.revision(), before);
    }
}

#[test]
fn uses_the_more_severe_assessment() {
    let mut w = World::new();
    w.facts.services.get_mut(&service("shop", 1)).unwrap().tier = 1;
    w.advance_and_post_facts();
    let (id, ruling) = w.propose(Proposal {
        severity: Severity::Four,
        ..memory_limit_proposal(service("shop", 1))
    });
    assert_eq!(
        (ruling, w.entry(&id).severity),
        (UnsignedDecision::AwaitingApproval, Severity::Two)
    );
}

#[test]
fn action_without_effect_fails() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.claim(&id);
    w.report(
        &id,
        Report::NoEffect {
            why: "the fence".into(),
        },
    );
    assert_eq!(w.entry_state(&id), S::Failed);
    assert!(w.leases().is_empty());
}
