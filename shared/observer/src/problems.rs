//! Opens incidents for problems in the cluster's API. They need no telemetry, and end when the
//! workload is healthy again.

mod agents;
mod same_change;

use super::first_scan::FirstScan;
use super::outbox::Outbox;
use super::paging::OpenOnCallPages;
use super::to_json_bytes;
use agents::AgentIncidents;
use picket_core::action::Digest;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::blind_spot::BlindSpot;
use picket_core::case_decision::CaseDecision;
use picket_core::change::{Suspect, WayBack};
use picket_core::cluster_problem::{ApiFacts, ClusterProblem, Impact, SuspectedFailure};
use picket_core::details::Details;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{AgentKind, ClusterName, IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{PageContext, ProblemPage};
use picket_core::ports::{Bus, PortResult};
use picket_core::severity::{Severity, assess_severity};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::{BTreeMap, BTreeSet};

/// If agents can see a problem, they get this much time to open the incident themselves.
const DIAGNOSIS_GRACE_MS: i64 = 60_000;
/// If agents can see a problem, nobody is paged before this time, because an agent may still take over.
const PAGE_GRACE_MS: i64 = 2 * 60_000;
/// The SRE agent learns of a change that it can take back from the observer. It gets this share of
/// each grace period from then on, however old the problem is.
const SUSPECT_GRACE_DIVISOR: i64 = 2;
/// A person is paged for a problem that lasts this long in the hands of an agent, which may have
/// stopped. A repair and its grading take less.
const REPAIR_MS_MAX: i64 = 15 * 60_000;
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
    agents: AgentIncidents,
    /// When this observer first saw each current problem.
    seen_at: BTreeMap<ServiceId, Timestamp>,
    /// The workloads that have had a ready pod since they were last meant to have none.
    served: BTreeSet<ServiceId>,
    /// The current problems that the agents' incidents need.
    evidence: BTreeMap<ServiceId, ClusterProblem>,
    /// The last suspects of each current problem. They stay after the change was taken back.
    suspects: BTreeMap<ServiceId, Vec<Suspect>>,
    /// The opening time of the oldest incident from the cluster's API on the bus.
    oldest: Option<Timestamp>,
    first_scan: FirstScan,
    paging: OpenOnCallPages,
    outbox: Outbox,
    has_read: bool,
    revision: u64,
}

impl ProblemIncidents {
    pub fn evidence_of(&self, workload: &ServiceId) -> Vec<String> {
        let problem = self.evidence.get(workload).into_iter();
        problem
            .flat_map(|one| std::iter::once(&one.summary).chain(&one.evidence))
            .cloned()
            .collect()
    }

    pub fn facts_of(&self, workload: &ServiceId) -> Option<Box<ApiFacts>> {
        self.evidence.get(workload)?.facts.clone()
    }

    pub fn blind_spot(&self) -> Option<BlindSpot> {
        (self.open.len() >= INCIDENTS_MAX).then(|| {
            BlindSpot::new(
                "problems_limit",
                format!(
                    "{INCIDENTS_MAX} broken workloads have an incident; further ones get none."
                ),
                "Repair or delete broken workloads, or narrow `mesh.clusters[].namespaces`.",
            )
        })
    }

    pub fn service_of_incident(&self, id: &IncidentId) -> Option<&ServiceId> {
        self.agents.service_of(id)
    }

    pub fn anomalies_of_agents(&self) -> impl Iterator<Item = &Anomaly> {
        self.agents.measured_anomalies()
    }

    /// Returns true while an agent sees a shared fault that reaches a workload on these nodes.
    pub fn is_amid_shared_fault(&self, workload: &ServiceId, nodes: &BTreeSet<String>) -> bool {
        self.agents.exposes(workload, nodes)
    }

    /// Takes the suspects for the next update.
    pub fn note_suspects(&mut self, failures: &BTreeMap<ServiceId, SuspectedFailure>) {
        for (workload, failure) in failures.iter().filter(|(_, one)| one.problem.is_some()) {
            self.suspects
                .insert(workload.clone(), failure.suspects.clone());
        }
    }

    fn suspects_of(&self, workload: &ServiceId) -> &[Suspect] {
        let known = || Some(&self.open.get(workload)?.suspects);
        let suspects = self.suspects.get(workload).or_else(known);
        suspects.map_or(&[], Vec::as_slice)
    }

    fn covering(&self, problem: &ClusterProblem) -> Option<&IncidentRecord> {
        let best = self.suspects_of(&problem.workload).first();
        self.agents.covering(problem, best)
    }

    /// Makes the next update publish the open incidents and pages again.
    pub fn forget_published(&mut self) {
        for record in self.open.values() {
            let topic = IncidentRecord::topic(&record.incident.id);
            self.outbox.add(topic, to_json_bytes(record));
        }
        self.first_scan.forget_published();
        self.paging.forget_published();
    }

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
        let evidence_of = |problem: &ClusterProblem| (problem.workload.clone(), problem.clone());
        // Only an incident needs it, and each change of it is a message on the bus.
        let in_incidents = problems
            .iter()
            .filter(|problem| is_crash(problem) || self.covering(problem).is_some());
        self.evidence = in_incidents.take(INCIDENTS_MAX).map(evidence_of).collect();
        let broken: BTreeSet<&ServiceId> =
            problems.iter().map(|problem| &problem.workload).collect();
        self.agents
            .forget_resolved(|workload| broken.contains(workload), now);
        self.seen_at.retain(|workload, _| broken.contains(workload));
        self.suspects
            .retain(|workload, _| broken.contains(workload));
        for workload in &broken {
            self.seen_at.entry((*workload).clone()).or_insert(now);
        }
        if let Some(facts) = facts {
            self.served
                .retain(|workload| facts.get(workload).is_some_and(|known| known.desired > 0));
            for (workload, _) in facts.iter().filter(|(_, known)| known.ready > 0) {
                if !self.served.contains(workload) {
                    self.served.insert(workload.clone());
                }
            }
        }
        let earlier = |workload: &ServiceId| {
            self.open
                .get(workload)
                .map(|record| record.was_there_before)
        };
        self.first_scan
            .update(bus, cluster, problems, earlier, self.oldest, now)
            .await?;
        let facts_of = |workload: &ServiceId| facts.and_then(|facts| facts.get(workload));
        // The pods that replace broken ones show no problem while they start.
        let is_healthy = |workload: &ServiceId| {
            !broken.contains(workload)
                && facts_of(workload).is_none_or(|facts| facts.ready >= facts.desired)
        };
        let runs = |workload: &ServiceId| facts_of(workload).is_some_and(|facts| facts.ready > 0);
        let leads = self.leads(problems, now);
        let mut room = INCIDENTS_MAX.saturating_sub(self.open.len());
        let (mut changed, mut due) = (Vec::new(), Vec::new());
        for problem in problems {
            let workload = &problem.workload;
            let (known, covering) = (self.open.get(workload), self.covering(problem));
            let was_there_before = self.first_scan.predates_first_scan(workload);
            let suspects = self.suspects_of(workload);
            let has_remedy = suspects.first().is_some_and(|best| {
                matches!(best.way_back, WayBack::Revert(_) | WayBack::OwnRemedy)
            });
            let is_agents_turn = |grace_ms: i64| {
                let is_visible = is_seen_by_agents || is_crash(problem) || has_remedy;
                let is_handed_over = has_remedy
                    && now.since_ms(self.seen_at[workload]) < grace_ms / SUSPECT_GRACE_DIVISOR;
                !was_there_before
                    && (is_handed_over || (is_visible && now.since_ms(problem.since) < grace_ms))
            };
            // A node is down if a workload is down with it.
            let has_served = self.served.contains(workload)
                || (workload.kind() == Some("Node") && !was_there_before);
            let mut record =
                incident_for_problem(problem, was_there_before, known, facts_of(workload), now);
            let is_down = has_served && problem.impact == Impact::Down;
            if is_down && record.incident.severity < Severity::Two {
                record.incident.severity = Severity::Two;
                record.worsened_at = known.map(|_| now);
            }
            record.suspects = suspects.to_vec();
            let led = leads.iter().filter(|(_, lead)| *lead == workload);
            let services = &mut record.incident.services;
            services.extend(led.map(|(other, _)| other.clone()));
            let lead = leads.get(workload).and_then(|lead| self.open.get(lead));
            if let Some(lead) = lead {
                record.incident.id = lead.incident.id.clone();
            }
            let is_handled = covering.is_some() || self.agents.is_acting_on(workload);
            let is_overdue = now.since_ms(self.seen_at[workload]) >= REPAIR_MS_MAX;
            let has_asked = known.is_some_and(|known| known.needs_person_since.is_some());
            let is_left_to_person = match is_handled {
                true => is_overdue,
                false => has_asked || !is_agents_turn(PAGE_GRACE_MS),
            };
            let has_incident = known.is_some()
                || (room > 0
                    && covering.is_none()
                    && !leads.contains_key(workload)
                    && !is_agents_turn(DIAGNOSIS_GRACE_MS)
                    && !self.agents.has_resolved(problem, now));
            let is_escalated = covering.is_some_and(|agents| agents.needs_person_since.is_some());
            // The page about the cause speaks for its victims.
            let is_victim = is_escalated
                && covering.is_some_and(|agents| {
                    agents.incident.service != *workload
                        && agents.incident.services.contains(workload)
                });
            if record.needs_person_since.is_some()
                && !is_victim
                && (has_incident || covering.or(lead).is_some())
                && (is_left_to_person || is_escalated)
            {
                due.extend(page_for_problem(problem, &record, covering));
            }
            if let Some(agents) = covering {
                let decision = format!("Continued in incident {}", agents.incident.id);
                record = record.with_decision(Some(decision.into()));
                // A person who was asked to help keeps the incident that they know.
                if !has_asked && !was_there_before {
                    record.incident.status = IncidentStatus::Resolved;
                    record.incident.merged_into = Some(agents.incident.id.clone());
                    record.needs_person_since = None;
                }
            }
            record.needs_person_since.take_if(|_| !is_left_to_person);
            if has_incident && known != Some(&record) {
                room -= usize::from(known.is_none());
                changed.push(record);
            }
        }
        for record in self
            .open
            .values()
            .filter(|record| is_healthy(&record.incident.service))
        {
            let incident = Incident {
                status: IncidentStatus::Resolved,
                ..record.incident.clone()
            };
            changed.push(IncidentRecord {
                has_recovered: runs(&incident.service),
                incident,
                needs_person_since: None,
                ..record.clone()
            });
        }
        for mut record in changed {
            record.incident.updated_at = now;
            let topic = IncidentRecord::topic(&record.incident.id);
            self.outbox.add(topic, to_json_bytes(&record));
            let workload = record.incident.service.clone();
            match record.incident.status {
                IncidentStatus::Open => drop(self.open.insert(workload, record)),
                IncidentStatus::Resolved => drop(self.open.remove(&workload)),
            }
        }
        self.outbox.flush(bus).await?;
        self.paging
            .update(bus, cluster, due, is_healthy, runs, now)
            .await
    }

    /// Reads the agents' incidents, and after a start also those that an earlier observer has left
    /// open.
    async fn read_incidents<B: Bus>(&mut self, bus: &B, cluster: &ClusterName) -> PortResult<()> {
        let is_first = !self.has_read;
        let incidents = topics::INCIDENT.all();
        for record in incidents.read_new(bus, &mut self.revision).await? {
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
            } else if !record.incident.is_episode() {
                self.agents.record(record);
            }
        }
        self.has_read = true;
        Ok(())
    }
}

/// Returns true for the problems that agents see without any telemetry.
fn is_crash(problem: &ClusterProblem) -> bool {
    matches!(
        problem.symptom,
        Some(Symptom::OomKilled | Symptom::CrashLoop)
    )
}

/// Returns the on-call page for a problem, if its own incident or the agent's incident that covers
/// it has severity 1 or 2.
fn page_for_problem(
    problem: &ClusterProblem,
    own: &IncidentRecord,
    covering: Option<&IncidentRecord>,
) -> Option<ProblemPage> {
    let incident = &covering.unwrap_or(own).incident;
    let severity = incident.severity.more_severe(own.incident.severity);
    let next_step = own.suspects.first().map(|suspect| {
        let what = suspect.sentence(problem.since);
        match (&suspect.repeated_by, &suspect.way_back) {
            (Some(actor), _) => format!("stop {actor}, which repeats this change: {what}"),
            (None, WayBack::Command(command)) => format!("{what}. To take it back: {command}"),
            (None, _) => format!("{what}. Take it back as the incident shows"),
        }
    });
    (severity.number() <= PAGING_SEVERITY_THRESHOLD).then(|| ProblemPage {
        workload: problem.workload.clone(),
        incident: incident.id.clone(),
        severity,
        summary: problem.summary.clone(),
        next_step: next_step.unwrap_or_else(|| problem.next_step.clone()),
        since: problem.since,
        over_at: None,
        sent_by_agent: covering.is_some_and(|record| record.needs_person_since.is_some()),
        has_recovered: false,
        is_about_action: false,
        context: PageContext::default(),
    })
}

/// Returns the incident of a problem. One that is `known` keeps its id, opening time and worst severity.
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
    let mut facts = facts.cloned().unwrap_or(unknown);
    // Pods that no request reaches are ready, and of no use.
    if problem.impact == Impact::Down && problem.symptom.is_none() {
        facts.ready = 0;
    }
    let symptoms: Vec<_> = problem.symptom.into_iter().collect();
    let severity = assess_severity(&symptoms, 1, Some(&facts));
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
        fault: None,
        harm: None,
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
        details: Details {
            is_filled: problem.facts.is_some(),
            api: problem.facts.clone(),
            ..Details::default()
        },
    };
    let asks_since = known
        .and_then(|known| known.needs_person_since)
        .unwrap_or(now);
    let before = if was_there_before {
        "The problem began before Picket's first scan. "
    } else {
        ""
    };
    let advice = format!("{before}Next: {}", problem.next_step);
    IncidentRecord {
        incident: Incident {
            id,
            agent: AgentKind::Sre,
            fingerprint: format!("{workload}|{}", problem.reason),
            services: vec![workload.clone()],
            severity: known.map_or(severity, |one| one.incident.severity.more_severe(severity)),
            opened_at,
            onset: known.map_or(problem.since, |known| known.incident.onset),
            updated_at: known.map_or(now, |known| known.incident.updated_at),
            status: IncidentStatus::Open,
            anomalies: symptoms.into_iter().map(anomaly).collect(),
            merged_into: None,
            subgraph: Vec::new(),
            service: workload.clone(),
        },
        diagnosis: Some(diagnosis),
        decision: None,
        entry: None,
        needs_person_since: (!was_there_before && problem.impact != Impact::AtRisk)
            .then_some(asks_since),
        worsened_at: known.and_then(|known| {
            let has_worsened = severity > known.incident.severity;
            has_worsened.then_some(now).or(known.worsened_at)
        }),
        was_there_before,
        suspects: Vec::new(),
        investigation: None,
        has_recovered: false,
    }
    .with_decision(Some(CaseDecision::LeftToPerson(advice)))
}

#[cfg(test)]
mod tests;
