//! Follows the errors in logs and crashes to the incident that they lead to.

use super::*;
use crate::samples::{anomaly, shop};
use crate::{AgentProfile, AgentSettings};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::anomaly::Symptom;
use picket_core::facts::ServiceFacts;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::log_patterns::{LogPattern, NewLogPatterns};
use picket_core::manifest::PriorityClass;
use picket_core::pods::WorkloadPods;
use picket_core::topics::{self, PublishedLogs};
use std::sync::Arc;

/// What happens to `data/redis` at second 10.
#[derive(Copy, Clone, Debug, PartialEq)]
enum Redis {
    Runs,
    GoesDown,
    IsAppliedAgainAndStaysDown,
    LosesItsService,
}

/// `shop/cart` fails and logs the error. `data/worker` has no telemetry, and has crashed with it once.
async fn roots(error: &str, fate: Redis) -> Vec<String> {
    let (cluster, bus) = (ClusterName::from("east"), InMemoryBus::default());
    let settings = AgentSettings::for_tests(&cluster);
    let profile = AgentProfile::new(AgentKind::Sre, PriorityClass::Repair);
    let mut view = ClusterView::new(&cluster, &[profile], &settings);
    let [redis, worker] = ["redis", "worker"].map(|name| ServiceId::new("east", "data", name));
    let began = Timestamp(10_000);

    let pattern = LogPattern {
        text: error.into(),
        is_error: true,
        count: 9,
        first_at: began,
        last_at: began.plus_ms(20_000),
    };
    let logs = PublishedLogs {
        service: shop("cart"),
        logs: NewLogPatterns {
            read_at: pattern.last_at,
            patterns: vec![pattern],
            is_partial: false,
        },
    };
    let topic = topics::LOGS.of_service(&logs.service);
    topic.put(&bus, &logs).await.unwrap();
    view.facts_cache.refresh_logs(&bus, &cluster).await.unwrap();

    let readings = &mut view.facts_cache.readings;
    let store = readings.entry(redis.clone()).or_default();
    if fate != Redis::LosesItsService {
        store.wiring.get_or_insert_default().hosts = ["redis".to_owned()].into();
    }
    let crashed = readings.entry(worker).or_default();
    crashed.api.get_or_insert_default().output = vec![error.into()];
    let mut pods = WorkloadPods::default();
    pods.current.crashed_at = Some(began);
    crashed.pods = Some(pods);

    for second in (0..=40).step_by(5) {
        let ready = match fate {
            Redis::IsAppliedAgainAndStaysDown if second == 10 => None,
            Redis::IsAppliedAgainAndStaysDown | Redis::GoesDown if second >= 10 => Some(0),
            _ => Some(1),
        };
        let facts = ready.map(|ready| ServiceFacts {
            ready,
            ..ServiceFacts::default()
        });
        view.facts_cache.facts = Some(Arc::new(ClusterFacts {
            services: facts
                .map(|facts| (redis.clone(), facts))
                .into_iter()
                .collect(),
            ..ClusterFacts::default()
        }));
        let errors = (second >= 15).then(|| Anomaly {
            onset: began,
            ..anomaly(Symptom::ErrorRateHigh, second)
        });
        view.correlate(
            errors.into_iter().collect(),
            &settings,
            Timestamp(second * 1000),
        );
    }
    let open = view.correlators[0].1.open_incidents();
    open.map(|incident| incident.service.to_string()).collect()
}

#[tokio::test]
async fn errors_lead_to_the_dns_or_to_the_workload_that_they_name() {
    let lookup = "dial tcp: lookup redis.data on <ip>:53: no such host";
    let refused = "Error 111 connecting to redis.data.svc:6379. Connection refused.";
    for (error, fate, root) in [
        (lookup, Redis::Runs, "east/_/Cluster/east"),
        (lookup, Redis::LosesItsService, "east/shop/cart"),
        (lookup, Redis::GoesDown, "east/data/redis"),
        (refused, Redis::Runs, "east/shop/cart"),
        (refused, Redis::GoesDown, "east/data/redis"),
        (
            refused,
            Redis::IsAppliedAgainAndStaysDown,
            "east/data/redis",
        ),
    ] {
        assert_eq!(roots(error, fate).await, [root], "{error} {fate:?}");
    }
}
