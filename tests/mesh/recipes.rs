//! Checks the Collector configurations in the manual. The accepted keys come from the configuration
//! schemas of Collector 0.158 and of Helm chart 0.170.

use crate::json::{items, text};
use serde_json::{Map, Value};

const TELEMETRY_MANUAL: &str = include_str!("../../docs/guides/telemetry.md");

/// Settings of the exporter `otlphttp`, which is called `otlp_http` since version 0.144.
const OTLP_EXPORTER_KEYS: &[&str] = &[
    "auth",
    "compression",
    "compression_params",
    "encoding",
    "endpoint",
    "headers",
    "logs_endpoint",
    "metrics_endpoint",
    "proxy_url",
    "retry_on_failure",
    "sending_queue",
    "timeout",
    "tls",
    "traces_endpoint",
];
const TLS_KEYS: &[&str] = &[
    "ca_file",
    "ca_pem",
    "cert_file",
    "cert_pem",
    "insecure_skip_verify",
    "key_file",
    "key_pem",
    "reload_interval",
    "server_name_override",
];
/// Settings of the processor `batch`, from `processor/batchprocessor/config.go` of Collector 0.156.
const BATCH_PROCESSOR_KEYS: &[&str] = &[
    "metadata_cardinality_limit",
    "metadata_keys",
    "send_batch_max_size",
    "send_batch_size",
    "timeout",
];
/// Settings of the processor `filter`, in the form that versions before 0.146 know too.
const FILTER_PROCESSOR_KEYS: &[&str] = &["error_mode", "logs", "traces"];
const PIPELINE_KEYS: &[&str] = &["exporters", "processors", "receivers"];
const HELM_CHART_KEYS: &[&str] = &[
    "command",
    "config",
    "extraEnvs",
    "extraVolumeMounts",
    "extraVolumes",
    "image",
    "mode",
    "presets",
    "replicaCount",
    "resources",
];
const HELM_PRESET_KEYS: &[&str] = &[
    "clusterMetrics",
    "hostMetrics",
    "kubeletMetrics",
    "kubernetesAttributes",
    "kubernetesEvents",
    "logsCollection",
    "resourceDetection",
];
/// Pipelines that the chart configures by default.
const CHART_PIPELINES: &[&str] = &["logs", "metrics", "traces"];

fn configs_in_manual() -> Vec<Map<String, Value>> {
    let blocks = TELEMETRY_MANUAL
        .split("```yaml\n")
        .skip(1)
        .filter_map(|rest| rest.split_once("```"));
    blocks
        .map(|(yaml, _)| {
            serde_saphyr::from_str(yaml).unwrap_or_else(|error| panic!("{error}\n{yaml}"))
        })
        .collect()
}

/// Returns the fields of an object. Panics if a key is unknown.
fn checked_fields<'a>(value: &'a Value, keys: &[&str], what: &str) -> &'a Map<String, Value> {
    let fields = value.as_object().expect(what);
    for key in fields.keys() {
        let is_known = keys.contains(&key.as_str());
        assert!(is_known, "the Collector knows no {key} in {what}");
    }
    fields
}

/// Checks a Collector configuration and returns the names of its pipelines.
fn check_collector_config(config: &Value) -> Vec<&str> {
    let known = ["exporters", "processors", "service"];
    let sections = checked_fields(config, &known, "the configuration");
    let processors = config["processors"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    for (name, processor) in &processors {
        let keys = match name.split('/').next() {
            Some("batch") => BATCH_PROCESSOR_KEYS,
            Some("filter") => FILTER_PROCESSOR_KEYS,
            _ => panic!("{name} is not a batch or filter processor"),
        };
        checked_fields(processor, keys, name);
    }
    let exporters = sections["exporters"].as_object().unwrap();
    for (name, exporter) in exporters {
        assert!(
            ["otlphttp", "otlp_http"].contains(&name.split('/').next().unwrap()),
            "{name} is not an OTLP/HTTP exporter"
        );
        let exporter = checked_fields(exporter, OTLP_EXPORTER_KEYS, name);
        let endpoint = exporter["endpoint"].as_str().unwrap();
        assert!(
            endpoint.starts_with("http") && !endpoint.contains("/v1/"),
            "{endpoint} should be an HTTP URL without `/v1/`, which the exporter adds"
        );
        assert!(text(&exporter["headers"]["authorization"]).starts_with("Bearer "));
        if let Some(tls) = exporter.get("tls") {
            checked_fields(tls, TLS_KEYS, "tls");
        }
    }
    let pipelines = checked_fields(&sections["service"], &["pipelines"], "service")["pipelines"]
        .as_object()
        .unwrap();
    for (name, pipeline) in pipelines {
        assert!(
            CHART_PIPELINES.contains(&name.split('/').next().unwrap()),
            "{name} is not a logs, metrics or traces pipeline"
        );
        let pipeline = checked_fields(pipeline, PIPELINE_KEYS, name);
        for (part, defined) in [("exporters", exporters), ("processors", &processors)] {
            let used = pipeline.get(part).and_then(Value::as_array);
            for used in used.into_iter().flatten().map(text) {
                // The chart defines this processor for its own pipelines.
                let is_of_chart = used == "memory_limiter" && !name.contains('/');
                assert!(is_of_chart || defined.contains_key(used), "{name}: {used}");
            }
        }
        assert!(pipeline["exporters"].is_array(), "{name} leads nowhere");
    }
    pipelines.keys().map(String::as_str).collect()
}

#[test]
fn the_collector_accepts_every_recipe() {
    let (charts, configurations): (Vec<_>, Vec<_>) = configs_in_manual()
        .into_iter()
        .partition(|recipe| recipe.contains_key("mode"));
    assert_eq!(
        (charts.len(), configurations.len()),
        (2, 1),
        "the number of Collector configurations in the manual has changed; update this test"
    );
    for chart in charts.into_iter().map(Value::Object) {
        let values = checked_fields(&chart, HELM_CHART_KEYS, "the chart's values");
        assert!(["daemonset", "deployment"].contains(&values["mode"].as_str().unwrap()));
        let presets = checked_fields(&values["presets"], HELM_PRESET_KEYS, "presets");
        assert!(presets.values().all(|set| set["enabled"].is_boolean()));
        // The second Helm release reads its configuration from the file of the first one.
        if let Some(config) = values.get("config") {
            assert!(
                check_collector_config(config)
                    .iter()
                    .all(|pipeline| CHART_PIPELINES.contains(pipeline)),
                "only the chart's default pipelines may be used, because others get no receiver"
            );
        }
    }
    for configuration in configurations {
        let configuration = Value::Object(configuration);
        for pipeline in check_collector_config(&configuration) {
            assert!(
                !CHART_PIPELINES.contains(&pipeline),
                "{pipeline} would replace the user's own pipeline"
            );
            let pipeline = &configuration["service"]["pipelines"][pipeline];
            assert!(
                pipeline["receivers"].is_array(),
                "{pipeline} has no receivers"
            );
            // The last processor must be `batch`. Otherwise a full exporter queue makes the
            // receivers reject data that the user's own pipelines have already accepted.
            let last = items(&pipeline["processors"]).last().map(text);
            assert!(
                last.is_some_and(|last| last.starts_with("batch/")),
                "{pipeline} should end with a batch processor, or export errors reach the receivers"
            );
        }
    }
}
