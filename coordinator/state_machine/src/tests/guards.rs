//! I13: without an operator's approval, no action leaves a workload without a ready pod or changes
//! a workload that the cluster depends on.

use super::*;
use picket_core::cause::Cause;
use picket_core::facts::{ClusterFacts, SCALE_TO_ZERO_LABEL, ServiceFacts};
use picket_core::guard::Guard;
use picket_core::invariants::Invariant;
use proptest::prelude::*;

/// The FinOps agent's proposal for a workload that seems to be unused.
pub(super) fn scale_to_zero_proposal(service: ServiceId) -> Proposal {
    let mut proposal = resize_proposal(service);
    proposal.cause = Cause::IdleService;
    proposal.action.remediation = Remediation::Scale {
        replicas: 0,
        from: 4,
    };
    proposal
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

#[test]
fn scaling_cluster_dns_to_zero_needs_approval() {
    let coredns = ServiceId::new(CLUSTER, "kube-system", "coredns");
    // Test the facts of a current observer, and of an older one that does not report whether a
    // workload is protected.
    for guard in [Guard::SystemNamespace, Guard::Unknown] {
        let mut w = World::new();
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
        let id = w.expect_asked(scale_to_zero_proposal(coredns.clone()));
        let rules = rules_requiring_approval(&w, &id);
        assert_eq!(rules, [L::Guarded, L::LastReadyPod]);
        w.expect_claim_refused(&id, &[L::NotAllowed]);
        w.approve_and_refresh(&id);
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
    let (mut w, id) = World::permitted();
    w.edit_facts(&service("shop", 1), |known| known.guard = Guard::Webhook);
    w.expect_claim_refused(&id, &[L::NotAllowed, L::Guarded]);
    w.edit_facts(&service("shop", 1), |known| {
        (known.guard, known.kept_ready) = (Guard::Free, Some(0))
    });
    w.expect_claim_refused(&id, &[L::NotAllowed, L::LastReadyPod]);
    w.edit_facts(&service("shop", 1), |known| known.kept_ready = Some(1));
    w.claim(&id);
}

#[test]
fn queued_entry_rechecks_workload_protection_when_granted() {
    let (mut w, first) = World::permitted();
    let second = w.expect_position(resize_proposal(service("shop", 2)), 0);
    w.edit_facts(&service("shop", 2), |known| known.guard = Guard::ApiService);
    w.carry_out(&first);
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    w.assert_state(&second, S::AwaitingApproval);
    assert_eq!(rules_requiring_approval(&w, &second), [L::Guarded]);
}

#[test]
fn undo_needs_no_approval() {
    let (mut w, id) = World::applied();
    w.edit_facts(&service("shop", 1), |known| {
        (known.guard, known.kept_ready) = (Guard::ClusterDns, Some(0))
    });
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    w.assert_state(&child, S::Permitted);
    w.claim(&child);
}

/// Returns a world that has never left rule level 1, with these facts.
fn world_at_first_level(facts: ClusterFacts) -> World {
    let mut w = World::new();
    w.replace_state(State::new(demo_settings()));
    w.observer = w.register(&observer());
    for phase in [Phase::Assist, Phase::Autonomous] {
        w.set_phase(AgentKind::FinOps, phase);
    }
    w.facts = facts;
    w.post_facts();
    w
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
    let [mut one, mut other] = [newer, older].map(world_at_first_level);
    assert_eq!(one.state.rule_level(), RuleLevel::FIRST);
    for w in [&mut one, &mut other] {
        w.expect_permitted(scale_to_zero_proposal(service("shop", 1)));
    }
    assert_eq!(one.stored(), other.stored());
    for unknown in ["guard", "kept_ready", "I13", "rule_level"] {
        assert!(
            !one.stored().contains(unknown),
            "{unknown} is not known to an older node"
        );
    }
    one.raise_level(RuleLevel(2));
    one.expect_asked(scale_to_zero_proposal(service("pay", 2)));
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
        w.edit_facts(&at, |known| {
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
