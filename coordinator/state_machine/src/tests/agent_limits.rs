//! The limits and freezes of single agents, and the history of the policy.

use super::*;
use crate::data::policy::VERSIONS_MAX;
use picket_core::action::RemediationKind;
use picket_core::manifest::PriorityClass;
use serde_json::Value;

const MINUTE_MS: i64 = 60_000;

fn policy_for_sre(own: Value) -> Policy {
    Policy::default().with_agent(AgentKind::Sre, serde_json::from_value(own).unwrap())
}

/// Returns a world in which two agents may restart services.
pub(super) fn world_with_second_agent(phase: Phase) -> World {
    let mut w = World::in_phase(phase);
    let manifest = cache_manifest(PriorityClass::Repair, &[RemediationKind::RolloutRestart]);
    assert_eq!(w.register_agent(manifest), Reply::Done);
    assert_eq!(w.set_phase(CACHE_AGENT, phase), Reply::Done);
    w
}

pub(super) fn run_and_wait(w: &mut World, proposal: Proposal, minutes: i64) {
    let id = w.propose_and_apply(proposal);
    assert_eq!(w.grade(&id, recovered_outcome()), Reply::Done);
    w.advance_ms(minutes * MINUTE_MS);
    w.post_facts();
}

#[test]
fn limit_of_an_agent_applies_to_its_permits_and_to_no_other_agent() {
    let always = json!({ "kind": "between", "from": 0, "until": i64::MAX });
    for (own, rule, key) in [
        (
            json!({ "limits": { "min_confidence": 0.96 } }),
            L::Confidence,
            "`agents.sre.limits.min_confidence`",
        ),
        (
            json!({ "limits": { "remedies": ["scale"] } }),
            L::NotAllowed,
            "`agents.sre.limits.remedies`",
        ),
        (
            json!({ "freezes": [{ "when": always, "why": "sale" }] }),
            L::ChangeFreeze,
            "`freezes`",
        ),
    ] {
        let mut w = world_with_second_agent(Phase::Autonomous);
        let earlier = w.expect_permitted(restart_proposal(service("shop", 1)));
        assert_eq!(w.save(policy_for_sre(own)), Reply::Done);
        let (denied, _) = w.propose(restart_proposal(service("pay", 2)));
        assert_eq!(w.violated_rules(&denied), [rule]);
        assert!(w.entry(&denied).violations[0].reason.contains(key), "{key}");
        w.expect_permitted(cache_proposal(service("pay", 2)));
        w.expect_claim_refused(&earlier, &[rule]);
    }
}

#[test]
fn agent_can_need_approval_at_more_severities() {
    let mut w = world_with_second_agent(Phase::Autonomous);
    w.save(policy_for_sre(
        json!({ "limits": { "approval_severities": [3] } }),
    ));
    w.expect_asked(restart_proposal(service("shop", 1)));
    w.expect_permitted(cache_proposal(service("pay", 2)));
}

#[test]
fn cooldown_and_rate_of_an_agent_count_only_its_own_actions() {
    for (limits, rule) in [
        (json!({ "cooldown_ms": 60 * MINUTE_MS }), L::Cooldown),
        (json!({ "max_actions_per_hour": 1 }), L::RateLimit),
    ] {
        let mut w = world_with_second_agent(Phase::Autonomous);
        w.save(policy_for_sre(json!({ "limits": limits })));
        let target = service("shop", 1);
        run_and_wait(&mut w, restart_proposal(target.clone()), 30);
        w.reload_second_replica_from_snapshot();
        assert_eq!(w.expect_denied(restart_proposal(target.clone())), [rule]);
        run_and_wait(&mut w, cache_proposal(target.clone()), 30);
        assert!(w.state.policy_record.resolved.is_empty());
        w.expect_permitted(restart_proposal(target));
    }
}

#[test]
fn refuses_looser_limit_and_freeze_without_intervals() {
    let zoned = json!({
        "kind": "weekly_in_zone", "timezone": "Europe/Berlin",
        "days": ["friday"], "from_minute": 0, "minutes": 60,
    });
    let mut w = World::new();
    for own in [
        json!({ "limits": { "min_confidence": 0.5 } }),
        json!({ "freezes": [{ "when": zoned, "why": "sale" }] }),
    ] {
        assert_refusal(w.save(policy_for_sre(own)), L::Malformed);
    }
    assert_eq!(w.state.policy_versions().len(), 1);
}

#[test]
fn history_keeps_the_newest_versions_with_author_and_comment() {
    let mut w = World::new();
    let from_file = Policy {
        file: Some("policy.yaml".into()),
        comment: "first".into(),
        ..Policy::default()
    };
    assert_eq!(w.save(from_file), Reply::Done);
    let versions = w.state.policy_versions();
    let shown = versions.iter().map(|one| {
        (
            one.policy.version,
            one.by.as_deref(),
            one.policy.comment.as_str(),
        )
    });
    assert_eq!(
        Vec::from_iter(shown),
        [(0, None, ""), (1, Some("human:kim"), "first")]
    );
    let in_force = w.state.policy();
    assert_eq!(
        (in_force.file.as_deref(), in_force.comment.as_str()),
        (Some("policy.yaml"), "")
    );
    for _ in 0..VERSIONS_MAX {
        assert_eq!(w.save(Policy::default()), Reply::Done);
    }
    w.reload_second_replica_from_snapshot();
    let versions = w.state.policy_versions();
    assert_eq!(
        (versions.len(), versions[0].policy.version),
        (VERSIONS_MAX, 2)
    );
    assert_eq!(w.state.policy().file, None);
}

#[test]
fn level_seven_stores_nothing_that_its_nodes_do_not_know() {
    let mut w = World::at_level(RuleLevel(7));
    let strict = policy_for_sre(json!({ "limits": { "min_confidence": 0.9 } }));
    assert_refusal(w.save(strict), L::Malformed);
    let commented = Policy {
        file: Some("policy.yaml".into()),
        comment: "why".into(),
        ..Policy::default()
    };
    assert_eq!(w.save(commented), Reply::Done);
    w.propose_and_apply(restart_proposal(service("shop", 1)));
    let state = serde_json::to_value(&w.state).unwrap();
    assert!(state.get("policy_record").is_none());
    let act = &state["clusters"][CLUSTER]["recent"]["acts"][0];
    assert!(act.is_object() && act.get("agent").is_none());
}
