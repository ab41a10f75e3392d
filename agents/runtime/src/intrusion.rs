//! Joins a security event with what else is known about its workload.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::finding::Finding;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind, Incident};
use std::collections::VecDeque;

/// Maximum number of events of ended incidents that an agent remembers.
const EARLIER_EVENTS_MAX: usize = 1_000;
/// Maximum number of findings, and of earlier events, that one incident lists.
const LISTED_MAX: usize = 5;

pub(crate) fn is_security_event(anomaly: &Anomaly) -> bool {
    anomaly.symptom == Symptom::SecurityFinding
}

/// The security events of ended incidents, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct EarlierEvents(VecDeque<Anomaly>);

impl EarlierEvents {
    pub fn record(&mut self, ended: &Incident) {
        for event in ended.anomalies.iter().filter(|a| is_security_event(a)) {
            self.0.retain(|known| !is_same(known, event));
            self.0.push_back(event.clone());
        }
        self.0
            .drain(..self.0.len().saturating_sub(EARLIER_EVENTS_MAX));
    }

    /// Lists a workload's events, its worst findings, its last rollout and its earlier events.
    pub fn describe_workload(
        &self,
        incident: &Incident,
        service: &ServiceId,
        mut findings: Vec<&Finding>,
        changes: &[ChangeEvent],
    ) -> Vec<String> {
        let is_own = |event: &&Anomaly| is_security_event(event) && event.service == *service;
        let events: Vec<_> = incident.anomalies.iter().filter(is_own).collect();
        let current = events.iter().map(|event| describe_event("event", event));
        let mut texts: Vec<_> = current.collect();
        findings.sort_by_key(|finding| finding.order());
        texts.extend(findings.iter().take(LISTED_MAX).map(|finding| {
            let (id, severity, summary) = (&finding.id, finding.severity, &finding.summary);
            format!("finding {id} of {} ({severity}): {summary}", service.name)
        }));
        let rollouts = changes
            .iter()
            .filter(|change| change.service == *service && change.kind == ChangeKind::Deployment);
        texts.extend(rollouts.max_by_key(|change| change.at).map(|last| {
            let (name, at) = (&service.name, last.at.to_rfc3339());
            format!("last rollout of {name}, at {at}: {}", last.what)
        }));
        let earlier = self.0.iter().rev().filter(is_own);
        let earlier = earlier.filter(|old| !events.iter().any(|event| is_same(old, event)));
        let earlier = earlier.take(LISTED_MAX);
        texts.extend(earlier.map(|event| describe_event("earlier event", event)));
        texts
    }
}

fn is_same(a: &Anomaly, b: &Anomaly) -> bool {
    (&a.service, &a.object, a.onset) == (&b.service, &b.object, b.onset)
}

fn describe_event(title: &str, event: &Anomaly) -> String {
    let place = event.pod.as_ref().unwrap_or(&event.service.name);
    let rule = event.object.as_ref().unwrap_or(&event.series);
    format!(
        "{title} in {place}, at {}: {rule}",
        event.onset.to_rfc3339()
    )
}
