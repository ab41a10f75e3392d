//! Reads the update strategy of a workload: which pods a rollout replaces, and how many at a time.

use super::reader::{count_at, text_at};
use super::workload;
use crate::client::objects::Kind;
use picket_core::facts::PODS_MAX;
use picket_core::workload::UpdateHold;
use serde_json::Value;

/// The API server's default for `maxUnavailable` and `maxSurge`.
const DEFAULT_SURGE_AND_UNAVAILABLE_PERCENT: u32 = 25;

/// Returns the desired number of pods, capped at `PODS_MAX` so that one huge replica count cannot
/// block the observer's report on the whole cluster.
pub(crate) fn desired_replicas(workload: &Value) -> u32 {
    let desired = match workload::kind(workload) {
        Kind::DaemonSet => count_at(workload, "/status/desiredNumberScheduled").unwrap_or(0),
        _ => count_at(workload, "/spec/replicas").unwrap_or(1),
    };
    desired.min(PODS_MAX)
}

fn update_type(workload: &Value) -> Option<&str> {
    text_at(workload, "/spec/updateStrategy/type")
}

/// Returns true if a StatefulSet deletes all its pods, ready or not, before it starts a new one.
pub(crate) fn recreates_pods(workload: &Value) -> bool {
    update_type(workload) == Some("Recreate")
}

pub(crate) fn paused_rollout_reason(workload: &Value) -> Option<UpdateHold> {
    if workload["spec"]["paused"] == true {
        return Some(UpdateHold::Paused);
    }
    if update_type(workload) == Some("OnDelete") {
        return Some(UpdateHold::OnDelete);
    }
    count_at(workload, "/spec/updateStrategy/rollingUpdate/partition")
        .map(|pods| pods.min(desired_replicas(workload)))
        .filter(|pods| *pods > 0)
        .map(UpdateHold::Partition)
}

/// Returns the number of pods that a rollout may make unavailable before new ones are ready, or
/// `None` if the strategy is unknown.
pub(crate) fn max_unavailable(workload: &Value) -> Option<u32> {
    let (replicas, spec) = (desired_replicas(workload), &workload["spec"]);
    let rolling = &spec["updateStrategy"]["rollingUpdate"];
    let pods = match workload::kind(workload) {
        Kind::StatefulSet | Kind::DaemonSet if recreates_pods(workload) => replicas,
        Kind::StatefulSet | Kind::DaemonSet
            if !matches!(
                update_type(workload),
                None | Some("RollingUpdate" | "OnDelete")
            ) =>
        {
            return None;
        }
        // A StatefulSet's `maxUnavailable` depends on a feature gate. Round up, so that the result
        // is never too low.
        Kind::StatefulSet => {
            PodsOrPercent::parse_or_default(&rolling["maxUnavailable"], PodsOrPercent::Pods(1))?
                .rounded_up(replicas)
                .max(1)
        }
        Kind::DaemonSet => {
            PodsOrPercent::parse_or_default(&rolling["maxUnavailable"], PodsOrPercent::Pods(1))?
                .rounded_up(replicas)
        }
        // A restart evicts pods and starts no additional ones.
        Kind::Rollout => {
            let strategy = spec["strategy"]
                .get("canary")
                .or_else(|| spec["strategy"].get("blueGreen"))?;
            PodsOrPercent::parse_or_default(
                &strategy["maxUnavailable"],
                PodsOrPercent::Percent(DEFAULT_SURGE_AND_UNAVAILABLE_PERCENT),
            )?
            .rounded_down(replicas)
            .max(1)
        }
        _ => deployment_max_unavailable(workload, replicas)?,
    };
    Some(pods.min(replicas))
}

fn deployment_max_unavailable(workload: &Value, replicas: u32) -> Option<u32> {
    match workload.pointer("/spec/strategy/type").map(Value::as_str) {
        Some(Some("Recreate")) => return Some(replicas),
        None | Some(Some("RollingUpdate")) => {}
        Some(_) => return None,
    }
    let of = |field: &str| {
        PodsOrPercent::parse_or_default(
            &workload["spec"]["strategy"]["rollingUpdate"][field],
            PodsOrPercent::Percent(DEFAULT_SURGE_AND_UNAVAILABLE_PERCENT),
        )
    };
    let (unavailable, surge) = (
        of("maxUnavailable")?.rounded_down(replicas),
        of("maxSurge")?.rounded_up(replicas),
    );
    // A rollout that may neither add nor remove a pod could never start, so the controller removes
    // one.
    let unavailable = if unavailable == 0 && surge == 0 {
        1
    } else {
        unavailable
    };
    Some(unavailable)
}

/// Returns the minimum number of pods that stay ready during a rollout if all are ready before. A
/// strategy that Picket does not know may stop them all.
pub(crate) fn min_ready_during_rollout(workload: &Value) -> u32 {
    max_unavailable(workload).map_or(0, |pods| desired_replicas(workload) - pods)
}

/// A number of pods, or a percentage of the desired number.
enum PodsOrPercent {
    Pods(u32),
    Percent(u32),
}

impl PodsOrPercent {
    fn parse_or_default(declared: &Value, default: Self) -> Option<Self> {
        match declared {
            Value::Null => Some(default),
            Value::Number(pods) => pods
                .as_u64()
                .and_then(|pods| u32::try_from(pods).ok())
                .map(Self::Pods),
            Value::String(text) => text.strip_suffix('%')?.parse().ok().map(Self::Percent),
            _ => None,
        }
    }

    fn rounded_down(&self, replicas: u32) -> u32 {
        match self {
            Self::Pods(pods) => *pods,
            Self::Percent(percent) => saturate_u32(u64::from(replicas) * u64::from(*percent) / 100),
        }
    }

    fn rounded_up(&self, replicas: u32) -> u32 {
        match self {
            Self::Pods(pods) => *pods,
            Self::Percent(percent) => {
                saturate_u32((u64::from(replicas) * u64::from(*percent)).div_ceil(100))
            }
        }
    }
}

fn saturate_u32(pods: u64) -> u32 {
    u32::try_from(pods).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn min_ready_for(replicas: u32, strategy: &Value) -> u32 {
        min_ready_during_rollout(&json!({"spec": {"replicas": replicas, "strategy": strategy}}))
    }

    #[test]
    fn matches_deployment_controller() {
        let rolling = |unavailable: Value, surge: Value| json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": unavailable, "maxSurge": surge}});
        for (replicas, strategy, keeps) in [
            (1, Value::Null, 1),
            (4, Value::Null, 3),
            (7, Value::Null, 6),
            (1, json!({"type": "Recreate"}), 0),
            (5, json!({"type": "Recreate"}), 0),
            (1, rolling(json!(1), json!(0)), 0),
            (1, rolling(json!(0), json!(1)), 1),
            (1, rolling(json!("25%"), json!("25%")), 1),
            (1, rolling(json!("99%"), json!(0)), 0),
            (2, rolling(json!("50%"), json!(0)), 1),
            (3, rolling(json!("100%"), json!("25%")), 0),
            (3, rolling(json!(9), json!(0)), 0),
            (0, rolling(json!(1), json!(1)), 0),
        ] {
            assert_eq!(
                min_ready_for(replicas, &strategy),
                keeps,
                "{replicas} replicas, {strategy}"
            );
        }
    }

    #[test]
    fn follows_the_rules_of_each_kind() {
        for (kind, unavailable, keeps) in [
            ("StatefulSet", Value::Null, 9),
            ("StatefulSet", json!(0), 9),
            ("StatefulSet", json!(3), 7),
            ("DaemonSet", Value::Null, 19),
            ("DaemonSet", json!("11%"), 17),
            ("DaemonSet", json!(0), 20),
            ("Rollout", Value::Null, 8),
            ("Rollout", json!(0), 9),
        ] {
            let limits = json!({"maxUnavailable": unavailable});
            let workload = json!({
                "kind": kind,
                "spec": {
                    "replicas": 10,
                    "updateStrategy": {"rollingUpdate": limits},
                    "strategy": {"canary": limits},
                },
                "status": {"desiredNumberScheduled": 20},
            });
            assert_eq!(
                min_ready_during_rollout(&workload),
                keeps,
                "{kind} {limits}"
            );
        }
    }

    #[test]
    fn stateful_set_keeps_no_pod_if_its_strategy_is_recreate_or_unknown() {
        for (kind, strategy, keeps) in [
            ("StatefulSet", "RollingUpdate", 2),
            ("StatefulSet", "Recreate", 0),
            ("StatefulSet", "InPlace", 0),
            ("DaemonSet", "InPlace", 0),
        ] {
            let workload = json!({
                "kind": kind,
                "spec": {"replicas": 3, "updateStrategy": {"type": strategy}},
                "status": {"desiredNumberScheduled": 3},
            });
            let kept = min_ready_during_rollout(&workload);
            assert_eq!(kept, keeps, "{kind} {strategy}");
        }
    }

    #[test]
    fn invalid_strategy_may_stop_all_pods() {
        for strategy in [
            json!({"type": "Canary"}),
            json!({"type": 1}),
            json!({"rollingUpdate": {"maxUnavailable": "some"}}),
            json!({"rollingUpdate": {"maxUnavailable": -1}}),
        ] {
            assert_eq!(min_ready_for(3, &strategy), 0, "{strategy}");
        }
    }
}
