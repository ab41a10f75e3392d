//! Tests with telemetry that was recorded from real SDKs and Collectors. The recordings are outside
//! the repository, in the directory `PICKET_DATA`.

mod alerts;
mod calls;
mod cases;
mod day;
mod events;
mod expected;
mod gauges;
mod incidents;
mod outage;
mod spans;

use picket_core::ids::ServiceId;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_detection::{DetectionSettings, Detector};
use picket_otlp::normalise_json;
use std::path::PathBuf;

/// The timestamp for signals that have none.
const DEFAULT_RECEIVE_TIME: Timestamp = Timestamp(1_797_555_600_000);

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures");

/// Reads a reported case from the repository, or a recording. Panics if it is missing.
fn read_data_file(path: &str) -> String {
    let folder = match path.starts_with("cases/") {
        true => FIXTURES.into(),
        false => std::env::var_os("PICKET_DATA").expect("PICKET_DATA names the folder of the data"),
    };
    let path = PathBuf::from(folder).join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Parses a request like the gateway, and asserts that nothing is rejected.
fn parse_otlp_request(body: &str) -> Vec<Signal> {
    let (batches, rejected) = normalise_json(body.as_bytes(), &"east".into(), DEFAULT_RECEIVE_TIME)
        .unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(rejected.count, 0, "{}", rejected.message());
    batches
        .into_iter()
        .flat_map(|batch| batch.signals)
        .collect()
}

fn read_signals(path: &str) -> Vec<Signal> {
    parse_otlp_request(&read_data_file(path))
}

fn detector() -> Detector {
    Detector::new(DetectionSettings::default())
}

fn short_name(id: &ServiceId) -> String {
    format!("{}/{}", id.namespace, id.name)
}

/// Returns a signal's workload as `namespace/name`, or the reason why it has none.
fn workload_name(detector: &Detector, signal: &Signal) -> String {
    match detector.workload_of(signal) {
        Ok(id) => short_name(&id),
        Err(reason) => reason.as_str().to_owned(),
    }
}
