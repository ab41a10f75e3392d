//! Writes the incident and the page of a problem.

use super::situation::BACKSTOP_MS;
use super::{ProblemIncidents, is_cut_off};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction};
use picket_core::case_decision::CaseDecision;
use picket_core::change::{Suspect, WayBack};
use picket_core::cluster_problem::ClusterProblem;
use picket_core::details::Details;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{AgentKind, IncidentId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{PageContext, ProblemPage, cause_of_harm, cause_of_place, keys_of_write};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::{PageLines, quote};
use std::collections::BTreeSet;

/// The anomaly score given to problems that the cluster's API reports directly.
const API_ANOMALY_SCORE: f64 = 10.0;

impl ProblemIncidents {
    /// Returns the keys by which the problem's page shares a cause with others.
    pub(super) fn causes_of(
        &self,
        problem: &ClusterProblem,
        facts: Option<&ServiceFacts>,
    ) -> BTreeSet<String> {
        let workload = &problem.workload;
        let unreached = is_cut_off(problem, facts).then_some(workload);
        let victims = problem.affected.iter().chain(unreached);
        let mut causes: BTreeSet<_> = victims.map(cause_of_harm).collect();
        // Unlike a Gateway, a node also explains why a workload has no pods.
        if workload.kind() == Some("Node") {
            let victims = problem.affected.iter();
            causes.extend(victims.map(|victim| cause_of_place(AgentKind::Sre, victim)));
        }
        if let Some(best) = self.suspects_of(workload).first()
            && !best.is_hinted
            && !self.has_earlier_fault(workload, best)
            && !self
                .covering(problem)
                .is_some_and(|record| best.is_later_than(&record.incident, record.trouble.as_ref()))
        {
            causes.extend(keys_of_write(best));
        }
        causes
    }
}

fn next_step(problem: &ClusterProblem, suspect: Option<&Suspect>) -> String {
    // The problem of a drain names all its nodes.
    let Some(suspect) = suspect.filter(|_| problem.workload.kind() != Some("Node")) else {
        return problem.next_step.clone();
    };
    match (&suspect.repeated_by, &suspect.way_back) {
        (Some(_), _)
        | (None, WayBack::Command(_) | WayBack::ThroughOwner { .. } | WayBack::Restore(_)) => {
            suspect.next_step(problem.since)
        }
        _ => format!("{}. {}", suspect.sentence(problem.since), problem.next_step),
    }
}

fn summary_with_error(problem: &ClusterProblem) -> String {
    let error = problem.facts.as_ref().and_then(|facts| facts.last_words());
    match error.filter(|error| !problem.summary.contains(error.as_str())) {
        Some(error) => format!("{}. Its last output: {}", problem.summary, quote(&error)),
        None => problem.summary.clone(),
    }
}

/// `own` is the problem's incident, and `covering` that of an agent which deals with it.
pub(super) fn page_for_problem(
    problem: &ClusterProblem,
    own: &IncidentRecord,
    covering: Option<&IncidentRecord>,
    facts: Option<&ServiceFacts>,
    now: Timestamp,
) -> ProblemPage {
    let shown = covering.unwrap_or(own);
    // The workloads of one change lose their requests one after another.
    let is_part = covering.is_some_and(|record| !record.details().same_change.is_empty());
    let cut_off_at = (is_cut_off(problem, facts) && !is_part).then_some(problem.since);
    let agent_paged_at = covering.and_then(|record| record.needs_person_since);
    // The agent's incident does not show this rise, so its mute must not cover it.
    let is_graver = own.incident.severity > shown.incident.severity;
    ProblemPage {
        workload: problem.workload.clone(),
        incident: shown.incident.id.clone(),
        severity: shown.incident.severity.max(own.incident.severity),
        summary: summary_with_error(problem),
        next_step: next_step(problem, own.suspects.first()),
        since: problem.since,
        over_at: None,
        sent_by_agent: agent_paged_at.is_some(),
        has_recovered: false,
        is_about_action: false,
        context: PageContext {
            is_agents_turn: !is_graver
                && agent_paged_at.is_some_and(|at| now.since_ms(at).abs() < BACKSTOP_MS),
            worsened_at: is_graver.then_some(now).or(shown.worsened_at),
            cut_off_at,
            is_masked: true,
            sources: Some(own.sources()),
            lines: Some(Box::new(PageLines::of_problem(
                own,
                &summary_with_error(problem),
            ))),
            ..PageContext::default()
        },
    }
}

/// Returns the incident of a problem. One that is `known` keeps its id, opening time and worst severity.
pub(super) fn incident_for_problem(
    problem: &ClusterProblem,
    was_there_before: bool,
    known: Option<&IncidentRecord>,
    severity: Severity,
    now: Timestamp,
) -> IncidentRecord {
    let workload = problem.workload.clone();
    let new_id = || format!("{}{}", IncidentRecord::api_id_prefix(&workload), now.0).into();
    let id: IncidentId = known.map_or_else(new_id, |known| known.incident.id.clone());
    let opened_at = known.map_or(now, |known| known.incident.opened_at);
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
        // The rest may tell of changes, and of the other workloads that suffer.
        about: (number == 1).then(|| workload.clone()),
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
            ..Details::filled()
        },
    };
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
            services: std::iter::once(&workload)
                .chain(&problem.affected)
                .cloned()
                .collect(),
            severity: known.map_or(severity, |record| {
                record.incident.severity.more_severe(severity)
            }),
            opened_at,
            onset: known.map_or(problem.since, |known| known.incident.onset),
            updated_at: known.map_or(now, |known| known.incident.updated_at),
            status: IncidentStatus::Open,
            anomalies: problem.symptom.into_iter().map(anomaly).collect(),
            merged_into: None,
            has_given_way: false,
            decided: Vec::new(),
            subgraph: Vec::new(),
            service: workload.clone(),
        },
        diagnosis: Some(diagnosis),
        decision: None,
        entry: None,
        needs_person_since: known.and_then(|known| known.needs_person_since),
        quiet: None,
        trouble: None,
        worsened_at: known.and_then(|known| {
            let has_worsened = severity > known.incident.severity;
            has_worsened.then_some(now).or(known.worsened_at)
        }),
        was_there_before,
        pods_now: Vec::new(),
        suspects: Vec::new(),
        investigation: None,
        has_recovered: false,
    }
    .with_decision(Some(CaseDecision::LeftToPerson(advice)))
}
