//! Tracks the alerts of the user's own rules until they are resolved.

mod heartbeat;
mod inherited;
mod meaning;
mod nodes;
pub(crate) mod signed;
#[cfg(test)]
mod tests;
mod triggers;

use crate::attribution::directory::WorkloadDirectory;
use crate::detector::ServiceTable;
use crate::intake::measure::values_of;
use heartbeat::Heartbeat;
use meaning::{is_heartbeat, object_labels, symptom_of};
use nodes::FailedNode;
use picket_core::alert::{
    ANNOTATION_ATTRIBUTE_PREFIX, Alert, Annotations, ENDS_AT_ATTRIBUTE, EXPRESSION_ATTRIBUTE,
    FINGERPRINT_ATTRIBUTE, LABEL_ATTRIBUTE_PREFIX, Level, STARTS_AT_ATTRIBUTE, STATUS_ATTRIBUTE,
    STATUS_RESOLVED,
};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::selector::Selector;
use picket_core::signal::{LogRecord, Resource, Signal};
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Limit that applies separately to the numbers of firing alerts, resolved alerts and heartbeat
/// alerts.
const ALERTS_MAX: usize = 10_000;
/// Alertmanager repeats a firing alert every few hours. An alert that is not repeated for this long
/// counts as resolved.
const EXPIRY_MS: i64 = 26 * 3_600_000;
/// The grade of an action needs the end of its alert for at most this long.
const RESOLVED_KEPT_MS: i64 = 3_600_000;
/// A recovered node remains the cause of its workloads' alerts for this long, because they resolve
/// at different times.
const RECOVERED_NODE_BLAMED_FOR_MS: i64 = 15 * 60_000;
/// Maximum length of an annotation or rule expression, in characters.
const ANNOTATION_CHARS_MAX: usize = 400;
const ALERT_NAME_CHARS_MAX: usize = 200;
/// Maximum number of different texts in one anomaly. A rule may fire for hundreds of pods.
const TEXTS_PER_ANOMALY_MAX: usize = 3;

/// Cluster and fingerprint of an alert.
type AlertKey = (ClusterName, String);

#[derive(Clone, Debug)]
struct FiringAlert {
    name: String,
    service: ServiceId,
    pod: Option<String>,
    node: Option<String>,
    symptom: Symptom,
    object: Option<String>,
    level: Level,
    /// Name and annotations.
    text: String,
    annotations: Option<Box<Annotations>>,
    since: Timestamp,
    last_seen: Timestamp,
    /// When the alert was resolved. Only node alerts are kept after that.
    ended: Option<Timestamp>,
    /// The failed node that caused this alert.
    taken_down_by: Option<ServiceId>,
    subject: triggers::Subject,
    /// True if the alert counts only as the trigger of a playbook.
    is_ignored: bool,
    /// The Job that it is about.
    job: Option<String>,
    /// True once a later run of that Job's CronJob has succeeded.
    is_outdated: bool,
    /// True if a playbook names the alert.
    is_awaited: bool,
}

impl FiringAlert {
    const fn counts(&self) -> bool {
        !self.is_outdated && (self.is_awaited || !self.is_ignored)
    }

    /// Orders the alerts at the limit.
    const fn gravity(&self) -> (bool, Level) {
        (self.counts(), self.level)
    }

    /// Returns false for alerts about disks and certificates, which a node failure does not cause.
    const fn can_result_from_node_failure(&self) -> bool {
        !matches!(
            self.symptom,
            Symptom::DiskFilling | Symptom::CertificateExpiring
        )
    }
}

/// All alerts of the clusters that a detector watches.
#[derive(Clone, Debug, Default)]
pub(crate) struct AlertTracker {
    firing: BTreeMap<AlertKey, FiringAlert>,
    /// End times of resolved alerts, used to ignore notifications that arrive late.
    ended: BTreeMap<AlertKey, Timestamp>,
    /// The alerts that their sender has lately resolved. One that has expired is not among them.
    resolved: BTreeMap<AlertKey, FiringAlert>,
    /// The name of each playbook's alert, with its workloads.
    awaited: Vec<(String, Selector)>,
    heartbeats: BTreeMap<(ClusterName, String), Heartbeat>,
    pub inherited: inherited::InheritedAlerts,
    /// Whether an alert was dropped since the last tick.
    pub is_full: bool,
    /// No firing alert is less severe. It saves a search for each alert of a flood.
    least_gravity: Option<(bool, Level)>,
    /// When an alert last gave way to a graver one, by its workload and name.
    given_way: BTreeMap<(ServiceId, String), Timestamp>,
}

impl AlertTracker {
    /// Processes an alert. Returns false if the signal is not an alert.
    pub fn observe(
        &mut self,
        signal: &Signal,
        workload_of: impl FnOnce(&Resource) -> ServiceId,
    ) -> bool {
        let Signal::Log(log) = signal else {
            return false;
        };
        let [Some(status), Some(fingerprint)] =
            values_of(&log.attributes, [STATUS_ATTRIBUTE, FINGERPRINT_ATTRIBUTE])
        else {
            return false;
        };
        let key = (log.resource.service.cluster.clone(), fingerprint.to_owned());
        let name = label(log, "alertname").unwrap_or_default();
        let is_over = status == STATUS_RESOLVED;
        let workload = (!log.resource.service.name.is_empty()).then(|| workload_of(&log.resource));
        self.inherited.hear(log, name, workload.as_ref());
        if is_heartbeat(name) {
            self.observe_heartbeat(
                (key.0, truncate(name, ALERT_NAME_CHARS_MAX)),
                is_over,
                log.at,
            );
        } else if is_over {
            self.resolve_alert(
                key,
                time_attribute(log, ENDS_AT_ATTRIBUTE).unwrap_or(log.at),
                log.at,
            );
        } else if let Some(workload) = workload {
            self.record_firing_alert(key, log, name, workload);
        }
        true
    }

    fn observe_heartbeat(&mut self, key: (ClusterName, String), is_over: bool, at: Timestamp) {
        if let Some(heartbeat) = self.heartbeats.get_mut(&key) {
            if is_over {
                heartbeat.mark_resolved(at)
            } else {
                heartbeat.record_arrival(at)
            }
        } else if self.heartbeats.len() >= ALERTS_MAX {
            self.is_full = true;
        } else if !is_over {
            self.heartbeats.insert(key, Heartbeat::new(at));
        }
    }

    fn resolve_alert(&mut self, key: AlertKey, until: Timestamp, at: Timestamp) {
        match self.firing.get_mut(&key) {
            // The alert has fired again since it was resolved.
            Some(alert) if alert.since > until => return,
            Some(alert) if alert.symptom == Symptom::NodeUnavailable => {
                alert.ended = Some(alert.ended.unwrap_or(at))
            }
            _ => {
                if let Some(mut alert) = self.firing.remove(&key) {
                    if self.resolved.len() >= ALERTS_MAX {
                        self.resolved.pop_first();
                    }
                    alert.last_seen = at;
                    self.resolved.insert(key.clone(), alert);
                }
            }
        }
        if self.ended.len() >= ALERTS_MAX {
            self.ended.pop_first();
        }
        self.ended.insert(key, until);
    }

    fn record_firing_alert(
        &mut self,
        key: AlertKey,
        log: &LogRecord,
        name: &str,
        service: ServiceId,
    ) {
        let started = time_attribute(log, STARTS_AT_ATTRIBUTE);
        let since = started.unwrap_or(log.at);
        if self.ended.get(&key).is_some_and(|until| since <= *until) {
            return;
        }
        if let Some(known) = self.firing.get_mut(&key)
            && (started.is_none() || known.since >= since)
            && known.ended.is_none()
        {
            known.last_seen = known.last_seen.max(log.at);
            return;
        }
        let resource = &log.resource;
        let is_ignored = is_ignored(log, name);
        let symptom = if is_ignored {
            Symptom::AlertFiring
        } else {
            symptom_of(name, resource.service.kind() == Some("Node"))
        };
        let object = object_labels(symptom)
            .iter()
            .find_map(|name| label(log, name))
            .unwrap_or(name);
        let alert = FiringAlert {
            name: truncate(name, ALERT_NAME_CHARS_MAX),
            service,
            pod: resource.pod.clone(),
            node: resource.node.clone(),
            symptom,
            object: Some(truncate(object, ALERT_NAME_CHARS_MAX))
                .filter(|object| !object.is_empty()),
            level: Level::from_severity_number(log.severity),
            text: describe_alert(log, name),
            annotations: annotations_of(log),
            since,
            last_seen: log.at,
            ended: None,
            taken_down_by: None,
            subject: triggers::Subject::of(log),
            is_ignored,
            job: label(log, "exported_job_name")
                .or_else(|| label(log, "job_name"))
                .map(|job| truncate(job, ALERT_NAME_CHARS_MAX)),
            is_outdated: false,
            is_awaited: false,
        };
        if self.firing.len() < ALERTS_MAX
            || self.firing.contains_key(&key)
            || self.make_room_for(&alert)
        {
            self.least_gravity = None;
            self.firing.insert(key, alert);
        }
    }

    /// Drops the least severe alert. Returns false if that is `new`.
    fn make_room_for(&mut self, new: &FiringAlert) -> bool {
        self.is_full = true;
        if self.least_gravity >= Some(new.gravity()) {
            return false;
        }
        let least = self
            .firing
            .iter()
            .min_by_key(|(_, alert)| (alert.gravity(), Reverse(alert.since)));
        self.least_gravity = least.map(|(_, alert)| alert.gravity());
        let key = least
            .filter(|(_, alert)| alert.gravity() < new.gravity())
            .map(|(key, _)| key.clone());
        let Some(least) = key.and_then(|key| self.firing.remove(&key)) else {
            return false;
        };
        if self.given_way.len() >= ALERTS_MAX {
            self.given_way.pop_first();
        }
        self.given_way
            .insert((least.service, least.name), new.last_seen);
        true
    }

    /// Returns true if the anomaly's alert was lately dropped, so that its end is unknown.
    pub fn has_dropped(&self, anomaly: &Anomaly) -> bool {
        let name = anomaly.alert_name().filter(|_| !self.given_way.is_empty());
        name.is_some_and(|name| {
            self.given_way
                .contains_key(&(anomaly.service.clone(), name.to_owned()))
        })
    }

    /// Sets aside the alerts about failed Jobs that a later success has outdated. They stay aside
    /// after the Job is deleted, because its alert ends only some minutes later.
    pub fn mark_outdated(&mut self, directory: &WorkloadDirectory) {
        for alert in self.firing.values_mut().filter(|alert| !alert.is_outdated) {
            if let Some(job) = &alert.job {
                let mut near = directory.in_namespace_of(&alert.service);
                alert.is_outdated = near.any(|names| names.outdated_jobs.contains(job));
            }
        }
    }

    /// Returns the firing alerts as anomalies, one per workload, rule and object.
    pub fn anomalies(&mut self, now: Timestamp, services: &ServiceTable) -> Vec<Anomaly> {
        self.remove_expired(now);
        for alert in self.firing.values_mut() {
            if let Some(owner) = owner_of_claim(&alert.service, services) {
                alert.service = owner;
            }
        }
        let mut failed: Vec<FailedNode> = self
            .firing
            .values()
            .filter_map(FailedNode::from_alert)
            .collect();
        failed.sort_by_key(|node| node.is_address);
        nodes::attribute_alerts_to_failed_nodes(
            self.firing.values_mut().filter(|alert| alert.counts()),
            &failed,
            services,
        );
        let mut grouped: BTreeMap<_, Vec<&FiringAlert>> = BTreeMap::new();
        for alert in self.firing.values().filter(|alert| alert.counts()) {
            let key = (&alert.service, alert.symptom, &alert.object, &alert.name);
            grouped.entry(key).or_default().push(alert);
        }
        grouped
            .into_values()
            .filter_map(|group| anomaly_from_group(group, now))
            .chain(
                self.heartbeats
                    .iter()
                    .filter_map(|((cluster, name), heartbeat)| {
                        missing_heartbeat_anomaly(cluster, name, heartbeat, now)
                    }),
            )
            .collect()
    }

    fn remove_expired(&mut self, now: Timestamp) {
        let causes = nodes::nodes_causing_alerts(self.firing.values());
        self.firing.retain(|_, alert| {
            let lingers = |ended: Timestamp| {
                now.since_ms(ended) <= RECOVERED_NODE_BLAMED_FOR_MS
                    && causes.contains(&alert.service)
            };
            now.since_ms(alert.last_seen) <= EXPIRY_MS && alert.ended.is_none_or(lingers)
        });
        let nodes: Vec<ServiceId> = self
            .firing
            .values()
            .filter_map(FailedNode::from_alert)
            .map(|node| node.id)
            .collect();
        for alert in self.firing.values_mut().filter(|alert| {
            alert
                .taken_down_by
                .as_ref()
                .is_some_and(|node| !nodes.contains(node))
        }) {
            alert.taken_down_by = None;
        }
        self.resolved
            .retain(|_, alert| now.since_ms(alert.last_seen) <= RESOLVED_KEPT_MS);
        self.given_way
            .retain(|_, at| now.since_ms(*at) <= RESOLVED_KEPT_MS);
        self.ended
            .retain(|_, until| now.since_ms(*until) <= EXPIRY_MS);
        self.heartbeats
            .retain(|_, heartbeat| !heartbeat.is_expired(now));
    }
}

/// Returns true for alerts with severity `none`, which only control Alertmanager, and for Grafana's
/// contact point test.
fn is_ignored(log: &LogRecord, name: &str) -> bool {
    let is_without_severity =
        label(log, "severity").is_some_and(|severity| severity.eq_ignore_ascii_case("none"));
    is_without_severity || (name == "TestAlert" && label(log, "instance") == Some("Grafana"))
}

/// Finds the workload that uses a volume claim from telemetry, because alerts on claims do not name
/// it.
fn owner_of_claim(claim: &ServiceId, services: &ServiceTable) -> Option<ServiceId> {
    let name = claim.name.strip_prefix("PersistentVolumeClaim/")?;
    let near = services
        .iter()
        .filter(|(id, _)| id.cluster == claim.cluster && id.namespace == claim.namespace);
    near.into_iter()
        .find(|(_, state)| state.has_volume(name))
        .map(|(id, _)| id.clone())
}

fn anomaly_from_alert(alert: &FiringAlert, now: Timestamp) -> Anomaly {
    let falls = matches!(
        alert.symptom,
        Symptom::ReplicasUnavailable | Symptom::NodeUnavailable | Symptom::DiskFilling
    );
    Anomaly {
        service: alert.service.clone(),
        pod: alert.pod.clone(),
        symptom: alert.symptom,
        detector: DetectorKind::Alert,
        series: alert.text.clone(),
        score: alert.level.score(),
        direction: if falls {
            Direction::Down
        } else {
            Direction::Up
        },
        value: 1.0,
        expected: 0.0,
        onset: alert.since.min(now),
        last_seen: alert.last_seen.min(now),
        peer: alert.taken_down_by.clone(),
        object: alert.object.clone(),
        alert: Some(Alert {
            name: alert.name.clone(),
            annotations: alert.annotations.clone(),
        }),
        fault: None,
        harm: None,
    }
}

/// Merges the alerts of one rule. The most severe provides the score, and its text comes first.
fn anomaly_from_group(mut group: Vec<&FiringAlert>, now: Timestamp) -> Option<Anomaly> {
    group.sort_by_key(|alert| (Reverse(alert.level), alert.since));
    let (leading, others) = group.split_first()?;
    let mut anomaly = anomaly_from_alert(leading, now);
    let mut texts = BTreeSet::from([&leading.text]);
    for alert in others {
        merge_alert(&mut anomaly, alert, now);
        if texts.insert(&alert.text) && texts.len() <= TEXTS_PER_ANOMALY_MAX {
            anomaly.series += &format!("; also {}", alert.text);
        }
    }
    if texts.len() > TEXTS_PER_ANOMALY_MAX {
        anomaly.series += &format!("; and {} more", texts.len() - TEXTS_PER_ANOMALY_MAX);
    }
    Some(anomaly)
}

fn merge_alert(known: &mut Anomaly, alert: &FiringAlert, now: Timestamp) {
    if known.pod != alert.pod {
        known.pod = None;
    }
    known.value += 1.0;
    known.onset = known.onset.min(alert.since);
    known.last_seen = known.last_seen.max(alert.last_seen.min(now));
    known.peer = known.peer.take().or_else(|| alert.taken_down_by.clone());
}

fn missing_heartbeat_anomaly(
    cluster: &ClusterName,
    name: &str,
    heartbeat: &Heartbeat,
    now: Timestamp,
) -> Option<Anomaly> {
    let since = heartbeat.missing_since(now)?;
    Some(Anomaly {
        service: ServiceId::of_workload(cluster.clone(), "", "Alert", name),
        pod: None,
        symptom: Symptom::AlertsSilent,
        detector: DetectorKind::Alert,
        series: format!(
            "{name}: it came before, and its absence means that other alerts may not arrive either"
        ),
        score: Level::Warning.score(),
        direction: Direction::Down,
        value: 0.0,
        expected: 1.0,
        onset: since.min(now),
        last_seen: heartbeat.last_arrival().min(now),
        peer: None,
        object: Some(name.to_owned()),
        alert: Some(name.into()),
        fault: None,
        harm: None,
    })
}

fn annotation(log: &LogRecord, name: &str) -> Option<String> {
    log.attributes
        .get(&format!("{ANNOTATION_ATTRIBUTE_PREFIX}{name}"))
        .map(|text| truncate(text, ANNOTATION_CHARS_MAX))
        .filter(|text| !text.is_empty())
}

fn annotations_of(log: &LogRecord) -> Option<Box<Annotations>> {
    let first = |names: &[&str]| {
        let found = names.iter().find_map(|name| annotation(log, name));
        found.unwrap_or_default()
    };
    let found = Annotations {
        summary: first(&["summary"]),
        description: first(&["description", "message"]),
        runbook_url: first(&["runbook_url", "runbook"]),
    };
    (found != Annotations::default()).then(|| Box::new(found))
}

/// Joins the alert's name, annotations, rule expression and runbook link.
fn describe_alert(log: &LogRecord, name: &str) -> String {
    let annotation = |name: &str| annotation(log, name);
    let mut parts: Vec<String> = Vec::new();
    for part in ["summary", "description", "message"]
        .into_iter()
        .filter_map(annotation)
    {
        if !parts.contains(&part) {
            parts.push(part);
        }
    }
    let rule = log
        .attributes
        .get(EXPRESSION_ATTRIBUTE)
        .map(|rule| format!("rule: {}", truncate(rule, ANNOTATION_CHARS_MAX)));
    let runbook = annotation("runbook_url")
        .or_else(|| annotation("runbook"))
        .map(|runbook| format!("runbook: {runbook}"));
    parts.extend(rule.into_iter().chain(runbook));
    let name = truncate(name, ALERT_NAME_CHARS_MAX);
    if parts.is_empty() {
        name
    } else {
        format!("{name}: {}", parts.join("; "))
    }
}

fn truncate(text: &str, characters_max: usize) -> String {
    text.trim().chars().take(characters_max).collect()
}

fn label<'a>(log: &'a LogRecord, name: &str) -> Option<&'a str> {
    log.attributes
        .get(&format!("{LABEL_ATTRIBUTE_PREFIX}{name}"))
        .map(String::as_str)
        .filter(|text| !text.is_empty())
}

fn time_attribute(log: &LogRecord, attribute: &str) -> Option<Timestamp> {
    log.attributes.get(attribute)?.parse().ok().map(Timestamp)
}
