//! Tests that each scrape is published once, soon, and never as a repeat.

use super::{
    EMPTY_RESPONSE, ScriptedTransport, TEN_SERIES, matrix_response, parameter_value, reply,
};
use crate::follower::PrometheusPoller;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::{Bus as _, PortError, Subscription};
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::Timestamp;
use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

/// A full minute, in seconds.
const START_S: i64 = 1_797_988_380;
/// The server is stopped during these seconds, and is back just before an interval ends.
const STOPPED_S: Range<i64> = 100..355;

/// Returns the second of the last scrape of a target that is scraped `phase_s` into each interval.
fn last_scrape_s(second: i64, phase_s: i64) -> i64 {
    (second - 600..=second)
        .rev()
        .find(|s| s.rem_euclid(30) == phase_s && !STOPPED_S.contains(s))
        .unwrap()
}

/// Polls a server with a counter that grows by one each second. Returns the second at which each
/// point was published, its own second, and its value.
async fn published(name: &str) -> Vec<[i64; 3]> {
    let (bus, clock_s) = (InMemoryBus::default(), AtomicI64::new(0));
    let server = ScriptedTransport::server(|path: &str, parameters: &[(&str, String)]| {
        let query = parameter_value(parameters, "query");
        let is_of_any_target = query.contains("timestamp(up");
        if STOPPED_S.contains(&clock_s.load(Ordering::Relaxed)) {
            let (what, why) = ("Prometheus".into(), "no connection".into());
            return Err(PortError::Unavailable { what, why });
        } else if !is_of_any_target && !query.contains(&format!("({name}{{")) {
            return Ok(reply(200, EMPTY_RESPONSE));
        } else if path == "/api/v1/query" {
            return Ok(reply(200, TEN_SERIES));
        }
        let [first, last] = ["start", "end"]
            .map(|name| parameter_value(parameters, name).parse::<f64>().unwrap() as i64);
        let values = (first..=last).step_by(30).map(|at| {
            let mut scraped_s = last_scrape_s(at - START_S, 5);
            if is_of_any_target {
                scraped_s = scraped_s.max(last_scrape_s(at - START_S, 28));
            }
            format!(r#"[{at},"{}"]"#, START_S + scraped_s)
        });
        let labels = r#""namespace":"shop","pod":"cart-1","code":"200","le":"count""#;
        Ok(reply(
            200,
            &matrix_response(labels, &Vec::from_iter(values).join(",")),
        ))
    });
    let mut poller = PrometheusPoller::new(server, bus.clone(), "east".into(), "")
        .with_metrics(&[], &["jobs_total"]);
    let all = Subscription {
        durable: "test".into(),
        filter: ">".into(),
    };
    let (mut now, mut points) = (Timestamp(START_S * 1_000), Vec::new());
    while now.0 < (START_S + 440) * 1_000 {
        let second = now.0 / 1_000 - START_S;
        clock_s.store(second, Ordering::Relaxed);
        let pause = poller.step(now).await;
        now = now.plus_ms(pause.map_or(1_000, |pause| pause.as_millis() as i64));
        for delivery in bus.pull(&all, 1_000, 0).await.unwrap() {
            bus.acknowledge(&all, delivery.sequence).await.unwrap();
            for signal in &delivery.batch().unwrap().signals {
                let Signal::Metric(point) = signal else {
                    continue;
                };
                let value = match point.value {
                    MetricValue::Gauge { value } | MetricValue::Sum { value, .. } => value as i64,
                    MetricValue::Histogram { count, .. } => count as i64,
                };
                points.push([second, point.at.0 / 1_000 - START_S, value - START_S]);
            }
        }
    }
    points.retain(|[_, at, _]| *at > 0);
    points
}

#[tokio::test]
async fn requests_are_published_soon_after_each_scrape() {
    let scrapes = [5, 35, 65, 95, 365, 395, 425];
    let expected = scrapes.map(|at| [if at == 95 { 355 } else { at + 6 }, at, at]);
    assert_eq!(published("http_requests_total").await, expected);
}

#[tokio::test]
async fn a_stopped_server_makes_no_counter_stand_still_and_jump() {
    let points = published("jobs_total").await;
    let points = Vec::from_iter(points.into_iter().map(|[_, at, value]| [at, value]));
    assert_eq!(points, [30, 60, 90, 120, 390, 420].map(|at| [at, at - 25]));
}
