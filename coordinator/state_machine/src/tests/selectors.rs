//! Patterns and lists in the policy, limits for places, and clients that know neither.

use super::agent_limits::run_and_wait;
use super::*;
use picket_core::requested::ActionRequest;
use serde_json::Value;

pub(super) fn policy_with(key: &str, value: Value) -> Policy {
    let mut policy = serde_json::to_value(Policy::default()).unwrap();
    policy[key] = value;
    serde_json::from_value(policy).unwrap()
}

pub(super) fn freeze_in(mut place: Value) -> Value {
    place["when"] = json!({ "kind": "between", "from": 0, "until": 86_400_000 });
    place["why"] = json!("sale");
    place
}

/// Proposes a restart in `shop` and one in `pay`.
pub(super) fn decisions(w: &mut World) -> [S; 2] {
    [("shop", 1), ("pay", 2)].map(|(namespace, n)| {
        let (id, _) = w.propose(restart_proposal(service(namespace, n)));
        w.entry_state(&id)
    })
}

#[test]
fn earlier_policies_decide_as_before_apart_from_patterns() {
    for level in [RuleLevel::MITIGATIONS, RuleLevel::SELECTORS] {
        for (place, applies) in [
            (json!({ "namespace": "shop" }), true),
            (json!({ "cluster": "east", "namespace": "shop" }), true),
            (json!({ "cluster": "west", "namespace": "shop" }), false),
            (json!({ "namespace": "sho" }), false),
            (json!({ "namespace": "shop,pay" }), false),
            (
                json!({ "cluster": "*", "namespace": "sh*" }),
                level == RuleLevel::SELECTORS,
            ),
        ] {
            let mut cap = place.clone();
            cap["at_most"] = json!("observe");
            for (key, entry, barred) in [
                ("caps", cap, S::Shadowed),
                ("freezes", freeze_in(place), S::Denied),
            ] {
                let mut w = World::at_level(level);
                assert_eq!(w.save(policy_with(key, json!([entry]))), Reply::Done);
                let view = w.state.policy_view(&w.state.access_of(&human()));
                let one = restart_proposal(service("shop", 1));
                let obstacle = view.obstacle_to_approval(one.agent, &one.action, w.now);
                if level == RuleLevel::SELECTORS {
                    assert_eq!(obstacle.is_some(), applies, "{entry}");
                }
                let shop = if applies { barred } else { S::Permitted };
                assert_eq!(decisions(&mut w), [shop, S::Permitted], "{level:?} {entry}");
            }
        }
    }
}

#[test]
fn earlier_policies_keep_their_json() {
    for (key, text) in [
        (
            "caps",
            r#"[{"agent":null,"kind":null,"cluster":null,"namespace":"sh*","at_most":"assist"}]"#,
        ),
        (
            "freezes",
            r#"[{"cluster":"a","namespace":null,"when":{"kind":"between","from":0,"until":1},"except":[],"why":"x"}]"#,
        ),
        (
            "agents",
            r#"{"sre":{"settings":[{"name":"a","namespace":"b","value":0.5}]}}"#,
        ),
    ] {
        let policy = policy_with(key, serde_json::from_str(text).unwrap());
        let stored = serde_json::to_string(&policy).unwrap();
        assert!(stored.contains(text) && !policy.has_selectors(), "{stored}");
    }
}

#[test]
fn selectors_need_all_nodes_and_a_client_that_knows_them() {
    let setting = json!({ "name": "any", "workloads": "s1", "value": 1 });
    for (key, value) in [
        ("caps", json!([{ "clusters": "east", "at_most": "assist" }])),
        (
            "freezes",
            json!([freeze_in(json!({ "namespaces": "pay" }))]),
        ),
        ("agents", json!({ "sre": { "settings": [setting] } })),
        ("agents", json!({ "sre": { "places": [{ "limits": {} }] } })),
    ] {
        let narrow = policy_with(key, value);
        let mut w = World::at_level(RuleLevel::MITIGATIONS);
        assert_refusal(w.save(narrow.clone()), L::NotAllowed);

        let save_plainly = |w: &mut World| {
            assert_eq!(w.save(narrow.clone()), Reply::Done);
            let mut policy = Box::<Policy>::default();
            policy.version = w.state.policy().version + 1;
            w.send(&human(), Command::SetPolicy { policy })
        };
        assert_eq!(save_plainly(&mut World::new()), Reply::Done);
        let mut w = World::at_level(RuleLevel::SUGGESTIONS);
        assert_refusal(save_plainly(&mut w), L::NotAllowed);
        assert_eq!(w.save(Policy::default()), Reply::Done);
    }
}

#[test]
fn limits_of_a_place_apply_and_count_only_there() {
    let world = |limits: Value| {
        let mut w = World::new();
        let own = json!({ "sre": { "places": [{ "namespaces": "sh*", "limits": limits }] } });
        let reply = w.save(policy_with("agents", own));
        (w, reply)
    };
    for limits in [
        json!({ "cooldown_ms": 3_600_000 }),
        json!({ "max_actions_per_hour": 1 }),
    ] {
        let (mut w, _) = world(limits);
        run_and_wait(&mut w, restart_proposal(service("pay", 2)), 10);
        run_and_wait(&mut w, restart_proposal(service("shop", 1)), 10);
        assert_eq!(decisions(&mut w), [S::Denied, S::Permitted]);
    }
    let (mut w, _) = world(json!({ "approval_severities": [3] }));
    assert_eq!(decisions(&mut w), [S::AwaitingApproval, S::Permitted]);
    let (_, looser) = world(json!({ "min_confidence": 0.5 }));
    assert_refusal(looser, L::Malformed);
}

#[test]
fn approval_that_a_limit_would_void_is_refused_and_the_entry_waits_on() {
    for (limits, other, expected) in [
        (json!({}), 2, None),
        (json!({}), 1, Some(L::Cooldown)),
        (json!({ "min_confidence": 0.99 }), 2, Some(L::Confidence)),
        (json!({ "max_actions_per_hour": 1 }), 2, Some(L::RateLimit)),
    ] {
        let mut w = World::new();
        w.save(policy_with("allow_requests", json!(true)));
        w.set_phase(AgentKind::Sre, Phase::Assist);
        let (id, _) = w.propose(restart_proposal(service("shop", 1)));
        let request = ActionRequest {
            action: restart_proposal(service("shop", other)).action,
            incident: None,
            why: String::new(),
        };
        let Reply::Decided { entry, .. } = w.send(&human(), request.into_command(0)) else {
            panic!("the request was refused");
        };
        w.carry_out(&entry);
        w.grade(&entry, recovered_outcome());
        let own = json!({ "sre": { "places": [{ "namespaces": "shop", "limits": limits }] } });
        assert_eq!(w.save(policy_with("agents", own)), Reply::Done);
        // The evidence and the facts are then both old, which denies nothing.
        w.advance_ms(180_000);
        let reply = w.approve(&id);
        if let Some(rule) = expected {
            assert_refusal(reply, rule);
            w.assert_state(&id, S::AwaitingApproval);
            continue;
        }
        w.refresh(&id);
        w.assert_state(&id, S::Queued);
    }
}
