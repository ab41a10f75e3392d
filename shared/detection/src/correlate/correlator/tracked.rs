//! One incident with the anomalies that belong to it.

use super::StandaloneRiskKey;
use crate::correlate::roots::Roots;
use crate::correlate::symptoms::{
    holds_incident_open, importance, is_informational, is_only_evidence, is_undone_work,
    responsible_agent, specificity_rank,
};
use picket_core::anomaly::{Anomaly, SHARED_FAULT, Symptom};
use picket_core::decided::{Decided, Question};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::graph::ServiceGraph;
use picket_core::harm::Harm;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::severity::{Severity, assess_severity, has_impact};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of graph edges stored with an incident.
const SUBGRAPH_EDGES_MAX: usize = 400;
/// An incident names the rules for this many of its services. A storm has hundreds with one rule.
const DECIDED_MAX: usize = 20;
/// Service, symptom, peer, object, and the alert or the pod of an intrusion.
type AnomalyKey = (
    ServiceId,
    Symptom,
    Option<ServiceId>,
    Option<String>,
    Option<String>,
);

#[derive(Clone, Debug)]
pub(super) struct TrackedIncident {
    pub incident: Incident,
    pub subject: StandaloneRiskKey,
    pub root_symptom: Symptom,
    pub members: BTreeMap<AnomalyKey, Anomaly>,
    pub last_active: Timestamp,
    /// When anomalies were last traced to the root service.
    pub root_seen: Timestamp,
    pub reported: Timestamp,
    /// Whether evidence of a recovery is missing.
    pub awaits_recovery: bool,
    /// Whether the metrics that would show its end are lost.
    pub is_out_of_sight: bool,
    /// Whether a limit has dropped what would show its end.
    pub has_lost_evidence: bool,
    /// Whether it is more than informational, and the severity that people see.
    pub gravity: (bool, Severity),
    /// For each member with harm: the harm before its newest bout.
    bouts: BTreeMap<AnomalyKey, Harm>,
    /// The members whose harm this round has confirmed.
    confirmed: BTreeSet<AnomalyKey>,
    /// Whether harm has begun, ended, or changed its urgency or route since the last report.
    has_news: bool,
}

impl TrackedIncident {
    pub(super) fn new(
        id: IncidentId,
        root: ServiceId,
        subject: StandaloneRiskKey,
        root_symptom: Symptom,
        fingerprint: String,
        now: Timestamp,
    ) -> Self {
        let incident = Incident {
            id,
            agent: responsible_agent(root_symptom),
            fingerprint,
            services: vec![root.clone()],
            service: root,
            severity: Severity::Four,
            opened_at: now,
            onset: now,
            updated_at: now,
            status: IncidentStatus::Open,
            anomalies: Vec::new(),
            merged_into: None,
            has_given_way: false,
            decided: Vec::new(),
            subgraph: Vec::new(),
        };
        Self {
            incident,
            subject,
            root_symptom,
            members: BTreeMap::new(),
            last_active: now,
            root_seen: now,
            reported: now,
            awaits_recovery: false,
            is_out_of_sight: false,
            has_lost_evidence: false,
            gravity: (false, Severity::Four),
            bouts: BTreeMap::new(),
            confirmed: BTreeSet::new(),
            has_news: false,
        }
    }

    /// Removes alerts that no longer fire. Measured anomalies are kept.
    pub(super) fn drop_resolved_alerts(&mut self, reported: &[Anomaly]) {
        let reported: BTreeSet<AnomalyKey> = reported.iter().map(anomaly_key).collect();
        self.members
            .retain(|key, anomaly| anomaly.alert_level().is_none() || reported.contains(key));
    }

    /// Adds or updates anomalies. Returns true if one of them is new.
    pub(super) fn add_anomalies(&mut self, anomalies: Vec<Anomaly>) -> bool {
        let mut has_new = false;
        for mut anomaly in anomalies {
            let key = anomaly_key(&anomaly);
            match self.members.get(&key) {
                // `close_round` marks the harm as ended.
                Some(known) if anomaly.is_harmless() && !known.is_harmless() => continue,
                Some(_) => {}
                None => {
                    if !self.make_room_for(&anomaly) {
                        continue;
                    }
                    has_new = true;
                }
            }
            let known = self.members.remove(&key);
            let known = known.filter(|known| known.is_harmless() == anomaly.is_harmless());
            if let Some(harm) = anomaly.confirmed_harm() {
                anomaly.harm = Some(self.whole_harm(&key, anomaly.onset, harm, known.as_ref()));
            }
            // Its value counts the victims, of which some may have an incident of their own by now.
            if let Some(known) = known.as_ref().filter(|_| anomaly.symptom == SHARED_FAULT) {
                anomaly.value = anomaly.value.max(known.value);
            }
            anomaly.onset = known.map_or(anomaly.onset, |known| known.onset.min(anomaly.onset));
            self.members.insert(key, anomaly);
        }
        has_new
    }

    /// Returns false if the incident is full. The least important anomaly gives way.
    fn make_room_for(&mut self, anomaly: &Anomaly) -> bool {
        // The last place is for a shared cause that becomes clear late.
        let spare = usize::from(anomaly.symptom != SHARED_FAULT);
        if self.members.len() + spare < Incident::ANOMALIES_MAX {
            return true;
        }
        let least = self.members.values().min_by_key(|a| importance(a));
        let key = least
            .filter(|least| importance(least) < importance(anomaly))
            .map(anomaly_key);
        key.is_some_and(|key| self.members.remove(&key).is_some())
    }

    /// Adds a member's earlier bouts to `newest`, which counts only from `onset`.
    fn whole_harm(
        &mut self,
        key: &AnomalyKey,
        onset: Timestamp,
        newest: &Harm,
        known: Option<&Anomaly>,
    ) -> Harm {
        let so_far = known.and_then(Anomaly::confirmed_harm);
        self.confirmed.insert(key.clone());
        self.has_news |= so_far.is_none_or(|old| {
            (old.urgency, old.goes_on, &old.route)
                != (newest.urgency, newest.goes_on, &newest.route)
        });
        let earlier = self.bouts.entry(key.clone()).or_default();
        if known.is_none_or(|known| onset > known.last_seen) {
            *earlier = so_far.cloned().unwrap_or_default();
        }
        let bad = earlier.bad + newest.bad;
        Harm {
            bad,
            all: earlier.all + newest.all,
            late_ms: newest.late_ms
                + (earlier.late_ms - newest.late_ms) * earlier.bad / bad.max(1.0),
            ..newest.clone()
        }
    }

    /// Takes over the members of another incident, and returns that incident.
    pub(super) fn absorb(&mut self, other: Self) -> Incident {
        self.incident.severity = self.incident.severity.more_severe(other.incident.severity);
        self.add_anomalies(other.members.into_values().collect());
        self.bouts.extend(other.bouts);
        other.incident
    }

    /// Keeps only the harm from before the resolution. It adds up, but is no evidence for the
    /// recurrence and does not date it.
    pub(super) fn reopen(&mut self, group: &[Anomaly]) {
        self.incident.status = IncidentStatus::Open;
        self.incident.has_given_way = false;
        self.has_lost_evidence = false;
        self.members.retain(|_, a| a.confirmed_harm().is_some());
        for anomaly in group.iter().filter(|a| !a.is_harmless()) {
            if let Some(known) = self.members.get_mut(&anomaly_key(anomaly)) {
                known.onset = anomaly.onset;
            }
        }
    }

    /// Marks the harm that this round has not confirmed as ended. Returns true if the harm needs a
    /// report: it has news, or it lasts and the last report `is_stale`.
    pub(super) fn close_round(&mut self, is_stale: bool) -> bool {
        let confirmed = std::mem::take(&mut self.confirmed);
        for (key, member) in &mut self.members {
            let is_over =
                !self.is_out_of_sight && !member.is_harmless() && !confirmed.contains(key);
            if let Some(harm) = member.harm.as_mut().filter(|_| is_over) {
                self.has_news |= std::mem::take(&mut harm.goes_on);
            }
        }
        self.bouts.retain(|key, _| self.members.contains_key(key));
        self.has_news || (is_stale && !confirmed.is_empty())
    }

    /// Returns its faults other than work that is left undone.
    pub(super) fn other_faults(&self) -> impl Iterator<Item = &Anomaly> {
        (self.members.values()).filter(|a| holds_incident_open(a) && !is_undone_work(a))
    }

    pub(super) fn is_only_undone_work(&self) -> bool {
        self.other_faults().next().is_none() && self.members.values().any(is_undone_work)
    }

    /// Rebuilds the incident from its anomalies. Returns true if its services, root or severity
    /// changed, or if its harm has news.
    pub(super) fn rebuild_incident(
        &mut self,
        graph: &ServiceGraph,
        facts: Option<&ClusterFacts>,
    ) -> bool {
        let mut anomalies: Vec<Anomaly> = self.members.values().cloned().collect();
        anomalies.sort_by_key(|a| (a.onset, anomaly_key(a)));
        let incident = &mut self.incident;
        let root = incident.service.clone();
        let mut services = vec![root.clone()];
        for anomaly in &anomalies {
            if !services.contains(&anomaly.service) {
                services.push(anomaly.service.clone());
            }
        }
        let counted = || anomalies.iter().filter(|a| !is_only_evidence(a));
        let symptoms: BTreeSet<Symptom> = counted().map(|a| a.symptom).collect();
        let degraded: BTreeSet<&ServiceId> = counted()
            .filter(|a| has_impact(a.symptom))
            .map(|a| &a.service)
            .collect();
        let graded = match &self.subject {
            // A risk with its own incident, such as an expiring certificate, gets a severity that
            // does not depend on other faults of its service.
            Some((symptom, _)) => {
                if has_impact(*symptom) {
                    Severity::Three
                } else {
                    Severity::Four
                }
            }
            None => {
                let symptoms: Vec<Symptom> = symptoms.into_iter().collect();
                // If there are only alerts and the service is unknown, the alerts' own severity
                // decides.
                let plain = ServiceFacts::default();
                let known = facts.and_then(|f| f.services.get(&root));
                let has_only_alerts = counted().all(|a| a.alert_level().is_some());
                assess_severity(
                    &symptoms,
                    degraded.len(),
                    known.or_else(|| has_only_alerts.then_some(&plain)),
                )
            }
        };
        // The coordinator's rules know neither undone work nor objectives.
        let graded = match anomalies.iter().any(|a| a.confirmed_harm().is_some()) {
            true => graded.more_severe(Severity::Three),
            false => graded,
        };
        let reported = anomalies.iter().filter_map(Anomaly::alert_level).max();
        let severity = reported
            .map_or(graded, |level| graded.more_severe(level.severity()))
            .more_severe(incident.severity);
        let moved = incident.services.first() != Some(&root);
        if moved {
            self.root_symptom = root_symptom(&root, &anomalies);
            incident.agent = responsible_agent(self.root_symptom);
            incident.fingerprint =
                incident_fingerprint(&root, self.root_symptom, self.subject.as_ref());
        }
        let changed =
            moved || incident.services.len() != services.len() || incident.severity != severity;
        if changed || incident.subgraph.is_empty() {
            incident.subgraph = graph.calls_around(&services);
            incident.subgraph.truncate(SUBGRAPH_EDGES_MAX);
        }
        incident.onset = counted()
            .map(|a| a.onset)
            .min()
            .unwrap_or(incident.onset)
            .min(incident.opened_at);
        incident.severity = severity;
        incident.services = services;
        incident.anomalies = anomalies;
        let of_outage = incident.outage().map_or(Severity::Four, |_| Severity::Two);
        let least = of_outage.max(incident.least_severity());
        let may_page = !incident.anomalies.iter().all(is_informational);
        self.gravity = (may_page, severity.more_severe(least));
        std::mem::take(&mut self.has_news) || changed
    }

    /// Records the rule that holds each service in the incident. One that has recovered keeps its last.
    pub(super) fn note_rules(&mut self, roots: &Roots) {
        let earlier = std::mem::take(&mut self.incident.decided);
        let root = &self.incident.service;
        let decided = self.incident.services.iter().filter_map(|service| {
            let question = if service == root {
                Question::Blame
            } else {
                Question::Belongs
            };
            let is_same = |one: &&Decided| one.workload == *service && one.question == question;
            let rule = roots.rule(service, root).filter(|_| self.subject.is_none());
            let current = rule.map(|rule| Decided::new(question, rule, service));
            current.or_else(|| earlier.iter().find(is_same).cloned())
        });
        self.incident.decided = decided.take(DECIDED_MAX).collect();
    }

    /// Returns true if a group of anomalies is a recurrence of this resolved incident.
    pub(super) fn is_recurrence(
        &self,
        root: &ServiceId,
        subject: &StandaloneRiskKey,
        group: &[Anomaly],
    ) -> bool {
        &self.incident.service == root
            && &self.subject == subject
            && group
                .iter()
                .any(|a| &a.service == root && a.symptom == self.root_symptom)
    }
}

pub(super) fn anomaly_key(anomaly: &Anomaly) -> AnomalyKey {
    // The key of an alert must not change when the alert is attributed to a node.
    let peer = anomaly
        .peer
        .clone()
        .filter(|_| anomaly.alert_level().is_none());
    let pod = anomaly.pod.as_ref().filter(|_| anomaly.is_intrusion());
    (
        anomaly.service.clone(),
        anomaly.symptom,
        peer,
        anomaly.object.clone(),
        anomaly
            .alert
            .as_deref()
            .or(pod.map(String::as_str))
            .map(str::to_owned),
    )
}

/// Returns the most specific symptom of the root cause service, or of its callers if that service
/// shows none.
pub(super) fn root_symptom(root: &ServiceId, anomalies: &[Anomaly]) -> Symptom {
    let most_specific = |own: bool| {
        anomalies
            .iter()
            .filter(|a| !own || &a.service == root)
            .min_by_key(|a| (specificity_rank(a), a.onset))
            .map(|a| a.symptom)
    };
    most_specific(true)
        .or_else(|| most_specific(false))
        .unwrap_or(Symptom::JointlyUnusual)
}

pub(super) fn incident_fingerprint(
    root: &ServiceId,
    symptom: Symptom,
    subject: Option<&(Symptom, Option<String>)>,
) -> String {
    match subject.and_then(|(_, object)| object.as_deref()) {
        Some(object) => format!("{root}|{symptom}|{object}"),
        None => format!("{root}|{symptom}"),
    }
}
