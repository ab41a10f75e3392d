//! Compares the simulated telemetry with recordings of real Collectors and SDKs. Every name, unit,
//! type and attribute must occur in the recordings.

use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::emitters::MonitoringSetup;
use picket_loadtest::scenario::Scenario;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const START: Timestamp = Timestamp(1_767_600_000_000);
/// Attributes that the `k8sattributes` processor adds for kinds of workloads that the recordings do
/// not contain.
const UNRECORDED_WORKLOAD_ATTRIBUTES: [&str; 4] = [
    "k8s.statefulset.name",
    "k8s.daemonset.name",
    "k8s.cronjob.name",
    "k8s.job.name",
];
/// Prefix of recorded metrics that are not sent, because the simulated clusters have no
/// autoscalers.
const AUTOSCALER_METRIC_PREFIX: &str = "k8s.hpa.";

/// The names, units and attribute keys that one instrumentation scope sends, without their values.
#[derive(Debug, Default)]
struct TelemetrySchema {
    /// Sets of attribute keys that occur together on a resource.
    resources: BTreeSet<BTreeSet<String>>,
    /// For each metric or span kind: unit and type, and all attribute keys.
    entries: BTreeMap<(String, String), BTreeSet<String>>,
}

/// The names, units and attribute keys that each instrumentation scope sends, by its name and
/// version.
type SchemasByScope = BTreeMap<(String, String), TelemetrySchema>;

fn string_field(value: &Value, key: &str) -> String {
    value[key].as_str().unwrap_or_default().to_owned()
}

fn array_field<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

fn attribute_keys(value: &Value) -> BTreeSet<String> {
    array_field(value, "attributes")
        .iter()
        .map(|attribute| string_field(attribute, "key"))
        .collect()
}

fn add_schemas(request: &Value, shapes: &mut SchemasByScope) {
    for (resources, scopes, entries) in [
        ("resourceMetrics", "scopeMetrics", "metrics"),
        ("resourceSpans", "scopeSpans", "spans"),
        ("resourceLogs", "scopeLogs", "logRecords"),
    ] {
        for resource in array_field(request, resources) {
            for scope in array_field(resource, scopes) {
                let shape = shapes
                    .entry((
                        string_field(&scope["scope"], "name"),
                        string_field(&scope["scope"], "version"),
                    ))
                    .or_default();
                shape
                    .resources
                    .insert(attribute_keys(&resource["resource"]));
                for entry in array_field(scope, entries) {
                    let (name, points) = signature_and_points(entry, entries);
                    let known = shape.entries.entry(name).or_default();
                    points
                        .iter()
                        .for_each(|point| known.extend(attribute_keys(point)));
                }
            }
        }
    }
}

fn signature_and_points<'a>(entry: &'a Value, of: &str) -> ((String, String), Vec<&'a Value>) {
    if of != "metrics" {
        return ((of.to_owned(), entry["kind"].to_string()), vec![entry]);
    }
    let kind = ["gauge", "sum", "histogram"]
        .into_iter()
        .find(|kind| entry[*kind].is_object())
        .expect("a known type");
    let is_monotonic = entry[kind]["isMonotonic"].as_bool().unwrap_or(false);
    let unit = string_field(entry, "unit");
    (
        (
            string_field(entry, "name"),
            format!("{unit} {kind} {is_monotonic}"),
        ),
        array_field(&entry[kind], "dataPoints").iter().collect(),
    )
}

/// Reads all recordings in the data folder.
fn recorded_schemas() -> SchemasByScope {
    let folder = std::env::var("PICKET_DATA").expect("the test is compiled for it");
    let mut shapes = SchemasByScope::new();
    for kind in ["metrics", "traces", "logs"] {
        for file in std::fs::read_dir(Path::new(&folder).join("otel").join(kind)).unwrap() {
            let content: Value =
                serde_json::from_slice(&std::fs::read(file.unwrap().path()).unwrap()).unwrap();
            let requests = if let Value::Array(requests) = content {
                requests
            } else {
                vec![content]
            };
            requests
                .iter()
                .for_each(|request| add_schemas(request, &mut shapes));
        }
    }
    shapes
}

/// Returns the names, units and attribute keys in twenty minutes of simulated telemetry.
fn simulated_schemas(emitter: MonitoringSetup) -> SchemasByScope {
    let mut cluster = SimCluster::new("east", 1, START, emitter.parameters(Scenario::Demo));
    let mut shapes = SchemasByScope::new();
    let end = START.plus_ms(1_200_000);
    while cluster.now() < end {
        cluster.advance_until_telemetry_due(end);
        let telemetry = cluster.export_telemetry();
        add_schemas(
            &serde_json::to_value(&telemetry.metrics).unwrap(),
            &mut shapes,
        );
        add_schemas(
            &serde_json::to_value(&telemetry.traces).unwrap(),
            &mut shapes,
        );
        add_schemas(&serde_json::to_value(&telemetry.logs).unwrap(), &mut shapes);
    }
    shapes
}

#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn sends_only_recorded_signals() {
    let recorded = recorded_schemas();
    let processor = &recorded[&(
        "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/kubeletstatsreceiver"
            .into(),
        "0.158.0".into(),
    )];
    let added: BTreeSet<&str> = processor
        .resources
        .iter()
        .flatten()
        .map(String::as_str)
        .chain(UNRECORDED_WORKLOAD_ATTRIBUTES)
        .collect();
    for emitter in [MonitoringSetup::Every60s, MonitoringSetup::Every60sUnmarked] {
        for (scope, shape) in simulated_schemas(emitter) {
            let known = recorded
                .get(&scope)
                .unwrap_or_else(|| panic!("no recording has {scope:?}"));
            for (entry, keys) in &shape.entries {
                let allowed = known.entries.get(entry).unwrap_or_else(|| {
                    panic!("{scope:?} has no {entry:?}: {:?}", known.entries.keys())
                });
                assert!(
                    keys.is_subset(allowed),
                    "{scope:?} {entry:?}: {:?}",
                    keys.difference(allowed)
                );
            }
            for resource in &shape.resources {
                let is_known = known.resources.iter().any(|known| {
                    let more = resource.difference(known);
                    more.into_iter().all(|key| {
                        emitter == MonitoringSetup::Every60s && added.contains(key.as_str())
                    })
                });
                assert!(
                    is_known,
                    "{emitter} {scope:?}: no recorded resource has all of {resource:?}"
                );
            }
        }
    }
}

#[test]
#[ignore = "needs PICKET_DATA, --thorough"]
fn sends_every_recorded_metric() {
    let (recorded, sent) = (
        recorded_schemas(),
        simulated_schemas(MonitoringSetup::Every60s),
    );
    let mut compared = 0;
    for (scope, shape) in &sent {
        for (name, _) in recorded[scope]
            .entries
            .keys()
            .filter(|(name, _)| name.contains('.') && !name.starts_with(AUTOSCALER_METRIC_PREFIX))
        {
            assert!(
                shape.entries.keys().any(|(known, _)| known == name),
                "{scope:?} does not send {name}"
            );
            compared += 1;
        }
    }
    assert!(compared > 60, "{compared}");
}
