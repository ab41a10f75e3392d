//! The form keeps every spelling of a place, and its examples do what they say.

use super::*;
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::phase::Phase;
use picket_core::rules::RuleQuestion;
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_dashboard_api::examples;
use picket_rules::{RuleSet, check_draft};
use serde_json::{Value, json};

const HOUR_MS: i64 = 3_600_000;

fn friday(hour: i64) -> Timestamp {
    Timestamp::parse("2030-12-20T00:00:00Z")
        .unwrap()
        .plus_ms(hour * HOUR_MS)
}

fn check(form: Value) -> (Policy, Vec<Problem>) {
    let form: PolicyForm = serde_json::from_value(form).unwrap();
    let (own, mut problems) = from_form(&form, &AgentPolicy::default());
    let mut policy = Policy::default().with_agent(AgentKind::Sre, own);
    let found = check_draft(&Policy::default(), &mut policy, &[], friday(0));
    problems.extend(found.into_iter().map(to_problem));
    (policy, problems)
}

fn accept(form: Value) -> Policy {
    let (policy, problems) = check(form);
    assert!(problems.is_empty(), "{problems:?}");
    policy
}

#[test]
fn example_rules_forbid_only_tier_one_by_day() {
    let policy = accept(json!({ "rules": examples::RULES }));
    let rules = RuleSet::parse(&policy.rules[&AgentKind::Sre], 0).unwrap();
    for (tier, hour, is_allowed) in [
        (1, 5, true),
        (1, 6, false),
        (1, 17, false),
        (1, 18, true),
        (2, 12, true),
    ] {
        let question = RuleQuestion {
            agent: AgentKind::Sre,
            kind: RemediationKind::SetMemoryLimit,
            service: ServiceId::new("east", "shop", "cart"),
            cause: Cause::MemoryLimitTooLow,
            severity: Severity::Three,
            confidence: 0.9,
            phase: Phase::Assist,
            uncapped_phase: None,
            at: friday(hour),
            cost_pods: 1,
            tier,
            ready: 2,
            desired: 2,
            dependants: 0,
            namespaces_touched: 1,
            foreign_rollout: false,
            labels: Default::default(),
            monthly_saving_usd: None,
            touched_kinds: Default::default(),
            others: Vec::new(),
        };
        assert_eq!(
            rules.evaluate(&question).allowed,
            is_allowed,
            "{tier} {hour}"
        );
    }
}

#[test]
fn example_freezes_last_as_long_as_they_say() {
    for (days, from, lengths) in [
        (vec![], "2030-12-20 18:00", [8, 12]),
        (vec!["friday"], "18:00", [8, 60]),
        (vec!["tuesday", "friday"], "18:00", [8, 12]),
    ] {
        for (until, hours) in examples::freeze_ends(days.len()).into_iter().zip(lengths) {
            for (zone, start) in examples::TIME_ZONES.into_iter().zip([18, 17]) {
                let row = json!({ "days": days, "from": from, "until": until, "time_zone": zone });
                let policy = accept(json!({ "freezes": [row] }));
                let frozen = (0..96).filter(|hour| policy.freezes[0].when.is_active(friday(*hour)));
                assert!(frozen.eq(start..start + hours), "{row}");
            }
        }
    }
}

#[test]
fn example_places_select_what_they_name() {
    let policy = accept(json!({ "caps": [{
        "cluster": examples::CLUSTERS, "namespace": examples::NAMESPACES,
        "workload": examples::WORKLOADS, "at_most": "assist",
    }] }));
    for (cluster, namespace, name, is_selected) in [
        ("prod-1", "shop", "cart", true),
        ("prod-2", "pay-eu", "StatefulSet/db", true),
        ("prod-1", "shop", "db", false),
        ("prod-1", "bank", "cart", false),
        ("test", "shop", "cart", false),
    ] {
        let service = ServiceId::new(cluster, namespace, name);
        assert_eq!(policy.caps[0].selects(&service), is_selected, "{service}");
    }
}

#[test]
fn a_new_place_that_can_match_no_name_is_a_problem_of_its_list() {
    for namespace in [",", "batch/reports", "shop pay", "pay-{eu,us}"] {
        for field in ["caps", "places"] {
            let (_, problems) =
                check(json!({ field: [{ "namespace": namespace, "at_most": "assist" }] }));
            assert_eq!(problems[0].field, field, "{namespace}");
        }
    }
}

#[test]
fn an_unedited_form_changes_nothing() {
    let saved = json!({
        "caps": [{ "namespace": "pay-*", "at_most": "assist" }, { "namespace": "a,b", "at_most": "assist" }],
        "settings": [{ "name": "detection_sensitivity", "namespaces": ["shop"], "value": 2 }],
        "places": [{ "workloads": ["cart", "db-*"], "limits": { "cooldown_ms": HOUR_MS } }],
    });
    let saved: AgentPolicy = serde_json::from_value(saved).unwrap();
    let sent = serde_json::to_string(&to_form(saved.clone())).unwrap();
    let form: PolicyForm = serde_json::from_str(&sent).unwrap();
    assert_eq!(from_form(&form, &saved).0, saved);
}
