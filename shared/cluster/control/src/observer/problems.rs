//! Opens incidents for problems in the cluster's API. They need no telemetry, and end when an
//! agent's incident names the cause.

use super::first_scan::FirstScan;
use super::paging::OpenOnCallPages;
use super::to_json_bytes;
use picket_core::action::Digest;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::ProblemPage;
use picket_core::ports::{Bus, PortResult};
use picket_core::severity::assess_severity;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// If agents have telemetry, they get this much time to find the cause first.
const DIAGNOSIS_GRACE_MS: i64 = 60_000;
/// The maximum number of open incidents. If there are more problems, the worst ones get an
/// incident.
const INCIDENTS_MAX: usize = 500;
/// The criticality tier of a service that has none configured.
const DEFAULT_TIER: u8 = 2;
/// The observer pages immediately for incidents of this severity or worse. Severity 1 is the most
/// severe.
const PAGING_SEVERITY_THRESHOLD: u8 = 2;
/// The anomaly score given to problems that the cluster's API reports directly.
const API_ANOMALY_SCORE: f64 = 10.0;

/// The incidents that this observer publishes on the bus.
#[derive(Debug, Default)]
pub(super) struct ProblemIncidents {
    open: BTreeMap<ServiceId, IncidentRecord>,
    /// The workloads of the agents' open incidents with a known cause.
    explained: BTreeMap<IncidentId, Vec<ServiceId>>,
    /// When an agent last resolved an incident with a known cause, for each workload that still has
    /// a problem.
    explained_until: BTreeMap<ServiceId, Timestamp>,
    /// The agents' open incidents that need an operator.
    escalated: BTreeMap<IncidentId, Incident>,
    /// The opening time of the oldest incident from the cluster's API on the bus.
    oldest: Option<Timestamp>,
    first_scan: FirstScan,
    paging: OpenOnCallPages,
    revision: u64,
}

impl ProblemIncidents {
    /// Opens, changes and resolves incidents to match `problems`, which are sorted by impact.
    pub async fn update<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        problems: &[ClusterProblem],
        facts: Option<&BTreeMap<ServiceId, ServiceFacts>>,
        is_seen_by_agents: bool,
        now: Timestamp,
    ) -> PortResult<()> {
        self.read_incidents(bus, cluster).await?;
        self.explained_until
            .retain(|workload, _| problems.iter().any(|problem| problem.workload == *workload));
        let earlier = |workload: &ServiceId| {
            self.open
                .get(workload)
                .map(|record| record.was_there_before)
        };
        self.first_scan
            .update(bus, cluster, problems, earlier, self.oldest, now)
            .await?;
        let is_due = |problem: &&ClusterProblem| {
            let is_open = self.open.contains_key(&problem.workload);
            let must_wait = is_seen_by_agents
                && !self.first_scan.predates_first_scan(&problem.workload)
                && !is_open
                && now.since_ms(problem.since) < DIAGNOSIS_GRACE_MS;
            !must_wait
                && !self
                    .explained
                    .values()
                    .flatten()
                    .any(|workload| *workload == problem.workload)
                && !self.is_resolved_crash(problem)
        };
        let wanted: BTreeMap<&ServiceId, &ClusterProblem> = problems
            .iter()
            .filter(is_due)
            .take(INCIDENTS_MAX)
            .map(|problem| (&problem.workload, problem))
            .collect();
        let mut changed = Vec::new();
        for (workload, problem) in &wanted {
            let known = self.open.get(*workload);
            let was_there_before = self.first_scan.predates_first_scan(workload);
            let record = incident_for_problem(
                problem,
                was_there_before,
                known,
                facts.and_then(|facts| facts.get(*workload)),
                now,
            );
            if known != Some(&record) {
                changed.push(record);
            }
        }
        for record in self
            .open
            .values()
            .filter(|record| !wanted.contains_key(&record.incident.service))
        {
            let incident = Incident {
                status: IncidentStatus::Resolved,
                ..record.incident.clone()
            };
            changed.push(IncidentRecord {
                incident,
                needs_person_since: None,
                ..record.clone()
            });
        }
        for mut record in changed {
            record.incident.updated_at = now;
            bus.put(
                &IncidentRecord::topic(&record.incident.id),
                to_json_bytes(&record),
            )
            .await?;
            let workload = record.incident.service.clone();
            match record.incident.status {
                IncidentStatus::Open => drop(self.open.insert(workload, record)),
                IncidentStatus::Resolved => drop(self.open.remove(&workload)),
            }
        }
        let due = problems
            .iter()
            .filter_map(|problem| self.page_for_problem(problem))
            .collect();
        self.paging.update(bus, cluster, due, problems, now).await
    }

    /// Returns true for an OOM kill or crash that an agent's resolved incident already covered, if
    /// all pods are ready again. The cluster's API keeps showing such a problem for up to an hour.
    fn is_resolved_crash(&self, problem: &ClusterProblem) -> bool {
        problem.impact == Impact::AtRisk
            && matches!(
                problem.symptom,
                Some(Symptom::OomKilled | Symptom::CrashLoop)
            )
            && self
                .explained_until
                .get(&problem.workload)
                .is_some_and(|until| problem.since <= *until)
    }

    /// Returns the on-call page for a problem that began after Picket's first scan, if the
    /// problem's own incident or an agent's incident has severity 1 or 2 and needs an operator.
    fn page_for_problem(&self, problem: &ClusterProblem) -> Option<ProblemPage> {
        let workload = &problem.workload;
        if self.first_scan.predates_first_scan(workload) || problem.impact == Impact::AtRisk {
            return None;
        }
        let own = self
            .open
            .get(workload)
            .filter(|record| record.needs_person_since.is_some())
            .map(|record| &record.incident);
        let is_severe =
            |incident: &&Incident| incident.severity.number() <= PAGING_SEVERITY_THRESHOLD;
        let agents = self
            .escalated
            .values()
            .find(|incident| incident.services.contains(workload));
        let incident = own.filter(is_severe).or(agents.filter(is_severe))?;
        Some(ProblemPage {
            workload: workload.clone(),
            incident: incident.id.clone(),
            severity: incident.severity,
            summary: problem.summary.clone(),
            next_step: problem.next_step.clone(),
            since: problem.since,
            over_at: None,
            sent_by_agent: agents.is_some(),
        })
    }

    /// Reads the agents' incidents, and after a start also those that an earlier observer has left
    /// open.
    async fn read_incidents<B: Bus>(&mut self, bus: &B, cluster: &ClusterName) -> PortResult<()> {
        let is_first = self.revision == 0;
        for value in bus
            .latest(IncidentRecord::TOPIC_PREFIX, self.revision)
            .await?
        {
            self.revision = self.revision.max(value.revision);
            let Ok(record) = serde_json::from_slice::<IncidentRecord>(&value.value) else {
                continue;
            };
            let incident = &record.incident;
            let is_open = incident.status == IncidentStatus::Open;
            if incident.service.cluster != *cluster {
                continue;
            }
            if record.is_from_api() {
                self.oldest = Some(
                    self.oldest
                        .map_or(incident.opened_at, |oldest| oldest.min(incident.opened_at)),
                );
                if is_first && is_open {
                    self.open.insert(incident.service.clone(), record);
                }
                continue;
            }
            let names_cause = record
                .diagnosis
                .as_ref()
                .is_some_and(|diagnosis| matches!(diagnosis.verdict, Verdict::Cause { .. }));
            let was_explained = self.explained.remove(&incident.id).is_some();
            if is_open && names_cause {
                self.explained
                    .insert(incident.id.clone(), incident.services.clone());
            } else if !is_open && (names_cause || was_explained) {
                self.explained_until.extend(
                    incident
                        .services
                        .iter()
                        .map(|workload| (workload.clone(), incident.updated_at)),
                );
            }
            if is_open && record.needs_person_since.is_some() {
                self.escalated.insert(incident.id.clone(), incident.clone());
            } else {
                self.escalated.remove(&incident.id);
            }
        }
        Ok(())
    }
}

/// Returns the incident of a problem. Keeps its id and its opening time if it is already `known`.
fn incident_for_problem(
    problem: &ClusterProblem,
    was_there_before: bool,
    known: Option<&IncidentRecord>,
    facts: Option<&ServiceFacts>,
    now: Timestamp,
) -> IncidentRecord {
    let workload = problem.workload.clone();
    let new_id = || {
        format!(
            "{}{}-{}",
            IncidentRecord::API_ID_PREFIX,
            &Digest::of(workload.to_string().as_bytes()).0[..12],
            now.0
        )
        .into()
    };
    let id: IncidentId = known.map_or_else(new_id, |known| known.incident.id.clone());
    let opened_at = known.map_or(now, |known| known.incident.opened_at);
    let is_ready = u32::from(problem.impact != Impact::Down);
    let unknown = ServiceFacts {
        tier: DEFAULT_TIER,
        ready: is_ready,
        total: 1,
        desired: 1,
        ..ServiceFacts::default()
    };
    let symptoms: Vec<_> = problem.symptom.into_iter().collect();
    let anomaly = |symptom| Anomaly {
        service: workload.clone(),
        pod: None,
        symptom,
        detector: DetectorKind::Direct,
        series: problem.reason.clone(),
        score: API_ANOMALY_SCORE,
        direction: Direction::Up,
        value: 1.0,
        expected: 0.0,
        onset: problem.since,
        last_seen: problem.since,
        peer: None,
        object: None,
        alert: None,
    };
    let texts = std::iter::once(&problem.reason).chain(&problem.evidence);
    let evidence = (1..).zip(texts).map(|(number, text)| Evidence {
        id: format!("e{number}"),
        source: EvidenceSource::Facts,
        text: text.clone(),
        weight: 0.0,
        at: problem.since,
    });
    let diagnosis = Diagnosis {
        incident: id.clone(),
        at: opened_at,
        verdict: Verdict::Abstained {
            why: Abstention::LeftToPerson,
        },
        confidence: 0.0,
        evidence: evidence.collect(),
        ranking: Vec::new(),
        documents: Vec::new(),
        reasoner: "the cluster's API".to_owned(),
        sentence: problem.summary.clone(),
        latency_ms: 0.0,
        cost_usd: 0.0,
        opinions: Vec::new(),
    };
    let asks_since = known
        .and_then(|known| known.needs_person_since)
        .unwrap_or(now);
    let before = if was_there_before {
        "The problem began before Picket's first scan. "
    } else {
        ""
    };
    IncidentRecord {
        incident: Incident {
            id,
            agent: AgentKind::Sre,
            fingerprint: format!("{workload}|{}", problem.reason),
            services: vec![workload.clone()],
            severity: assess_severity(&symptoms, 1, Some(facts.unwrap_or(&unknown))),
            opened_at,
            onset: problem.since,
            updated_at: known.map_or(now, |known| known.incident.updated_at),
            status: IncidentStatus::Open,
            anomalies: symptoms.into_iter().map(anomaly).collect(),
            subgraph: Vec::new(),
            service: workload.clone(),
        },
        diagnosis: Some(diagnosis),
        decision: Some(format!("{before}Next: {}", problem.next_step)),
        entry: None,
        needs_person_since: (!was_there_before && problem.impact != Impact::AtRisk)
            .then_some(asks_since),
        was_there_before,
    }
}

#[cfg(test)]
mod tests;
