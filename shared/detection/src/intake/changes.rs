//! Remembers the changes that telemetry reports, such as rollouts and scaling.

use picket_core::details::Release;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind};
use picket_core::signal::LogRecord;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of changes that are remembered.
const CHANGES_MAX: usize = 1_000;
/// Events, versions and new pods within this time, in ms, belong to the same rollout.
const SAME_ROLLOUT_WINDOW_MS: i64 = 120_000;

/// Recent changes of all services.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeLog {
    changes: VecDeque<ChangeEvent>,
    revisions: BTreeMap<ServiceId, (i64, i64)>,
}

impl ChangeLog {
    pub fn push(&mut self, service: &ServiceId, kind: ChangeKind, at: Timestamp, what: String) {
        self.record(service, kind, at, what, None);
    }

    pub fn push_release(&mut self, service: &ServiceId, at: Timestamp, what: String, of: Release) {
        self.record(service, ChangeKind::Deployment, at, what, Some(of));
    }

    fn record(
        &mut self,
        service: &ServiceId,
        kind: ChangeKind,
        at: Timestamp,
        what: String,
        release: Option<Release>,
    ) {
        // The same text twice within a minute is the same change, because events are repeated and
        // pods report one after the other.
        let again =
            self.changes.iter().rev().any(|c| {
                &c.service == service && c.what == what && at.since_ms(c.at).abs() < 60_000
            });
        if again {
            return;
        }
        if self.changes.len() >= CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(ChangeEvent {
            service: service.clone(),
            kind,
            at,
            what,
            release,
        });
    }

    /// Records a rollout that shows only in new pods, unless another source has already reported it
    /// in more detail.
    pub fn push_rollout(&mut self, service: &ServiceId, at: Timestamp, template: &str) {
        let is_rollout =
            |c: &&ChangeEvent| &c.service == service && c.kind == ChangeKind::Deployment;
        if !self
            .changes
            .iter()
            .rev()
            .filter(is_rollout)
            .any(|c| at.since_ms(c.at).abs() < SAME_ROLLOUT_WINDOW_MS)
        {
            self.push(
                service,
                ChangeKind::Deployment,
                at,
                format!("pods of a new revision ({template}) rolled out"),
            );
        }
    }

    /// Records a Kubernetes event about a rollout or the scaling of a service. `at` is the time of
    /// the event on the local clock.
    pub fn observe_event(
        &mut self,
        log: &LogRecord,
        service: &ServiceId,
        reason: &str,
        at: Timestamp,
    ) {
        let revision =
            log_attribute(log, "k8s.deployment.revision").and_then(|r| r.parse::<i64>().ok());
        match (reason, revision) {
            ("ScalingReplicaSet", Some(revision)) => {
                let known = self.revisions.get(service).copied();
                if known.is_none_or(|(now, _)| now != revision) {
                    let before = known.map_or(revision - 1, |(now, _)| now);
                    self.revisions.insert(service.clone(), (revision, before));
                    let version = log
                        .resource
                        .version
                        .as_deref()
                        .map_or_else(String::new, |v| format!(" ({v})"));
                    let release = Release {
                        revision: Some(revision),
                        version: log.resource.version.as_deref().map(str::to_owned),
                        previous_version: None,
                    };
                    let what = format!("revision {revision}{version} rolled out");
                    self.push_release(service, at, what, release);
                }
            }
            ("ScalingReplicaSet" | "SuccessfulRescale", None) => {
                let body: String = log.body.chars().take(200).collect();
                self.push(
                    service,
                    ChangeKind::Scaling,
                    at,
                    if body.is_empty() {
                        "replicas were scaled".to_owned()
                    } else {
                        body
                    },
                );
            }
            _ => {}
        }
    }

    pub fn changes_since(&self, since: Timestamp) -> Vec<ChangeEvent> {
        let mut found: Vec<_> = self
            .changes
            .iter()
            .filter(|c| c.at >= since)
            .cloned()
            .collect();
        found.sort_by_key(|c| c.at);
        found
    }

    /// Returns the current and the previous revision, if events have reported them.
    pub fn current_and_previous_revision(&self, service: &ServiceId) -> Option<(i64, i64)> {
        self.revisions
            .get(service)
            .copied()
            .filter(|(_, before)| *before >= 1)
    }
}

/// Returns an attribute of a log record, or else of its resource.
pub(crate) fn log_attribute<'a>(log: &'a LogRecord, key: &str) -> Option<&'a str> {
    log.attributes
        .value(key)
        .or_else(|| log.resource.attributes.value(key))
}
