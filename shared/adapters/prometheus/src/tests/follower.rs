//! Tests the queries and the output of the poller.

use super::{
    EMPTY_RESPONSE, ScriptedTransport, TEN_SERIES, matrix_response, parameter_value,
    published_points, reply,
};
use crate::follower::PrometheusPoller;
use crate::server::{Prometheus, Reply, Transport};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::{PortError, PortResult};
use picket_core::signal::MetricValue;
use picket_core::time::Timestamp;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// Five seconds after a full minute.
const NOW: Timestamp = Timestamp(1_797_988_380_000 + 5_000);
const INTERVAL_MS: i64 = 30_000;

/// Simulates a server with one Deployment that is scraped every 30 s. Each value is the index of
/// its interval.
fn reply_with_one_deployment(path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
    let query = parameter_value(parameters, "query");
    if !query.contains("kube_deployment_spec_replicas") {
        return Ok(reply(200, EMPTY_RESPONSE));
    }
    if path == "/api/v1/query" {
        return Ok(reply(200, TEN_SERIES));
    }
    let time_ms =
        |name: &str| (parameter_value(parameters, name).parse::<f64>().unwrap() * 1_000.0) as i64;
    assert_eq!(
        (time_ms("step"), time_ms("start") % INTERVAL_MS),
        (INTERVAL_MS, 0)
    );
    let times = (time_ms("start")..=time_ms("end")).step_by(INTERVAL_MS as usize);
    let values: Vec<_> = times
        .map(|at| format!(r#"[{},"{}"]"#, at / 1_000, at / INTERVAL_MS % 1_000))
        .collect();
    let labels = r#""deployment":"cart","namespace":"shop""#;
    Ok(reply(200, &matrix_response(labels, &values.join(","))))
}

fn new_poller<T: Transport>(
    server: Prometheus<T>,
    bus: &InMemoryBus,
) -> PrometheusPoller<T, InMemoryBus> {
    PrometheusPoller::new(server, bus.clone(), "east".into(), "")
}

fn poller_of_one_deployment(
    bus: &InMemoryBus,
) -> PrometheusPoller<impl Transport + use<>, InMemoryBus> {
    new_poller(ScriptedTransport::server(reply_with_one_deployment), bus)
}

/// Steps until the poller has caught up, and returns its next pause.
async fn catch_up<T: Transport>(
    follower: &mut PrometheusPoller<T, InMemoryBus>,
    now: Timestamp,
) -> Duration {
    loop {
        let pause = follower.step(now).await.unwrap();
        if pause > Duration::from_secs(1) {
            return pause;
        }
    }
}

/// Returns the times of all points on the bus in order of publication.
async fn published_times(bus: &InMemoryBus) -> Vec<i64> {
    let points = published_points(bus).await;
    points.iter().map(|point| point.at.0).collect()
}

#[tokio::test]
async fn publishes_history_then_new_intervals() {
    let bus = InMemoryBus::default();
    let mut follower = poller_of_one_deployment(&bus);
    let pause = catch_up(&mut follower, NOW).await;
    assert_eq!(pause, Duration::from_secs(30));
    let newest = NOW.0 - 5_000;
    let past: Vec<_> = (0..60)
        .rev()
        .map(|ago| newest - ago * INTERVAL_MS)
        .collect();
    assert_eq!(published_times(&bus).await, past);
    catch_up(&mut follower, NOW.plus_ms(INTERVAL_MS)).await;
    assert_eq!(
        published_times(&bus).await.last(),
        Some(&(newest + INTERVAL_MS))
    );
    assert_eq!(published_times(&bus).await.len(), 61);
}

#[tokio::test]
async fn a_restart_publishes_nothing_twice() {
    let bus = InMemoryBus::default();
    for now in [NOW, NOW.plus_ms(2 * INTERVAL_MS)] {
        catch_up(&mut poller_of_one_deployment(&bus), now).await;
    }
    let times = published_times(&bus).await;
    assert_eq!(times.len(), 62);
    assert!(times.is_sorted_by(|a, b| a < b));
}

#[tokio::test]
async fn catches_up_after_outage() {
    let bus = InMemoryBus::default();
    let is_away = AtomicBool::new(false);
    let server = ScriptedTransport::server(|path: &str, parameters: &[(&str, String)]| {
        if is_away.load(Ordering::Relaxed) {
            return Err(PortError::Unavailable {
                what: "Prometheus".into(),
                why: "no connection".into(),
            });
        }
        reply_with_one_deployment(path, parameters)
    });
    let mut follower = new_poller(server, &bus);
    catch_up(&mut follower, NOW).await;
    is_away.store(true, Ordering::Relaxed);
    assert!(matches!(
        follower.step(NOW.plus_ms(INTERVAL_MS)).await,
        Err(PortError::Unavailable { .. })
    ));
    assert_eq!(follower.blind_spots(NOW)[0].kind, "prometheus_down");
    is_away.store(false, Ordering::Relaxed);
    catch_up(&mut follower, NOW.plus_ms(3 * INTERVAL_MS)).await;
    assert_eq!(published_times(&bus).await.len(), 63);
}

#[tokio::test]
async fn names_the_usual_series_that_the_server_lacks() {
    let mut follower = poller_of_one_deployment(&InMemoryBus::default());
    catch_up(&mut follower, NOW).await;
    let spot = &follower.blind_spots(NOW)[0];
    assert_eq!(spot.kind, "prometheus_missing_series");
    assert!(spot.fix.contains("container_memory_working_set_bytes"));
}

#[tokio::test]
async fn failing_query_does_not_block_others() {
    let bus = InMemoryBus::default();
    let server = ScriptedTransport::server(|path: &str, parameters: &[(&str, String)]| {
        let query = parameter_value(parameters, "query");
        if !query.contains("kube_deployment_status_replicas_available") {
            return reply_with_one_deployment(path, parameters);
        }
        if path == "/api/v1/query" {
            return Ok(reply(200, TEN_SERIES));
        }
        let error = r#"{"status":"error","errorType":"execution","error":"many-to-many matching not allowed"}"#;
        Ok(reply(422, error))
    });
    catch_up(&mut new_poller(server, &bus), NOW).await;
    assert_eq!(published_times(&bus).await.len(), 60);
}

#[tokio::test]
async fn a_server_without_known_series_is_an_error() {
    let server =
        ScriptedTransport::server(|_: &str, _: &[(&str, String)]| Ok(reply(200, EMPTY_RESPONSE)));
    let error = new_poller(server, &InMemoryBus::default()).step(NOW).await;
    assert!(matches!(error, Err(PortError::NotFound { .. })));
}

#[tokio::test]
async fn multi_cluster_server_requires_label_matchers() {
    let two = r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{"cluster":"east"},"value":[1,"3"]},{"metric":{"cluster":"west"},"value":[1,"3"]}]}}"#;
    let server = || {
        ScriptedTransport::server(|path: &str, parameters: &[(&str, String)]| {
            let query = parameter_value(parameters, "query");
            if query.starts_with("count by") && query.contains("spec_replicas{}") {
                Ok(reply(200, two))
            } else {
                reply_with_one_deployment(path, parameters)
            }
        })
    };
    let bus = InMemoryBus::default();
    let error = new_poller(server(), &bus).step(NOW).await;
    assert!(
        matches!(error, Err(PortError::Refused { why, .. }) if why.contains("prometheus_matchers") && why.contains("west"))
    );
    let mut from_independent_episodes =
        PrometheusPoller::new(server(), bus.clone(), "east".into(), r#"cluster="east""#);
    catch_up(&mut from_independent_episodes, NOW).await;
    assert_eq!(published_times(&bus).await.len(), 60);
}

#[tokio::test]
async fn values_match_their_timestamps() {
    let bus = InMemoryBus::default();
    catch_up(&mut poller_of_one_deployment(&bus), NOW).await;
    let points = published_points(&bus).await;
    assert!(!points.is_empty());
    for point in points {
        let value = (point.at.0 / INTERVAL_MS % 1_000) as f64;
        assert_eq!(point.value, MetricValue::Gauge { value });
    }
}

#[tokio::test]
async fn reads_from_a_server_that_refuses_unknown_parameters() {
    let (bus, refusals) = (InMemoryBus::default(), AtomicU32::new(0));
    let server = ScriptedTransport::server(|path: &str, parameters: &[(&str, String)]| {
        let known = ["query", "time", "start", "end", "step"];
        if parameters.iter().all(|(name, _)| known.contains(name)) {
            return reply_with_one_deployment(path, parameters);
        }
        refusals.fetch_add(1, Ordering::Relaxed);
        Ok(reply(
            400,
            r#"{"error":{"code":400,"message":"Unknown name"}}"#,
        ))
    });
    catch_up(&mut new_poller(server, &bus), NOW).await;
    assert_eq!(published_times(&bus).await.len(), 60);
    assert_eq!(refusals.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn asks_again_after_a_partial_answer_but_not_for_ever() {
    for (partial_answers, failures) in [(1, 1), (u32::MAX, 3)] {
        let (bus, answers) = (InMemoryBus::default(), AtomicU32::new(0));
        let server = ScriptedTransport::server(|path: &str, parameters: &[(&str, String)]| {
            let mut reply = reply_with_one_deployment(path, parameters)?;
            if path.ends_with("range") && answers.fetch_add(1, Ordering::Relaxed) < partial_answers
            {
                reply.body.pop();
                reply.body.extend(br#","warnings":["a store is down"]}"#);
            }
            Ok(reply)
        });
        let mut follower = new_poller(server, &bus);
        for _ in 0..failures {
            let error = follower.step(NOW).await.unwrap_err();
            assert!(error.to_string().contains("a store is down"), "{error}");
        }
        catch_up(&mut follower, NOW).await;
        assert_eq!(published_times(&bus).await.len(), 60);
    }
}
