//! Tests with shortened responses of Prometheus 2.42, and with a real server.

mod answers;
mod follower;
mod http;
mod ingress;
mod large;
mod libraries;
mod library_defaults;
mod past;
mod program;
mod scrapes;
mod signals;
mod usage;

use super::server::{Prometheus, Reply, Transport};
use picket_core::ports::PortResult;

/// Returns a matrix response with one series.
fn matrix_response(labels: &str, values: &str) -> String {
    format!(
        r#"{{"status":"success","data":{{"resultType":"matrix","result":[{{"metric":{{{labels}}},"values":[{values}]}}]}}}}"#
    )
}

const EMPTY_RESPONSE: &str = r#"{"status":"success","data":{"resultType":"vector","result":[]}}"#;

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
