//! Opens incidents for problems in the cluster's API. They need no telemetry, and end when the
//! workload is healthy again.

mod agents;
mod record;
mod same_change;
mod severity;
mod situation;

use super::first_scan::FirstScan;
use super::outbox::Outbox;
use super::paging::OpenOnCallPages;
use super::to_json_bytes;
use super::unused_routes::LostTraffic;
use agents::AgentIncidents;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::blind_spot::BlindSpot;
use picket_core::change::Suspect;
use picket_core::cluster_problem::{ApiFacts, ClusterProblem, Impact, SuspectedFailure};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{ProblemPage, Quiet};
use picket_core::ports::{Bus, PortResult};
use picket_core::severity::Severity;
use picket_core::steering::{IncidentRef, PageSetting};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;
use record::{incident_for_problem, page_for_problem};
use same_change::Part;
use situation::{Circumstances, trouble_of};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// If agents can see a problem, they get this much time to open the incident themselves.
const DIAGNOSIS_GRACE_MS: i64 = 60_000;
/// The maximum number of open incidents. If there are more problems, the gravest ones have them.
const INCIDENTS_MAX: usize = 500;

type Facts = BTreeMap<ServiceId, ServiceFacts>;

/// What the observer makes of one problem.
struct Judgement {
    /// `None` if the problem needs no incident of its own.
    record: Option<IncidentRecord>,
    /// Set if it belongs to the incident of another workload that the same change has broken.
    part: Option<Part>,
    page: Option<ProblemPage>,
}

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
    /// The severities that the agents' incidents must reach, and since when each workload is down.
    severities: BTreeMap<ServiceId, (Severity, Option<Timestamp>)>,
    /// The last suspects of each current problem. They stay after the change was taken back.
    suspects: BTreeMap<ServiceId, Vec<Suspect>>,
    /// The opening time of the oldest incident from the cluster's API on the bus.
    oldest: Option<Timestamp>,
    first_scan: FirstScan,
    paging: OpenOnCallPages,
    outbox: Outbox,
    has_read: bool,
    revision: u64,
    /// The number of problems that have given way to graver ones.
    left_out: usize,
    /// The workloads whose ready pods no request reaches.
    cut_off: BTreeSet<ServiceId>,
    /// The CronJobs that have succeeded after a failure.
    succeeded: BTreeSet<ServiceId>,
    /// As the coordinator last gave them.
    pub page_settings: Vec<PageSetting>,
    pub lost_traffic: LostTraffic,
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
        (self.left_out > 0).then(|| {
            BlindSpot::new(
                "problems_limit",
                format!(
                    "{} problems have no incident and no page, because {INCIDENTS_MAX} that are at least as severe have one.", self.left_out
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

    pub fn note_names(&mut self, names: &WorkloadNames) {
        if names.outdated_jobs.is_empty() {
            self.succeeded.remove(&names.workload);
        } else {
            self.succeeded.insert(names.workload.clone());
        }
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
        let is_cut_off = self.cut_off.contains(&problem.workload);
        self.agents.covering(problem, best, is_cut_off)
    }

    fn is_aftermath(&self, problem: &ClusterProblem, now: Timestamp) -> bool {
        let is_cut_off = self.cut_off.contains(&problem.workload);
        self.agents.has_resolved(problem, is_cut_off, now)
    }

    /// Returns true if an earlier observer, or this one, has an open incident about the workload.
    pub fn is_open(&self, workload: &ServiceId) -> bool {
        self.open.contains_key(workload)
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
        facts: Option<&Facts>,
        has_telemetry: bool,
        now: Timestamp,
    ) -> PortResult<()> {
        self.read_incidents(bus, cluster, now).await?;
        self.follow_problems(problems, facts, now);
        let earlier = |workload: &ServiceId| Some(self.open.get(workload)?.was_there_before);
        self.first_scan
            .update(bus, cluster, problems, earlier, self.oldest, now)
            .await?;
        self.note_severities(problems, facts);
        let leads = self.unite(problems, now);
        let facts_of = |workload: &ServiceId| facts.and_then(|facts| facts.get(workload));
        // The pods that replace broken ones show no problem while they start.
        let is_healthy = |workload: &ServiceId| {
            !self.seen_at.contains_key(workload)
                && facts_of(workload).is_none_or(|facts| facts.ready >= facts.desired)
        };
        let runs = |workload: &ServiceId| facts_of(workload).is_some_and(|facts| facts.ready > 0);
        let judge = |problem| self.judge(problem, &leads, facts, has_telemetry, now);
        let mut judged = Vec::from_iter(problems.iter().map(judge));
        let parts: Vec<_> = judged
            .iter_mut()
            .filter_map(|judgement| judgement.part.take())
            .collect();
        for judgement in &mut judged {
            if let Some(record) = &mut judgement.record {
                self.add_parts(record, &parts, now);
            }
        }
        // An incident whose new pods still start keeps its place like any other.
        let unlisted = self.open.iter();
        let unlisted = unlisted.filter(|(workload, _)| !self.seen_at.contains_key(*workload));
        judged.extend(unlisted.map(|(_, known)| {
            let mut record = known.clone();
            let mut others = record.details().same_change.iter();
            let is_starting = others.any(|broken| {
                !is_healthy(&broken.workload) && !self.seen_at.contains_key(&broken.workload)
            });
            if is_healthy(&record.incident.service) && !is_starting {
                record.incident.status = IncidentStatus::Resolved;
                record.has_recovered = record.incident.services.iter().any(runs)
                    || self.succeeded.contains(&record.incident.service)
                    || (record.incident.service.is_metrics() && has_telemetry);
            }
            Judgement {
                record: Some(record),
                part: None,
                page: None,
            }
        }));
        let left_out = make_room(&mut judged, &self.open);
        let mut recovered = BTreeSet::new();
        let mut due = Vec::new();
        for Judgement { record, page, .. } in judged {
            due.extend(page);
            let Some(mut record) = record else {
                continue;
            };
            let workload = record.incident.service.clone();
            if self.open.get(&workload) == Some(&record) {
                continue;
            }
            record.incident.updated_at = now;
            if record.incident.status == IncidentStatus::Open {
                self.open.insert(workload, record.clone());
            } else {
                (record.needs_person_since, record.quiet) = (None, None);
                self.open.remove(&workload);
                recovered.extend(record.has_recovered.then_some(workload));
            }
            let topic = IncidentRecord::topic(&record.incident.id);
            self.outbox.add(topic, to_json_bytes(&record));
        }
        if left_out > self.left_out {
            tracing::warn!(%cluster, left_out, "too many problems; the least severe get no incident");
        }
        self.left_out = left_out;
        let has_recovered = |workload: &ServiceId| {
            runs(workload) || recovered.contains(workload) || self.succeeded.contains(workload)
        };
        // A crash loop is a mere risk whenever its pods are ready for a moment.
        let risks = problems
            .iter()
            .filter(|problem| problem.impact == Impact::AtRisk && !is_crash(problem));
        let mut risks = BTreeSet::from_iter(risks.map(|problem| &problem.workload));
        // A team can ask to be paged for a risk.
        for page in &due {
            risks.remove(&page.workload);
        }
        let is_over = |workload: &ServiceId| is_healthy(workload) || risks.contains(workload);
        self.paging.update(due, is_over, has_recovered, now);
        // The incidents go first, because the notifier routes a page by its incident.
        self.outbox.flush(bus).await?;
        self.paging.flush(bus).await
    }

    fn follow_problems(
        &mut self,
        problems: &[ClusterProblem],
        facts: Option<&Facts>,
        now: Timestamp,
    ) {
        let facts_of = |problem: &ClusterProblem| facts?.get(&problem.workload);
        let cut_off = problems
            .iter()
            .filter(|problem| is_cut_off(problem, facts_of(problem)));
        self.cut_off = cut_off.map(|problem| problem.workload.clone()).collect();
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
    }

    fn judge(
        &self,
        problem: &ClusterProblem,
        leads: &BTreeMap<ServiceId, ServiceId>,
        facts: Option<&Facts>,
        has_telemetry: bool,
        now: Timestamp,
    ) -> Judgement {
        let workload = &problem.workload;
        let (known, covering) = (self.open.get(workload), self.covering(problem));
        let was_there_before = self.first_scan.predates_first_scan(workload);
        let (severity, is_outage) = self.severity(problem, facts);
        let mut record = incident_for_problem(problem, was_there_before, known, severity, now);
        record.suspects = self.suspects_of(workload).to_vec();
        let led = leads.iter().filter(|(_, lead)| *lead == workload);
        let services = &mut record.incident.services;
        services.extend(
            led.map(|(other, _)| other.clone())
                .filter(|other| !problem.affected.contains(other)),
        );
        let lead = leads.get(workload).and_then(|lead| self.open.get(lead));
        if let Some(lead) = lead {
            record.incident.id = lead.incident.id.clone();
        }
        let circumstances = Circumstances {
            severity,
            is_outage,
            has_telemetry,
            covering,
            has_paged: record.needs_person_since.is_some() || self.paging.is_open(workload),
        };
        let situation = self.situation(problem, circumstances, now);
        // People judge a page on the incident that it names.
        let shown = covering.or(lead);
        let named = IncidentRef::from(&shown.unwrap_or(&record).incident);
        let mut trouble = trouble_of(problem, &record, shown, situation.stake)
            .following(known.and_then(|known| known.trouble.as_ref()));
        record.quiet = trouble.why_quiet(&named, &situation, &self.page_settings, now);
        record.trouble = Some(trouble);
        let pages = !record
            .quiet
            .as_ref()
            .is_some_and(Quiet::holds_for_all_receivers);
        let is_agents_turn = !was_there_before
            && !pages
            && (self.handover_ends_at(problem).is_some_and(|at| now < at)
                || (self.is_visible(problem, has_telemetry)
                    && now.since_ms(problem.since) < DIAGNOSIS_GRACE_MS));
        let has_incident = known.is_some()
            || (covering.is_none()
                && !leads.contains_key(workload)
                && !is_agents_turn
                && !self.is_aftermath(problem, now));
        let page = (pages && (has_incident || covering.or(lead).is_some())).then(|| {
            let facts = facts.and_then(|facts| facts.get(workload));
            let mut page = page_for_problem(problem, &record, covering, facts, now);
            page.context.causes = self.causes_of(problem, facts);
            page
        });
        record.needs_person_since = pages.then(|| record.needs_person_since.unwrap_or(now));
        if let Some(agents) = covering {
            let decision = format!("Continued in incident {}", agents.incident.id);
            record = record.with_decision(Some(decision.into()));
            // A person who was asked to help keeps the incident that they know.
            if !circumstances.has_paged && !was_there_before {
                record.incident.status = IncidentStatus::Resolved;
                record.incident.merged_into = Some(agents.incident.id.clone());
            }
        }
        let part = leads.get(workload).map(|lead| Part {
            lead: lead.clone(),
            record: record.clone(),
        });
        Judgement {
            record: has_incident.then_some(record),
            part,
            page,
        }
    }

    /// Reads the agents' incidents, and after a start also those that an earlier observer has left
    /// open.
    async fn read_incidents<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> PortResult<()> {
        let is_first = !self.has_read;
        let incidents = topics::INCIDENT.all();
        for mut record in incidents.read_new(bus, &mut self.revision).await? {
            let is_backdated = record.backdate(now);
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
                    if is_backdated {
                        let topic = IncidentRecord::topic(&incident.id);
                        self.outbox.add(topic, to_json_bytes(&record));
                    }
                    self.open.insert(incident.service.clone(), record);
                }
            } else if !record.incident.is_episode() {
                self.agents.record(record);
            }
        }
        if is_first {
            self.paging.read_earlier(bus, cluster).await?;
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

/// Returns true if no request reaches the workload's ready pods, or those behind a Gateway.
fn is_cut_off(problem: &ClusterProblem, facts: Option<&ServiceFacts>) -> bool {
    problem.impact == Impact::Down
        && problem.symptom.is_none()
        && (!problem.affected.is_empty() || facts.is_some_and(|facts| facts.ready > 0))
}

/// Takes the incidents beyond the limit from the least severe problems, and returns their number.
/// Among equals, the new one gives way.
fn make_room(judged: &mut [Judgement], open: &BTreeMap<ServiceId, IncidentRecord>) -> usize {
    let mut claims = Vec::from_iter(judged.iter().enumerate().filter_map(|(index, judgement)| {
        let IncidentRecord {
            incident, quiet, ..
        } = judgement.record.as_ref()?;
        let may_page = !matches!(
            quiet,
            Some(Quiet::Informational | Quiet::BeforeInstallation)
        );
        let rank = (
            may_page,
            incident.severity,
            open.contains_key(&incident.service),
        );
        (incident.status == IncidentStatus::Open).then_some((Reverse(rank), index))
    }));
    claims.sort_unstable();
    let left_out = claims.get(INCIDENTS_MAX..).unwrap_or_default();
    for &(Reverse((.., is_open)), index) in left_out {
        let judgement = &mut judged[index];
        judgement.page = None;
        judgement.record = judgement
            .record
            .take()
            .filter(|_| is_open)
            .map(|mut record| {
                record.incident.status = IncidentStatus::Resolved;
                record.incident.has_given_way = true;
                record
            });
    }
    left_out.len()
}

#[cfg(test)]
mod tests;
