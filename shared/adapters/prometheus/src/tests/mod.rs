//! Tests with shortened responses of Prometheus 2.42, and with a real server.

mod answers;
mod follower;
mod http;
mod ingress;
mod large;
mod libraries;
mod library_defaults;
mod open_metrics;
mod past;
mod program;
mod scrapes;
mod signals;
mod usage;

use super::server::{Prometheus, Reply, Transport};
use open_metrics::OpenMetrics;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::{Bus as _, PortResult, Subscription};
use picket_core::signal::{MetricPoint, Signal, SignalBatch};

/// Returns a matrix response with one series.
fn matrix_response(labels: &str, values: &str) -> String {
    format!(
        r#"{{"status":"success","data":{{"resultType":"matrix","result":[{{"metric":{{{labels}}},"values":[{values}]}}]}}}}"#
    )
}

const EMPTY_RESPONSE: &str = r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;
/// The answer to the query that counts the series of a metric.
const TEN_SERIES: &str = r#"{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"10"]}]}}"#;

/// Returns all batches on the bus, in the order of publication.
async fn published_batches(bus: &InMemoryBus) -> Vec<SignalBatch> {
    let all = Subscription {
        durable: "test".into(),
        filter: "telemetry.east.>".into(),
    };
    let deliveries = bus.pull(&all, 10_000, 0).await.unwrap().into_iter();
    deliveries
        .map(|delivery| SignalBatch::clone(&delivery.batch().unwrap()))
        .collect()
}

async fn published_points(bus: &InMemoryBus) -> Vec<MetricPoint> {
    let batches = published_batches(bus).await.into_iter();
    batches
        .flat_map(|batch| batch.signals)
        .map(into_point)
        .collect()
}

fn into_point(signal: Signal) -> MetricPoint {
    match signal {
        Signal::Metric(point) => point,
        other => panic!("{other:?}"),
    }
}

/// A transport that computes each response from the path and parameters.
struct ScriptedTransport<F>(F);

impl<F: Fn(&str, &[(&str, String)]) -> PortResult<Reply> + Send + Sync> ScriptedTransport<F> {
    const fn server(answer: F) -> Prometheus<Self> {
        Prometheus::new(Self(answer))
    }
}

impl<F: Fn(&str, &[(&str, String)]) -> PortResult<Reply> + Send + Sync> Transport
    for ScriptedTransport<F>
{
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        (self.0)(path, parameters)
    }
}

fn reply(status: u16, body: &str) -> Reply {
    Reply {
        status,
        body: body.as_bytes().to_vec(),
    }
}

fn parameter_value<'a>(parameters: &'a [(&str, String)], name: &str) -> &'a str {
    parameters
        .iter()
        .find(|(known, _)| *known == name)
        .map_or("", |(_, value)| value)
}
