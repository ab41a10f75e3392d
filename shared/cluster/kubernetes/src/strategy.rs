//! Computes how many pods a rollout of a Deployment may take down at the same time (Kubernetes
//! documentation, "Deployments", "Strategy").

use super::reader::count;
use picket_core::facts::PODS_MAX;
use serde_json::Value;

/// The API server's default for `maxUnavailable` and `maxSurge`.
const DEFAULT_PERCENT: u32 = 25;

/// Returns the desired number of pods. The upper bound keeps a Deployment with an absurd number
/// from blocking the reading of its cluster.
pub(super) fn replicas(deployment: &Value) -> u32 {
    count(deployment, "/spec/replicas")
        .unwrap_or(1)
        .min(PODS_MAX)
}

/// Returns the number of pods that a rollout may make unavailable before new ones are ready, or
/// `None` if the strategy is unknown.
pub(super) fn max_unavailable(deployment: &Value) -> Option<u32> {
    let replicas = replicas(deployment);
    match deployment.pointer("/spec/strategy/type").map(Value::as_str) {
        Some(Some("Recreate")) => return Some(replicas),
        None | Some(Some("RollingUpdate")) => {}
        Some(_) => return None,
    }
    let of = |field: &str| {
        let declared = deployment
            .pointer("/spec/strategy/rollingUpdate")
            .and_then(|rolling| rolling.get(field))
            .filter(|declared| !declared.is_null());
        declared.map_or(Some(Share::Percent(DEFAULT_PERCENT)), Share::read)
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
    Some(unavailable.min(replicas))
}

/// Returns the minimum number of pods that stay ready during a rollout if all are ready before, or
/// `None` if it is unknown.
pub(super) fn kept_ready(deployment: &Value) -> Option<u32> {
    Some(replicas(deployment) - max_unavailable(deployment)?)
}

/// A number of pods, or a percentage of the desired number.
enum Share {
    Pods(u32),
    Percent(u32),
}

impl Share {
    fn read(declared: &Value) -> Option<Self> {
        match declared {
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

    fn kept(replicas: u32, strategy: &Value) -> Option<u32> {
        kept_ready(&json!({"spec": {"replicas": replicas, "strategy": strategy}}))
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
                kept(replicas, &strategy),
                Some(keeps),
                "{replicas} replicas, {strategy}"
            );
        }
    }

    #[test]
    fn invalid_strategy_is_unknown() {
        for strategy in [
            json!({"type": "Canary"}),
            json!({"type": 1}),
            json!({"rollingUpdate": {"maxUnavailable": "some"}}),
            json!({"rollingUpdate": {"maxUnavailable": -1}}),
        ] {
            assert_eq!(kept(3, &strategy), None, "{strategy}");
        }
    }
}
