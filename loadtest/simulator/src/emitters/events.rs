//! `k8sobjects`: Kubernetes events. The body of each log record contains the event object from the
//! API server.

use super::BatchBuilder;
use super::k8sattributes::derive_uuid;
use super::points::{
    empty_attribute, instrumentation_scope, int_attribute, map_attribute, resource,
    string_attribute, unix_nanos,
};
use crate::cluster::{LogLine, SimCluster};
use crate::objects;
use crate::store::hash_text;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, KeyValueList, any_value::Value};
use opentelemetry_proto::tonic::logs::v1 as otlp;
use picket_core::time::Timestamp;

const RECEIVER_SCOPE_NAME: &str =
    "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/k8sobjectsreceiver";

/// An event and how often it has occurred so far.
pub(super) struct Event {
    namespace: &'static str,
    /// API version, kind, name and uid of the object that the event is about.
    about: (&'static str, &'static str, String, String),
    container: Option<&'static str>,
    reason: &'static str,
    note: String,
    times: u32,
    at: Timestamp,
    node: Option<&'static str>,
    revision: Option<i64>,
}

impl SimCluster {
    /// Converts the simulator's log lines to events. The kubelet creates no event for an OOM kill
    /// and none names a revision, so only the five-second setup has these.
    pub(super) fn events_from_log_lines(&mut self, lines: &[LogLine]) -> Vec<Event> {
        let is_five_seconds = self.parameters.emitter.is_none();
        let mut events = Vec::new();
        for line in lines {
            let (spec, pods) = (
                &self.services[line.service].spec,
                &self.services[line.service].pods,
            );
            let pod = line
                .pod
                .as_ref()
                .and_then(|name| pods.iter().find(|pod| pod.name == *name));
            let (reason, about, note) = match (line.reason, pod) {
                (Some("BackOff"), Some(pod)) => {
                    let note = format!(
                        "Back-off restarting failed container {} in pod {}_{}({})",
                        spec.name, pod.name, spec.namespace, pod.uid
                    );
                    (
                        "BackOff",
                        ("v1", "Pod", pod.name.clone(), pod.uid.clone()),
                        note,
                    )
                }
                (Some("OOMKilling"), Some(pod)) if is_five_seconds => (
                    "OOMKilling",
                    ("v1", "Pod", pod.name.clone(), pod.uid.clone()),
                    line.body.clone(),
                ),
                (Some("ScalingReplicaSet" | "SuccessfulRescale"), _) => {
                    let uid = self
                        .store
                        .get(&objects::deployment_key(spec))
                        .and_then(|object| object["metadata"]["uid"].as_str());
                    let about = (
                        "apps/v1",
                        spec.controller.as_str(),
                        spec.name.to_owned(),
                        uid.unwrap_or_default().to_owned(),
                    );
                    let hash = self.services[line.service]
                        .deployment
                        .as_ref()
                        .map_or("", |view| view.template_hash.as_str());
                    let change = line
                        .body
                        .split_once(" from ")
                        .map_or("0 to 1", |(_, change)| change.trim_end_matches(" replicas"));
                    let is_up = change
                        .split_once(" to ")
                        .is_some_and(|(from, to)| from.parse::<u32>().ok() < to.parse().ok());
                    let way = if is_up { "up" } else { "down" };
                    (
                        "ScalingReplicaSet",
                        about,
                        format!(
                            "Scaled {way} replica set {}-{hash} from {change}",
                            spec.name
                        ),
                    )
                }
                _ => continue,
            };
            // Repeated events about one object with the same message share one event and increase
            // its count.
            let of_same = (format!("{}/{}", about.2, hash_text(&note)), reason);
            let times = self.exported.events.entry(of_same).or_default();
            *times += 1;
            events.push(Event {
                namespace: spec.namespace,
                about,
                container: pod.map(|_| spec.name),
                reason,
                note,
                times: *times,
                at: line.at,
                node: pod.map(|pod| pod.node),
                revision: line.revision.filter(|_| is_five_seconds),
            });
        }
        events
    }
}

impl Event {
    fn name(&self) -> String {
        format!("{}.{:016x}", self.about.2, hash_text(&self.note))
    }

    fn object_fields(&self) -> Vec<KeyValue> {
        let (api_version, kind, name, uid) = &self.about;
        let at = self.at.to_rfc3339();
        let component = if self.node.is_some() {
            "kubelet"
        } else {
            "deployment-controller"
        };
        let mut source = vec![string_attribute("component", component)];
        source.extend(self.node.map(|node| string_attribute("host", node)));
        let mut regarding = vec![
            string_attribute("apiVersion", *api_version),
            string_attribute("kind", *kind),
            string_attribute("name", name.clone()),
            string_attribute("namespace", self.namespace),
            string_attribute("uid", uid.clone()),
        ];
        regarding.extend(self.container.map(|container| {
            string_attribute("fieldPath", format!("spec.containers{{{container}}}"))
        }));
        vec![
            string_attribute("apiVersion", "events.k8s.io/v1"),
            string_attribute("kind", "Event"),
            string_attribute(
                "type",
                if matches!(self.reason, "BackOff" | "OOMKilling") {
                    "Warning"
                } else {
                    "Normal"
                },
            ),
            string_attribute("reason", self.reason),
            string_attribute("note", self.note.clone()),
            empty_attribute("eventTime"),
            int_attribute("deprecatedCount", i64::from(self.times)),
            string_attribute("deprecatedFirstTimestamp", at.clone()),
            string_attribute("deprecatedLastTimestamp", at.clone()),
            map_attribute("deprecatedSource", source),
            string_attribute("reportingController", component),
            string_attribute("reportingInstance", self.node.unwrap_or_default()),
            map_attribute(
                "metadata",
                vec![
                    string_attribute("name", self.name()),
                    string_attribute("namespace", self.namespace),
                    string_attribute("uid", derive_uuid(&self.name())),
                    string_attribute("resourceVersion", self.at.0.to_string()),
                    string_attribute("creationTimestamp", at),
                ],
            ),
            map_attribute("regarding", regarding),
        ]
    }
}

impl BatchBuilder<'_> {
    pub(super) fn event_records(&self, events: Vec<Event>) -> Vec<otlp::ResourceLogs> {
        let sent = events.into_iter().map(|event| {
            let change = if event.times == 1 {
                "ADDED"
            } else {
                "MODIFIED"
            };
            let body = KeyValueList {
                values: vec![
                    string_attribute("type", change),
                    map_attribute("object", event.object_fields()),
                ],
            };
            let mut record = otlp::LogRecord {
                observed_time_unix_nano: unix_nanos(event.at),
                body: Some(AnyValue {
                    value: Some(Value::KvlistValue(body)),
                }),
                attributes: vec![
                    string_attribute("k8s.resource.name", "events"),
                    string_attribute("event.domain", "k8s"),
                    string_attribute("event.name", event.name()),
                ],
                ..otlp::LogRecord::default()
            };
            record.attributes.extend(
                event
                    .revision
                    .map(|revision| int_attribute("k8s.deployment.revision", revision)),
            );
            let mut attributes = vec![string_attribute("k8s.namespace.name", event.namespace)];
            self.add_namespace_attribute(&mut attributes, event.namespace);
            otlp::ResourceLogs {
                resource: resource(attributes),
                scope_logs: vec![otlp::ScopeLogs {
                    scope: instrumentation_scope(RECEIVER_SCOPE_NAME, "0.158.0"),
                    log_records: vec![record],
                    ..otlp::ScopeLogs::default()
                }],
                ..otlp::ResourceLogs::default()
            }
        });
        sent.collect()
    }
}
