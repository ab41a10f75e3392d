//! Takes over the incidents that were open before this process started. No other component would
//! resolve them.

use crate::findings::is_episode_of_check;
use picket_core::anomaly::Anomaly;
use picket_core::facts::ClusterFacts;
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus, PortResult};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_detection::{Acceptance, Detector, IncidentEvent};
use std::collections::{BTreeMap, BTreeSet};

/// After telemetry has been current for this long, the agent has detected every ongoing problem
/// again.
pub(super) const REDETECTION_WAIT_MS: i64 = 60_000;
/// After a restart, the agent also waits for this many telemetry reports before it resolves old
/// incidents, because a baseline needs twelve to detect anomalies.
pub(super) const REDETECTION_WAIT_REPORTS: i64 = 12;
/// An alert expires when it has not been repeated for a little over this time.
const AHEAD_MAX_MS: i64 = 24 * 3_600_000;

/// Returns true if this process's clock may be so far ahead that alerts which still fire look expired.
/// The facts bear the coordinator's time.
pub(super) fn is_far_ahead(facts: Option<&ClusterFacts>, now: Timestamp) -> bool {
    facts.is_some_and(|facts| now.since_ms(facts.echo) > AHEAD_MAX_MS)
}

/// The incidents of one cluster that an earlier process left open.
#[derive(Debug, Default)]
pub(super) struct InheritedIncidents {
    /// Those that this process has not detected again.
    records: BTreeMap<IncidentId, IncidentRecord>,
    /// The earlier id, times and severity of the others, by the id that the correlator gave them.
    continued: BTreeMap<IncidentId, (IncidentId, Timestamp, Timestamp, Severity)>,
    /// The incidents with an intrusion that the last read found, also those that have ended.
    pub intrusions: Vec<Incident>,
    pub has_read: bool,
    /// Whether every ongoing problem has had the time to be detected again.
    pub has_waited: bool,
}

impl InheritedIncidents {
    /// Reads the open incidents of `agents` that are not `known`, and tells the detector about
    /// their anomalies.
    pub async fn read<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        agents: &[AgentKind],
        known: &[IncidentId],
        detector: &mut Detector,
        now: Timestamp,
    ) -> PortResult<()> {
        let all: Vec<_> = topics::INCIDENT.all().read(bus).await?.collect();
        let parts = open_parts(&all);
        for mut record in all {
            let incident = &record.incident;
            let is_ours = !record.is_from_api()
                && agents.contains(&incident.agent)
                && incident.service.cluster == *cluster;
            if is_ours && incident.has_intrusion() && !known.contains(&incident.id) {
                self.intrusions.push(incident.clone());
            }
            let is_open = incident.status == IncidentStatus::Open || parts.contains(&incident.id);
            if !is_ours || !is_open || known.contains(&incident.id) {
                self.records.remove(&incident.id);
                continue;
            }
            if record.backdate(now) {
                let topic = topics::INCIDENT.at(&record.incident.id);
                topic.put(bus, &record).await?;
            }
            let incident = &record.incident;
            if !self.records.contains_key(&incident.id) && !is_episode_of_check(&incident.id) {
                for anomaly in &incident.anomalies {
                    if !is_deleted(bus, &anomaly.service).await? {
                        detector.inherit_anomaly(anomaly);
                    }
                }
            }
            self.records.insert(incident.id.clone(), record);
        }
        self.has_read = true;
        Ok(())
    }

    pub fn incidents(&self) -> impl Iterator<Item = &Incident> {
        self.records.values().map(|record| &record.incident)
    }

    /// Forgets an episode that an agent continues.
    pub fn forget(&mut self, id: &IncidentId) -> Option<IncidentRecord> {
        self.records.remove(id)
    }

    /// Gives an incident that was detected again its earlier id and times, and returns the
    /// earlier record the first time. `is_known` says whether an agent has a case with an id.
    pub fn restore_identity(
        &mut self,
        event: &mut IncidentEvent,
        is_known: impl Fn(&IncidentId) -> bool,
    ) -> Option<IncidentRecord> {
        let (IncidentEvent::Opened(incident)
        | IncidentEvent::Updated(incident)
        | IncidentEvent::Resolved(incident)) = event;
        self.continued.retain(|_, (id, ..)| is_known(id));
        let is_new = incident.status == IncidentStatus::Open
            && !is_known(&incident.id)
            && !self.continued.contains_key(&incident.id);
        let mut record = None;
        let earlier = self.records.values();
        // This process saw the symptoms all at once, so it may blame another of their services.
        let earlier = earlier.filter(|earlier| is_new && is_same_fault(earlier, incident));
        let earlier = earlier.min_by_key(|earlier| earlier.incident.service != incident.service);
        if let Some(found) = earlier {
            let earlier = &found.incident;
            let by_outage = found
                .details()
                .down_since
                .map_or(Severity::Four, |_| Severity::Two);
            // The record has the severity that people see, which proposals must not inherit.
            let severity = if earlier.severity > earlier.least_severity().max(by_outage) {
                earlier.severity
            } else {
                Severity::Four
            };
            let identity = (
                earlier.id.clone(),
                earlier.opened_at,
                earlier.onset,
                severity,
            );
            record = self.records.remove(&identity.0);
            self.continued.insert(incident.id.clone(), identity);
        }
        if let Some((id, opened_at, onset, severity)) = self.continued.get(&incident.id) {
            (incident.id, incident.opened_at, incident.onset) = (id.clone(), *opened_at, *onset);
            incident.severity = incident.severity.more_severe(*severity);
        }
        record
    }

    /// Resolves the incident that a person has accepted, unless it has changed since.
    pub async fn accept<B: Bus>(
        &mut self,
        bus: &B,
        acceptance: &Acceptance,
        now: Timestamp,
    ) -> PortResult<()> {
        match self.records.get_mut(&acceptance.incident) {
            Some(record) if record.incident.updated_at <= acceptance.at => {
                record.decision = Some(acceptance.decision());
                self.resolve(bus, &acceptance.incident, now).await
            }
            _ => Ok(()),
        }
    }

    /// Resolves the incidents whose recovery the detector has measured.
    pub async fn resolve_recovered<B: Bus>(
        &mut self,
        bus: &B,
        detector: &Detector,
        now: Timestamp,
    ) -> PortResult<()> {
        let recovered = self
            .records
            .iter()
            // The episode of a check ends with its finding.
            .filter(|(id, _)| !is_episode_of_check(id))
            .filter(|(_, record)| detector.has_recovered(&record.incident.anomalies, now));
        let ids: Vec<IncidentId> = recovered.map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.resolve(bus, &id, now).await?;
        }
        Ok(())
    }

    pub async fn resolve<B: Bus>(
        &mut self,
        bus: &B,
        id: &IncidentId,
        now: Timestamp,
    ) -> PortResult<()> {
        if let Some(mut record) = self.records.get(id).cloned() {
            (record.incident.status, record.incident.updated_at) = (IncidentStatus::Resolved, now);
            (record.needs_person_since, record.quiet) = (None, None);
            topics::INCIDENT.at(id).put(bus, &record).await?;
            self.records.remove(id);
        }
        Ok(())
    }
}

/// Returns the merged incidents that an open one lists as broken by the same change. Each was a
/// case of its own, which goes on.
fn open_parts(records: &[IncidentRecord]) -> BTreeSet<IncidentId> {
    let open = records
        .iter()
        .filter(|record| record.incident.status == IncidentStatus::Open);
    let open: BTreeMap<_, _> = open.map(|record| (&record.incident.id, record)).collect();
    let is_part = |record: &&IncidentRecord| {
        let into = record.incident.merged_into.as_ref();
        let whole = into.and_then(|id| open.get(id));
        let mut listed = whole
            .into_iter()
            .flat_map(|whole| &whole.details().same_change);
        listed.any(|broken| {
            let has_offer = broken.offer.is_some() && broken.offer == record.entry;
            !broken.is_over && (broken.workload == record.incident.service || has_offer)
        })
    };
    let parts = records.iter().filter(is_part);
    parts.map(|record| record.incident.id.clone()).collect()
}

fn is_same_fault(record: &IncidentRecord, later: &Incident) -> bool {
    let earlier = &record.incident;
    // The record of a change also has the anomalies of its other cases.
    let is_united = !record.details().same_change.is_empty();
    let is_shared = |a: &Anomaly| {
        let mut all = later.anomalies.iter();
        !a.is_harmless()
            && (!is_united || a.service == earlier.service)
            && all.any(|b| (&a.service, a.symptom, &a.object) == (&b.service, b.symptom, &b.object))
    };
    earlier.agent == later.agent
        && !is_episode_of_check(&earlier.id)
        && ((&earlier.service, &earlier.fingerprint) == (&later.service, &later.fingerprint)
            || earlier.anomalies.iter().any(is_shared))
}

/// Returns true if the observer has published that the workload no longer exists.
async fn is_deleted<B: Bus>(bus: &B, service: &ServiceId) -> PortResult<bool> {
    let value = topics::SERVICE
        .of_service(service)
        .get_new(bus, &mut 0)
        .await?;
    Ok(
        value
            .is_some_and(|published| published.facts.is_none() && published.readings.api.is_none()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IncidentCase, samples};
    use picket_adapters::in_memory::InMemoryBus;
    use picket_detection::DetectionSettings;

    #[tokio::test]
    async fn resolves_incidents_from_before_restart() {
        let bus = InMemoryBus::default();
        let (mine, other) = (AgentKind::Sre, AgentKind::SecOps);
        let all = [
            ("old", mine, "east"),
            ("known", mine, "east"),
            ("theirs", other, "east"),
            ("there", mine, "west"),
            ("api-1", mine, "east"),
        ];
        for (id, agent, cluster) in all {
            let service = ServiceId::new(cluster, "shop", "cart");
            let incident = Incident {
                agent,
                services: vec![service.clone()],
                service,
                ..samples::incident(id)
            };
            let mut record = IncidentCase::new(incident, Timestamp(0), Timestamp(0)).record();
            record.needs_person_since = Some(Timestamp(5));
            let topic = topics::INCIDENT.at(&record.incident.id);
            topic.put(&bus, &record).await.unwrap();
        }
        let mut inherited = InheritedIncidents::default();
        let mut detector = Detector::new(DetectionSettings::default());
        let (east, now) = ("east".into(), Timestamp(9));
        inherited
            .read(&bus, &east, &[mine], &["known".into()], &mut detector, now)
            .await
            .unwrap();
        inherited
            .resolve_recovered(&bus, &detector, now)
            .await
            .unwrap();
        let mut needing = Vec::new();
        for value in bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await.unwrap() {
            let record: IncidentRecord = serde_json::from_slice(&value.value).unwrap();
            let needs_person = record.needs_person_since.is_some();
            assert_eq!(needs_person, record.incident.status == IncidentStatus::Open);
            needing.extend(needs_person.then(|| record.incident.id.to_string()));
        }
        needing.sort();
        assert_eq!(needing, ["api-1", "known", "theirs", "there"]);
    }
}
