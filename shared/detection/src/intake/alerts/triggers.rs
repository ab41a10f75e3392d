//! The alerts that playbooks wait for: which workload each is about, and whether it still fires.

use super::{ALERT_NAME_CHARS_MAX, AlertTracker, FiringAlert, label, truncate};
use crate::attribution::directory::WorkloadDirectory;
use picket_core::alert::Level;
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use picket_core::playbook::{Playbooks, Trigger};
use picket_core::signal::{LogRecord, Resource};
use picket_core::time::Timestamp;
use picket_core::trigger::TriggerState;

/// An alert with one of these is about that object, even if Picket does not know it.
const OBJECT_LABELS: [&str; 10] = [
    "deployment",
    "statefulset",
    "daemonset",
    "cronjob",
    "job_name",
    "workload",
    "persistentvolumeclaim",
    "k8s_deployment_name",
    "k8s_statefulset_name",
    "k8s_daemonset_name",
];
/// These may name the workload if the label that the gateway chose does not. The surest comes first.
const HINT_LABELS: [&str; 15] = [
    "kube_deployment",
    "destination_workload",
    "owner_name",
    "service",
    "service_name",
    "kubernetes_name",
    "app",
    "app_kubernetes_io_name",
    "label_app",
    "label_app_kubernetes_io_name",
    "k8s_app",
    "application",
    "job",
    "instance",
    "container",
];
const NAMESPACE_LABELS: [&str; 5] = [
    "namespace",
    "kubernetes_namespace",
    "k8s_namespace_name",
    "kube_namespace",
    "destination_workload_namespace",
];

/// What the labels say about the workload. The playbooks and the cluster's names may arrive later.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    resource: Resource,
    /// Empty if no label names one.
    namespace: String,
    hints: Vec<String>,
    /// Once true, the workload stays: the repair replaces the pod by which it was found.
    is_found: bool,
}

impl Subject {
    pub(super) fn of(log: &LogRecord) -> Self {
        let value =
            |name: &&str| label(log, &format!("exported_{name}")).or_else(|| label(log, name));
        let (resource, named) = (&log.resource, &log.resource.service);
        let is_exact = resource.pod.is_some() || OBJECT_LABELS.iter().find_map(value).is_some();
        // Containers of many workloads share a name, so that label counts only without another name.
        let labels = HINT_LABELS
            .iter()
            .filter(|name| !is_exact && (**name != "container" || named.kind().is_some()));
        let namespace = Some(named.namespace.as_str())
            .filter(|name| !name.is_empty())
            .or_else(|| NAMESPACE_LABELS.iter().find_map(value))
            // The Prometheus Operator names a job `NAMESPACE/NAME`.
            .or_else(|| (!is_exact).then_some(value(&"job")?.split_once('/')?.0));
        Self {
            resource: resource.clone(),
            namespace: namespace.unwrap_or_default().to_owned(),
            hints: labels
                .filter_map(value)
                .map(|text| truncate(text, ALERT_NAME_CHARS_MAX))
                .collect(),
            is_found: false,
        }
    }

    /// The directory looks in other namespaces if it does not know one. No action may follow from that.
    fn allows(&self, workload: &ServiceId) -> bool {
        self.namespace.is_empty() || self.namespace == workload.namespace
    }

    fn find(&self, directory: &WorkloadDirectory) -> Option<ServiceId> {
        let near = ServiceId::new(self.resource.service.cluster.clone(), &self.namespace, "");
        let hinted = self.hints.iter().filter_map(|hint| {
            let name = hint.rsplit('/').next()?;
            let host = name.rsplit_once(':').map_or(name, |(host, _)| host);
            directory
                .resolve_callee(&near, host.trim_matches(['[', ']']))
                .cloned()
        });
        let mut all = directory.resolve(&self.resource).into_iter().chain(hinted);
        all.find(|one| directory.contains(one) && self.allows(one))
    }
}

impl FiringAlert {
    pub(super) fn is_about(&self, workload: &ServiceId) -> bool {
        self.service == *workload && self.subject.allows(workload)
    }
}

impl AlertTracker {
    pub fn set_playbooks(&mut self, playbooks: &Playbooks) {
        let awaited = playbooks
            .listed
            .iter()
            .filter_map(|one| match &one.playbook.trigger {
                Trigger::Alert { name } => Some((name.clone(), one.playbook.selector.clone())),
                Trigger::Harm { .. } => None,
            });
        self.awaited = awaited.collect();
    }

    /// Finds the workloads of the awaited alerts. One that names none belongs to the workload of its
    /// playbooks, if they select only one.
    pub fn place_awaited(&mut self, directory: &WorkloadDirectory) {
        for alert in self.firing.values_mut().chain(self.resolved.values_mut()) {
            let awaiting = self.awaited.iter().filter(|(name, selector)| {
                *name == alert.name && selector.reaches_cluster(&alert.service.cluster)
            });
            let selectors = Vec::from_iter(awaiting.map(|(_, selector)| selector));
            let selects = |one: &ServiceId| selectors.iter().any(|selector| selector.matches(one));
            let subject = &mut alert.subject;
            if !selectors.is_empty()
                && !subject.is_found
                && alert.symptom != Symptom::NodeUnavailable
            {
                if let Some(workload) = subject.find(directory) {
                    (alert.service, subject.is_found) = (workload, true);
                } else if subject.resource.service.kind() == Some("Alert") {
                    let mut selected = directory
                        .workloads()
                        .filter(|one| subject.allows(one) && selects(one));
                    match (selected.next(), selected.next()) {
                        (Some(only), None) => alert.service = only.clone(),
                        // It may have no pod during its repair.
                        (None, _) => {}
                        _ => alert.service = subject.resource.service.clone(),
                    }
                } else if !subject.allows(&alert.service) {
                    alert.service = subject.resource.service.clone();
                }
            }
            alert.is_awaited = selects(&alert.service);
            // Its incident would go to the SecOps agent, which has no playbooks.
            if alert.is_awaited && alert.symptom == Symptom::CertificateExpiring {
                alert.symptom = Symptom::AlertFiring;
            }
        }
    }

    pub fn alerting_workloads(&self) -> impl Iterator<Item = &ServiceId> {
        self.firing.values().map(|alert| &alert.service)
    }

    pub fn state(&self, workload: &ServiceId, name: &str, now: Timestamp) -> TriggerState {
        let is_it = |alert: &&FiringAlert| alert.name == name && alert.is_about(workload);
        let firing = self.firing.values().filter(is_it);
        let current = firing.filter(|alert| now.since_ms(alert.last_seen) <= super::EXPIRY_MS);
        if let Some(since) = current.map(|alert| alert.since.min(now)).min() {
            return TriggerState::Holds { since };
        }
        // Alertmanager resolves all alerts when Prometheus stops.
        let is_silent = self
            .heartbeats
            .values()
            .any(|one| one.missing_since(now).is_some());
        match self
            .resolved
            .values()
            .filter(is_it)
            .max_by_key(|alert| alert.last_seen)
        {
            Some(last) if !is_silent => TriggerState::Ended {
                is_of_pod: last.pod.is_some(),
            },
            _ => TriggerState::Unknown,
        }
    }

    pub fn leading(&self, workload: &ServiceId) -> Option<&str> {
        let own = self
            .firing
            .values()
            .filter(|alert| alert.counts() && alert.is_about(workload));
        let ranked = own.map(|alert| {
            (
                alert.symptom == Symptom::AlertFiring,
                alert.level,
                alert.since,
                alert.name.as_str(),
            )
        });
        let (is_teams, level, _, name) = ranked.max()?;
        (is_teams || level > Level::Info).then_some(name)
    }
}
