//! Detects rollouts from the pods of a service, because by default no telemetry source reports
//! them.

use super::ServiceState;
use crate::attribution::directory::{pod_template_hash, replica_set_template_hash};
use crate::intake::changes::{ChangeLog, log_attribute};
use picket_core::signal::{LogRecord, Resource};
use picket_core::time::Timestamp;

/// All pods of a service are expected to report within this time, in ms, or within 2.5 reporting
/// intervals if that is longer.
const REPORT_TIMEOUT_MS: i64 = 60_000;
/// Time in which a new pod is expected to become ready.
const POD_STARTUP_MAX_MS: i64 = 120_000;
/// Prefix of the message of the Kubernetes event for a `ReplicaSet` that was scaled up.
const SCALED_UP_EVENT_PREFIX: &str = "Scaled up replica set ";

impl ServiceState {
    /// Records the time of a report. A pod with a new version or a new template counts as a
    /// rollout.
    pub fn observe_resource(
        &mut self,
        resource: &Resource,
        at: Timestamp,
        is_metric: bool,
        changes: &mut ChangeLog,
    ) {
        self.last_seen = self.last_seen.max(at);
        self.arrival.record(is_metric, at);
        if is_metric {
            self.cadence.record_report(at);
        }
        self.known_since.get_or_insert(at);
        let Some(pod) = &resource.pod else { return };
        let known = self.pods.get_mut(pod);
        let is_new = known.is_none_or(|known| {
            let uid = resource.attributes.value("k8s.pod.uid");
            let is_replaced = uid.is_some_and(|uid| known.observe_uid(uid, at));
            self.pods_seen_since.take_if(|_| is_replaced);
            is_replaced
        });
        if let Some(version) = &resource.version
            && self.version.as_ref() != Some(version)
            && is_new
            && let Some(before) = self.version.replace(version.clone())
        {
            let what = format!("version {before} became {version}");
            let release = picket_core::details::Release {
                revision: None,
                version: Some(version.clone()),
                previous_version: Some(before),
            };
            changes.push_release(&self.id, self.arrival.local_time(at), what, release);
        }
        if let Some(template) = pod_template_hash(resource) {
            // A query over a long window can bring back a pod that has gone.
            self.observe_template(template, at, is_new.then_some(changes));
        }
    }

    /// Processes the event for a scaled-up `ReplicaSet`, which arrives before the new pods report.
    pub(super) fn observe_replica_set_scale_up(
        &mut self,
        log: &LogRecord,
        reason: &str,
        changes: &mut ChangeLog,
    ) {
        // `ChangeLog::observe_event` handles events that include a revision.
        if reason != "ScalingReplicaSet" || log_attribute(log, "k8s.deployment.revision").is_some()
        {
            return;
        }
        let set = log
            .body
            .strip_prefix(SCALED_UP_EVENT_PREFIX)
            .and_then(|rest| rest.split_whitespace().next());
        if let Some(template) = set.and_then(replica_set_template_hash) {
            self.observe_template(template, log.at, Some(changes));
        }
    }

    /// Returns true if the service has been known for long enough that an unknown pod is a new one.
    pub(super) fn have_all_pods_reported(&self, at: Timestamp) -> bool {
        let timeout_ms = self.cadence.timeout_ms(REPORT_TIMEOUT_MS);
        self.known_since
            .is_some_and(|since| at.since_ms(since) > timeout_ms)
    }

    /// Returns true if a rolling update explains why replicas have been missing for `short_ms`.
    /// The total time is limited, so that pods that are replaced again and again are reported.
    pub(super) fn is_replacing_pods(
        &self,
        stamped: Timestamp,
        short_ms: i64,
        desired: f64,
    ) -> bool {
        let mut appeared = self.pods.values().filter_map(|pod| pod.appeared);
        (short_ms as f64) < desired * POD_STARTUP_MAX_MS as f64
            && appeared.any(|at| stamped.since_ms(at) < POD_STARTUP_MAX_MS)
    }

    fn observe_template(&mut self, template: &str, at: Timestamp, changes: Option<&mut ChangeLog>) {
        let timeout_ms = self.cadence.timeout_ms(REPORT_TIMEOUT_MS);
        if let Some(last_report) = self.templates.get_mut(template)
            && at.since_ms(*last_report) <= timeout_ms
        {
            *last_report = at.max(*last_report);
            return;
        }
        let is_first = self.templates.is_empty();
        // Of the templates whose pods no longer report, keep only the newest, so that the return of
        // its pods after an outage does not count as a rollout.
        let newest = self.templates.values().max().copied();
        self.templates.retain(|_, last_report| {
            Some(*last_report) == newest || at.since_ms(*last_report) <= timeout_ms
        });
        let is_back = self.templates.insert(template.to_owned(), at).is_some();
        let is_rollout = self.have_all_pods_reported(at) && !is_first && !is_back;
        if let Some(changes) = changes.filter(|_| is_rollout) {
            changes.push_rollout(&self.id, self.arrival.local_time(at), template);
        }
    }
}
