//! I13: without an operator's approval, no action leaves a workload without a ready pod or changes
//! a workload that the cluster depends on.

use super::world::*;
use crate::{Reply, Response, RuleLevel, State, UnsignedDecision, apply};
use picket_core::action::{Action, Remediation};
use picket_core::cause::Cause;
use picket_core::coordination::{AttributedRequest, Command, Request};
use picket_core::facts::{ClusterFacts, SCALE_TO_ZERO_LABEL, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, EntryId, Principal, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;
use proptest::prelude::*;

/// The FinOps agent's proposal for a workload that seems to be unused.
pub(super) fn scale_to_zero_proposal(service: ServiceId) -> Proposal {
    let action = Action {
        service: service.clone(),
        remediation: Remediation::Scale {
            replicas: 0,
            from: 4,
        },
    };
    Proposal {
        cause: Cause::IdleService,
        action,
        ..resize_proposal(service)
    }
}

fn set_facts(w: &mut World, service: &ServiceId, change: impl FnOnce(&mut ServiceFacts)) {
    change(w.facts.services.get_mut(service).unwrap());
    w.advance_and_post_facts();
}

fn rules_requiring_approval(w: &World, id: &EntryId) -> Vec<L> {
    let reasons = w.entry(id).violations;
    assert!(
        reasons
            .iter()
            .all(|reason| reason.invariant == Some(Invariant::I13)),
        "{reasons:?}"
    );
    reasons.into_iter().map(|reason| reason.rule).collect()
}

pub(super) fn approve(w: &mut World, id: &EntryId) {
    let (entry, stop_epoch) = (w.entry(id), w.stop_epoch());
    let approved = w.send(
        &human(),
        Command::Approve {
            entry: id.clone(),
            digest: entry.digest.clone(),
            stop_epoch,
        },
    );
    assert_eq!(approved, Reply::Done);
    w.advance_and_post_facts();
    let refresh = Command::Refresh {
        entry: id.clone(),
        digest: entry.digest,
        evidence_echo: w.state.now(),
    };
    w.send(&Principal::Agent(entry.proposal.agent), refresh);
}

#[test]
fn scaling_cluster_dns_to_zero_needs_approval() {
    let coredns = ServiceId::new(CLUSTER, "kube-system", "coredns");
    // Test the facts of a current observer, and of an older one that does not report whether a
    // workload is protected.
    for guard in [Guard::SystemNamespace, Guard::Unknown] {
        let mut w = World::with_settings_and_phase(demo_settings(), Phase::Autonomous);
        let known = ServiceFacts {
            ready: 2,
            total: 2,
            desired: 2,
            tier: 2,
            guard,
            ..ServiceFacts::default()
        };
        w.facts.services.insert(coredns.clone(), known);
        w.advance_and_post_facts();
        let (id, ruling) = w.propose(scale_to_zero_proposal(coredns.clone()));
        assert_eq!(
            (ruling, rules_requiring_approval(&w, &id)),
            (
                UnsignedDecision::AwaitingApproval,
                vec![L::Guarded, L::LastReadyPod]
            )
        );
        assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::NotAllowed]));
        approve(&mut w, &id);
        assert_eq!(
            w.entry_state(&id),
            S::Permitted,
            "the action should be permitted once an operator has approved it"
        );
        w.claim(&id);
    }
}

#[test]
fn claim_rechecks_workload_protection() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    set_facts(&mut w, &service("shop", 1), |known| {
        known.guard = Guard::Webhook
    });
    assert_eq!(
        w.try_claim(w.claim_request(&id)),
        Err(vec![L::NotAllowed, L::Guarded])
    );
    set_facts(&mut w, &service("shop", 1), |known| {
        (known.guard, known.kept_ready) = (Guard::Free, Some(0))
    });
    assert_eq!(
        w.try_claim(w.claim_request(&id)),
        Err(vec![L::NotAllowed, L::LastReadyPod])
    );
    set_facts(&mut w, &service("shop", 1), |known| {
        known.kept_ready = Some(1)
    });
    w.claim(&id);
}

#[test]
fn queued_entry_rechecks_workload_protection_when_granted() {
    let mut w = World::new();
    let first = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let (second, ruling) = w.propose(resize_proposal(service("shop", 2)));
    assert_eq!(ruling, UnsignedDecision::Queued { position: 0 });
    set_facts(&mut w, &service("shop", 2), |known| {
        known.guard = Guard::ApiService
    });
    w.claim(&first);
    w.report(&first, applied_report());
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(
        (
            w.entry_state(&second),
            rules_requiring_approval(&w, &second)
        ),
        (S::AwaitingApproval, vec![L::Guarded])
    );
}

#[test]
fn undo_needs_no_approval() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    set_facts(&mut w, &service("shop", 1), |known| {
        (known.guard, known.kept_ready) = (Guard::ClusterDns, Some(0))
    });
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    assert_eq!(w.entry_state(&child), S::Permitted);
    w.claim(&child);
}

/// A state machine at rule level 1, to which the test posts cluster facts.
struct NodeAtFirstRuleLevel {
    state: State,
    said: u64,
}

impl NodeAtFirstRuleLevel {
    fn send(&mut self, who: &Principal, command: Command) -> Response {
        self.said += 1;
        let request = Request {
            request_id: format!("r{}", self.said).into(),
            command,
        };
        apply(
            &mut self.state,
            &AttributedRequest::new(who.clone(), request),
            picket_core::time::Timestamp(1_000_000),
        )
    }

    fn with_facts(facts: ClusterFacts) -> Self {
        let mut node = Self {
            state: State::new(demo_settings()),
            said: 0,
        };
        let Reply::Epoch {
            epoch: observer_epoch,
        } = node.send(&observer(), Command::Register).answer
        else {
            panic!()
        };
        for phase in [Phase::Assist, Phase::Autonomous] {
            node.send(
                &human(),
                Command::SetPhase {
                    agent: AgentKind::FinOps,
                    phase,
                    stop_epoch: 0,
                    why: "test".into(),
                },
            );
        }
        let facts = ClusterFacts {
            observer_epoch,
            seq: 1,
            echo: node.state.now(),
            ..facts
        };
        assert_eq!(
            node.send(
                &observer(),
                Command::PostFacts {
                    facts: Box::new(facts)
                }
            )
            .answer,
            Reply::Done
        );
        node
    }
}

/// Replaying a log at rule level 1 gives the same decisions and stored bytes as the release that
/// wrote it.
#[test]
fn first_rule_level_ignores_workload_protection() {
    let newer = sample_facts();
    let mut older = newer.clone();
    for known in older.services.values_mut() {
        (known.guard, known.kept_ready) = (Guard::Unknown, None);
    }
    let [mut one, mut other] = [newer, older].map(NodeAtFirstRuleLevel::with_facts);
    assert_eq!(one.state.rule_level(), RuleLevel::FIRST);
    for node in [&mut one, &mut other] {
        let proposal = Proposal {
            id: "p".into(),
            evidence_echo: node.state.now(),
            ..scale_to_zero_proposal(service("shop", 1))
        };
        let answer = node
            .send(
                &Principal::Agent(AgentKind::FinOps),
                Command::Propose {
                    proposal: Box::new(proposal),
                },
            )
            .answer;
        assert!(
            matches!(
                answer,
                Reply::Decided {
                    ruling: UnsignedDecision::Permitted,
                    ..
                }
            ),
            "{answer:?}"
        );
    }
    let bytes = |node: &NodeAtFirstRuleLevel| serde_json::to_string(&node.state).unwrap();
    assert_eq!(bytes(&one), bytes(&other));
    for unknown in ["guard", "kept_ready", "I13", "rule_level"] {
        assert!(
            !bytes(&one).contains(unknown),
            "{unknown} is not known to an older node"
        );
    }
    one.send(&Principal::Node(1), Command::RaiseRules { level: 2 });
    let proposal = Proposal {
        id: "q".into(),
        evidence_echo: one.state.now(),
        ..scale_to_zero_proposal(service("pay", 2))
    };
    let answer = one
        .send(
            &Principal::Agent(AgentKind::FinOps),
            Command::Propose {
                proposal: Box::new(proposal),
            },
        )
        .answer;
    assert!(
        matches!(
            answer,
            Reply::Decided {
                ruling: UnsignedDecision::AwaitingApproval,
                ..
            }
        ),
        "{answer:?}"
    );
}

const GUARD_VARIANTS: [Guard; 9] = [
    Guard::Unknown,
    Guard::Free,
    Guard::SystemNamespace,
    Guard::PriorityClass,
    Guard::ClusterDns,
    Guard::Webhook,
    Guard::ApiService,
    Guard::Component,
    Guard::Picket,
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    /// For any combination of facts about a workload, an action runs without approval only if the
    /// facts show that it is harmless.
    #[test]
    fn only_known_safe_actions_skip_approval(
        guard in prop::sample::select(GUARD_VARIANTS.to_vec()),
        ready in 0u32..5,
        kept_ready in prop::option::of(0u32..5),
        label in any::<bool>(),
        wish in 0u8..4,
    ) {
        let mut w = World::new();
        let at = service("shop", 1);
        set_facts(&mut w, &at, |known| {
            (known.guard, known.ready, known.kept_ready) = (guard, ready, kept_ready);
            if label {
                known.labels.insert(SCALE_TO_ZERO_LABEL.to_owned(), "true".to_owned());
            }
        });
        let (proposal, harmless) = match wish {
            0 => (memory_limit_proposal(at), guard == Guard::Free && (ready == 0 || kept_ready.is_some_and(|kept| kept > 0))),
            1 => (restart_proposal(at), guard == Guard::Free && (ready == 0 || kept_ready.is_some_and(|kept| kept > 0))),
            2 => (quarantine_proposal(at), guard == Guard::Free),
            _ => (scale_to_zero_proposal(at), label || (guard == Guard::Free && ready == 0)),
        };
        let (id, ruling) = w.propose(proposal);
        prop_assert_eq!(&ruling, &if harmless { UnsignedDecision::Permitted } else { UnsignedDecision::AwaitingApproval });
        prop_assert_eq!(w.try_claim(w.claim_request(&id)).is_ok(), harmless);
    }
}
