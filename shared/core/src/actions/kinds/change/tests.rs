//! The rules that read the effects of a change.

use super::*;
use crate::action::{Action, Remediation};
use crate::change::{ChangedObject, FieldPath, FieldValue, PathStep};
use crate::facts::{ClusterFacts, ServiceFacts};
use crate::freeze::{Freeze, FreezeTime};
use crate::guard::{Guard, check_guard};
use crate::ids::AgentKind;
use crate::kept_data::{KeptData, damage, erasure};
use crate::limits::{
    LimitRule, LimitRules, RolloutCost, Wording, check_target, cost_pods, is_further_step,
};
use crate::oscillation::reversal_reason;
use crate::owner::ManagingTool;
use crate::policy::{AgentLimits, PhaseCap};
use crate::steps::{Edit, Source};
use crate::time::Timestamp;
use crate::workload::UpdateHold;
use serde_json::json;

pub(crate) const APP: &str = "spec.template.spec.containers.name=app";

pub(crate) fn web() -> ServiceId {
    ServiceId::new("east", "shop", "web")
}

/// In the path, `name=app` is an item of a list. Null is an absent field.
pub(crate) fn edit(path: &str, from: Value, to: Value) -> Edit {
    let steps = path.split('.').map(|part| match part.split_once('=') {
        Some((key, value)) => PathStep::Item {
            key: key.into(),
            value: value.into(),
        },
        None => PathStep::Key(part.into()),
    });
    let [from, to] = [from, to].map(|value| match value {
        Value::Null => FieldValue::Absent,
        value => FieldValue::Json(value.to_string()),
    });
    Edit {
        path: FieldPath(steps.collect()),
        from,
        to: match to {
            FieldValue::Absent => Source::Absent,
            value => Source::Earlier {
                value,
                sealed: Vec::new(),
            },
        },
    }
}

pub(crate) fn step(kind: &str, name: &str, edits: Vec<Edit>) -> ObjectStep {
    ObjectStep {
        object: ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: name.into(),
            uid: "1".into(),
        },
        operation: Operation::Patch,
        edits,
        good_until: Timestamp(0),
    }
}

fn change_of(kind: &str, name: &str, edits: Vec<Edit>) -> Action {
    let steps = vec![step(kind, name, edits)];
    Action {
        service: web(),
        remediation: Remediation::Change { steps },
    }
}

fn change(edits: &[Edit]) -> Action {
    change_of("Deployment", "web", edits.to_vec())
}

fn in_app(path: &str) -> Edit {
    edit(&format!("{APP}.{path}"), json!("2"), json!("1"))
}

fn replicas(from: u32, to: u32) -> Edit {
    edit("spec.replicas", json!(from), json!(to))
}

fn max_unavailable(from: &str, to: &str) -> Edit {
    edit(
        "spec.strategy.rollingUpdate.maxUnavailable",
        json!(from),
        json!(to),
    )
}

fn eight_pods() -> ServiceFacts {
    ServiceFacts {
        ready: 8,
        total: 8,
        desired: 8,
        kept_ready: Some(6),
        guard: Guard::Free,
        ..ServiceFacts::default()
    }
}

#[test]
fn pods_are_counted_with_the_restored_strategy_and_replicas() {
    let recreate = edit(
        "spec.strategy.type",
        json!("RollingUpdate"),
        json!("Recreate"),
    );
    let resume = edit("spec.paused", json!(true), Value::Null);
    for (action, cost, stops_all) in [
        (change(&[in_app("image")]), 2, false),
        (
            change(&[in_app("image"), max_unavailable("25%", "20%")]),
            1,
            false,
        ),
        (
            change(&[in_app("image"), max_unavailable("25%", "some")]),
            8,
            true,
        ),
        (change(&[in_app("image"), recreate.clone()]), 8, true),
        (change(&[recreate]), 0, false),
        (change(&[resume]), 2, false),
        (change(&[replicas(8, 5)]), 3, false),
        (change(&[replicas(8, 5), in_app("image")]), 5, false),
        (change(&[replicas(8, 0)]), 8, true),
        (
            change_of("Deployment", "other", vec![in_app("image")]),
            0,
            false,
        ),
    ] {
        let known = eight_pods();
        let counted = cost_pods(RolloutCost::Strategy, &action, &known);
        let needs_person = !check_guard(&action, &known).is_empty();
        assert_eq!((counted, needs_person), (cost, stops_all), "{action:?}");
    }
}

#[test]
fn a_whole_spec_replaces_pods_only_in_a_workload() {
    let whole = |kind| step(kind, "web", vec![edit("spec", Value::Null, json!({}))]);
    assert!(whole("Deployment").replaces_pods());
    assert!(!whole("Service").replaces_pods());
}

#[test]
fn target_limits_read_the_effects() {
    let stuck = ServiceFacts {
        foreign_rollout: true,
        dependants: vec![web()],
        ..eight_pods()
    };
    let called = ServiceFacts {
        foreign_rollout: false,
        ..stuck.clone()
    };
    for (edit, known, expected) in [
        (in_app("image"), &stuck, None),
        (replicas(8, 7), &stuck, Some(LimitRule::ForeignRollout)),
        (replicas(8, 33), &called, Some(LimitRule::ReplicaCeiling)),
        (replicas(0, 33), &ServiceFacts::default(), None),
        (replicas(8, 0), &called, Some(LimitRule::ReplicaFloor)),
    ] {
        let facts = ClusterFacts {
            services: [(web(), known.clone())].into(),
            ..ClusterFacts::default()
        };
        let (action, rules) = (change(&[edit]), LimitRules::default());
        let broken = check_target(
            &rules,
            &facts,
            &action,
            RolloutCost::Strategy,
            Wording::Current,
        );
        let broken: Vec<_> = broken.iter().map(|violation| violation.rule).collect();
        assert_eq!(broken, expected.as_slice(), "{action:?}");
    }
}

#[test]
fn data_is_at_risk_if_pods_end_or_an_image_changes() {
    let known = ServiceFacts {
        data: KeptData {
            is_volatile_store: true,
            may_migrate: true,
            ..KeptData::default()
        },
        ..eight_pods()
    };
    for (edit, erases, damages) in [
        (in_app("image"), true, true),
        (in_app("workingDir"), true, false),
        (replicas(8, 7), true, false),
        (replicas(8, 9), false, false),
    ] {
        let action = change(&[edit]);
        let found = (erasure(&action, &known), damage(&action, &known));
        assert_eq!(
            (found.0.is_some(), found.1.is_some()),
            (erases, damages),
            "{action:?}"
        );
    }
}

#[test]
fn a_service_exposes_more_unless_only_the_way_to_its_pods_changes() {
    for (edit, widens) in [
        (
            edit("spec.ports.name=http.targetPort", json!(1), json!(2)),
            false,
        ),
        (edit("spec.selector.tier", Value::Null, json!("a")), false),
        (edit("spec.selector.tier", json!("a"), Value::Null), true),
        (edit("spec.ports.name=http.port", json!(1), json!(2)), true),
    ] {
        let action = change_of("Service", "web", vec![edit]);
        assert_eq!(action.effects().widens_exposure, widens, "{action:?}");
    }
}

#[test]
fn policies_treat_a_change_as_every_kind_whose_fields_it_touches() {
    use RemediationKind as R;
    let data = edit("data.url", json!("b"), json!("a"));
    for (action, touched) in [
        (change(&[max_unavailable("100%", "25%")]), vec![]),
        (change(&[replicas(0, 2)]), vec![R::Scale]),
        (change(&[in_app("image")]), vec![R::Rollback]),
        (
            change(&[in_app("resources.limits.memory")]),
            vec![R::Rollback, R::SetMemoryLimit, R::SetResources],
        ),
        (
            change_of("ConfigMap", "web", vec![data]),
            vec![R::RevertChange],
        ),
    ] {
        let all: BTreeSet<_> = touched.into_iter().chain([R::Change]).collect();
        assert_eq!(action.ruled_as(), all);
        for missing in all.iter().copied().map(Some).chain([None]) {
            let listed = || all.iter().copied().filter(|kind| Some(*kind) != missing);
            let limits = AgentLimits {
                remedies: Some(listed().collect()),
                ..AgentLimits::default()
            };
            assert_eq!(limits.allows_action(&action), missing.is_none());
            let always = FreezeTime::Between {
                from: Timestamp(0),
                until: Timestamp(2),
            };
            let freeze = json!({"why": "", "when": always, "except": listed().collect::<Vec<_>>()});
            let freeze: Freeze = serde_json::from_value(freeze).unwrap();
            assert_eq!(
                freeze.covers(AgentKind::Sre, &action, Timestamp(1)),
                missing.is_some()
            );
            let cap = json!({"kind": missing.unwrap_or(R::Harden), "at_most": "observe"});
            let cap: PhaseCap = serde_json::from_value(cap).unwrap();
            assert_eq!(cap.covers(AgentKind::Sre, &action), missing.is_some());
        }
    }
}

#[test]
fn writing_restored_fields_again_is_a_reversal() {
    let earlier = change(&[in_app("image"), replicas(2, 4)]).remediation;
    let scale = |replicas| Remediation::Scale { replicas, from: 4 };
    for (later, reverses, goes_further) in [
        (Remediation::Rollback { to_revision: 2 }, true, false),
        (scale(2), true, false),
        (scale(6), false, false),
        (Remediation::RolloutRestart, false, false),
        (change(&[in_app("image")]).remediation, true, false),
        (change(&[in_app("workingDir")]).remediation, false, true),
    ] {
        let reason = reversal_reason(&later, &earlier, Wording::Current);
        let found = (reason.is_some(), is_further_step(&later, &earlier));
        assert_eq!(found, (reverses, goes_further), "{later:?}");
    }
}

#[test]
fn a_pause_blocks_a_change_that_does_not_resume_the_rollout() {
    let resume = edit("spec.paused", json!(true), Value::Null);
    assert!(UpdateHold::Paused.blocks(&change(&[in_app("image")])));
    let resuming = change(&[in_app("image"), resume]);
    assert!(!UpdateHold::Paused.blocks(&resuming));
    assert!(UpdateHold::OnDelete.blocks(&resuming));
}

#[test]
fn managing_tools_oppose_a_change() {
    let action = change(&[in_app("image")]);
    let helm = ManagingTool::Helm {
        release: "shop".into(),
        namespace: Some("apps".into()),
    };
    let warning = helm.revert_warning(&action, None).unwrap();
    assert!(
        warning.contains("`helm rollback shop --namespace apps`"),
        "{warning}"
    );
    let operator = ManagingTool::Operator {
        kind: "Redis".into(),
        name: "cache".into(),
        api_version: None,
    };
    assert!(operator.overwrites(&action).is_some());
    assert_eq!(operator.overwrites(&change(&[])), None);
}
