//! Acts as the operator who reviews diagnoses in a simulated run: compares them with the ground
//! truth, and promotes agents that qualify for more autonomy.

use picket_core::coordination::{Answer, Command};
use picket_core::diagnosis::{Diagnosis, Verdict};
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::outcome::Adjudication;
use picket_core::phase::{Phase, PhaseState};
use picket_core::ports::{Coordinator, PortResult};
use picket_core::time::Timestamp;
use picket_loadtest::report::DETECTION_GRACE_MS;
use picket_loadtest::truth::TruthRecord;
use std::collections::BTreeMap;
use std::fmt;

/// Event time from the opening of an incident until its diagnosis is compared with the ground
/// truth.
const JUDGE_AFTER_MS: i64 = 60_000;
/// Minimum number of days in Assist before promotion to Autonomous. Real operators would also wait
/// after the first approval.
const ASSIST_DAYS_MIN: i64 = 7;

/// One period in which an incident was open. A reopened incident starts a new period, which is
/// judged separately.
#[derive(Clone, Debug)]
struct IncidentOpenPeriod {
    number: u32,
    agent: AgentKind,
    service: ServiceId,
    at: Timestamp,
    /// The first diagnosis that named a cause, because Picket would act on it. Until there is one,
    /// the latest abstention.
    scored: Option<Diagnosis>,
    is_open: bool,
    is_judged: bool,
}

/// An agent's autonomy phase at the end of a run, with its accuracy and its promotions.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct AgentAutonomyReport {
    pub seed: u64,
    pub agent: AgentKind,
    /// The agent's autonomy phase at the end of the run.
    pub phase: Phase,
    /// Number of reviewed incidents for which the agent named a cause.
    pub episodes: u32,
    /// Number of reviewed incidents with a correct diagnosis.
    pub correct: u32,
    /// Number of judged incidents in which the agent abstained.
    pub abstained: u32,
    /// Anytime-valid lower bound of the agent's accuracy.
    pub accuracy_low: f64,
    /// Share of judged incidents with a named cause.
    pub coverage: f64,
    /// Unmet requirements for promotion to the next autonomy phase.
    pub missing: Vec<String>,
    /// The agent's promotions and demotions, in order.
    pub steps: Vec<AutonomyPhaseChange>,
}

#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct AutonomyPhaseChange {
    /// Seconds since the start of the run, in event time.
    pub at_s: f64,
    /// The new autonomy phase.
    pub to: Phase,
    pub because: String,
}

impl fmt::Display for AgentAutonomyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (agent, phase, correct, episodes, low) = (
            self.agent,
            self.phase,
            self.correct,
            self.episodes,
            self.accuracy_low,
        );
        let coverage = self.coverage * 100.0;
        write!(
            f,
            "  {agent} is in {phase}: {correct} of {episodes} episodes correct (accuracy at least \
             {low:.3}), a cause was named in {coverage:.0} %"
        )?;
        for step in &self.steps {
            write!(f, "; {} after {:.0} s", step.to, step.at_s)?;
        }
        if !self.missing.is_empty() {
            write!(f, "; still missing: {}", self.missing.join(", "))?;
        }
        writeln!(f)
    }
}

/// Marks each incident's diagnosis as correct or wrong on behalf of an operator, and reports the
/// result to the coordinator.
pub struct Adjudicator<C> {
    operator: C,
    /// Length of a day for the promotion gate. `None` disables promotions.
    day_ms: Option<i64>,
    after_ms: i64,
    grace_ms: i64,
    openings: BTreeMap<IncidentId, IncidentOpenPeriod>,
    known: BTreeMap<AgentKind, Phase>,
    steps: BTreeMap<AgentKind, Vec<(Timestamp, Phase, String)>>,
}

impl<C> Adjudicator<C> {
    /// Creates an adjudicator. `operator` is a coordinator client with a human identity. If
    /// `day_ms` is set, it is the length of a day, and agents are promoted when they qualify.
    pub const fn new(operator: C, day_ms: Option<i64>) -> Self {
        Self {
            operator,
            day_ms,
            after_ms: JUDGE_AFTER_MS,
            grace_ms: DETECTION_GRACE_MS,
            openings: BTreeMap::new(),
            known: BTreeMap::new(),
            steps: BTreeMap::new(),
        }
    }

    /// Sets the age at which an incident is judged, and how long after the end of its fault a
    /// diagnosis still counts.
    #[must_use]
    pub const fn with_delays(mut self, after_ms: i64, grace_ms: i64) -> Self {
        (self.after_ms, self.grace_ms) = (after_ms, grace_ms);
        self
    }

    pub const fn promotions_enabled(&self) -> bool {
        self.day_ms.is_some()
    }

    /// Processes the newest record of an incident.
    pub fn record_incident(&mut self, record: &IncidentRecord) {
        let incident = &record.incident;
        let is_open = incident.status == IncidentStatus::Open;
        let opening =
            self.openings
                .entry(incident.id.clone())
                .or_insert_with(|| IncidentOpenPeriod {
                    number: 1,
                    agent: incident.agent,
                    service: incident.service.clone(),
                    at: incident.opened_at,
                    scored: None,
                    is_open,
                    is_judged: false,
                });
        if is_open && !opening.is_open && opening.is_judged {
            (
                opening.number,
                opening.at,
                opening.scored,
                opening.is_judged,
            ) = (opening.number + 1, incident.updated_at, None, false);
        }
        opening.is_open = is_open;
        let Some(diagnosis) = record.diagnosis.as_ref().filter(|d| d.at >= opening.at) else {
            return;
        };
        let has_named = opening
            .scored
            .as_ref()
            .is_some_and(|scored| scored.named_cause().is_some());
        if !has_named {
            opening.service.clone_from(&incident.service);
            opening.scored = Some(diagnosis.clone());
        }
    }

    /// Returns true if an incident is old enough for its diagnosis to be compared with the ground
    /// truth, and this has not been done yet.
    pub fn has_incident_to_judge(&self, now: Timestamp) -> bool {
        self.openings
            .values()
            .any(|opening| opening.is_due(now, self.after_ms))
    }
}

impl<C: Coordinator> Adjudicator<C> {
    /// Judges all incidents that are due, and promotes agents that have earned it. Returns the
    /// judgements that the coordinator has accepted.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer. Incidents that were not judged are
    /// judged at the next call.
    pub async fn run(
        &mut self,
        truths: &[TruthRecord],
        now: Timestamp,
    ) -> PortResult<Vec<Adjudication>> {
        let (after_ms, grace_ms) = (self.after_ms, self.grace_ms);
        let mut accepted = Vec::new();
        for (id, opening) in self
            .openings
            .iter_mut()
            .filter(|(_, opening)| opening.is_due(now, after_ms))
        {
            let adjudication = opening.adjudicate(id, truths, grace_ms, now);
            let scored = (
                adjudication.episode.clone(),
                adjudication.diagnosed,
                adjudication.correct,
            );
            let request = format!("adjudicate-{id}-{}", opening.number);
            let command = Command::Adjudicate {
                adjudication: adjudication.clone(),
            };
            match self.operator.submit(request.into(), command).await? {
                Answer::Refused { violations } => {
                    tracing::warn!(%id, ?violations, "an adjudication was refused");
                }
                _ => accepted.push(adjudication),
            }
            opening.is_judged = true;
            tracing::debug!(%id, agent = %opening.agent, ?scored, "judged");
        }
        self.promote_qualified_agents(now).await?;
        Ok(accepted)
    }

    async fn promote_qualified_agents(&mut self, now: Timestamp) -> PortResult<()> {
        let Some(day_ms) = self.day_ms else {
            return Ok(());
        };
        let status = self.operator.status().await?;
        let stop_epoch = status.stop.epoch;
        for (agent, view) in status.phases {
            let state = &view.state;
            self.record_autonomy_phase(agent, state);
            if let Some(phase) =
                next_autonomy_phase(state, now, day_ms).filter(|_| view.gate.missing.is_empty())
            {
                let why = format!(
                    "earned: {} of {} episodes right",
                    state.correct, state.episodes
                );
                let id = format!("earned-{agent}-{phase}-{}-{stop_epoch}", state.episodes);
                self.operator
                    .submit(
                        id.into(),
                        Command::SetPhase {
                            agent,
                            phase,
                            stop_epoch,
                            why,
                        },
                    )
                    .await?;
            }
        }
        Ok(())
    }

    fn record_autonomy_phase(&mut self, agent: AgentKind, state: &PhaseState) {
        if self.known.insert(agent, state.phase).unwrap_or_default() != state.phase {
            self.steps.entry(agent).or_default().push((
                state.since,
                state.phase,
                state.because.clone(),
            ));
        }
    }

    /// Returns each agent's autonomy phase, accuracy and promotions.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer.
    pub async fn autonomy_reports(
        &mut self,
        seed: u64,
        start: Timestamp,
    ) -> PortResult<Vec<AgentAutonomyReport>> {
        let phases = self.operator.status().await?.phases;
        phases
            .iter()
            .for_each(|(agent, view)| self.record_autonomy_phase(*agent, &view.state));
        let steps = |agent: AgentKind| -> Vec<AutonomyPhaseChange> {
            let known = self.steps.get(&agent).into_iter().flatten();
            known
                .map(|(at, to, why)| AutonomyPhaseChange {
                    at_s: at.since_ms(start) as f64 / 1000.0,
                    to: *to,
                    because: why.clone(),
                })
                .collect()
        };
        let of = |(agent, view): (AgentKind, picket_core::coordination::PhaseView)| {
            AgentAutonomyReport {
                seed,
                agent,
                phase: view.state.phase,
                episodes: view.state.episodes,
                correct: view.state.correct,
                abstained: view.state.abstained,
                accuracy_low: view.gate.accuracy_low,
                coverage: view.gate.coverage,
                missing: view.gate.missing,
                steps: steps(agent),
            }
        };
        Ok(phases.into_iter().map(of).collect())
    }
}

/// Returns the autonomy phase to which the agent may be promoted. Returns `None` if it is already
/// Autonomous or has not been in Assist for long enough.
fn next_autonomy_phase(state: &PhaseState, now: Timestamp, day_ms: i64) -> Option<Phase> {
    match state.phase {
        Phase::Observe => Some(Phase::Assist),
        Phase::Assist => {
            (now.since_ms(state.since) >= ASSIST_DAYS_MIN * day_ms).then_some(Phase::Autonomous)
        }
        Phase::Autonomous => None,
    }
}

impl IncidentOpenPeriod {
    fn is_due(&self, now: Timestamp, after_ms: i64) -> bool {
        !self.is_judged && now.since_ms(self.at) >= after_ms
    }

    /// Judges the incident. If there was no diagnosis in time, it counts as an abstention.
    fn adjudicate(
        &self,
        incident: &IncidentId,
        truths: &[TruthRecord],
        grace_ms: i64,
        now: Timestamp,
    ) -> Adjudication {
        let named = self.scored.as_ref().and_then(|scored| {
            let (cause, service) = scored.named_cause()?;
            Some((scored.at, cause, service, &scored.verdict))
        });
        let episode = match named {
            Some((_, cause, service, _)) => format!("{service}|{cause}"),
            None => format!("{}|abstained", self.service),
        };
        Adjudication {
            incident: incident.clone(),
            opened_at: Some(self.at),
            agent: self.agent,
            episode,
            correct: named.is_some_and(|(at, .., verdict)| {
                truths
                    .iter()
                    .any(|truth| is_diagnosis_correct(truth, at, verdict, grace_ms))
            }),
            diagnosed: named.is_some(),
            stated: self
                .scored
                .as_ref()
                .and_then(Diagnosis::uncalibrated_probability),
            by: String::new(),
            at: now,
        }
    }
}

/// Returns true if cause and service are right, the fault existed at that time (with some delay for
/// telemetry), and the proposed action would fix it.
fn is_diagnosis_correct(
    truth: &TruthRecord,
    at: Timestamp,
    verdict: &Verdict,
    grace_ms: i64,
) -> bool {
    let Some((cause, service)) = verdict.cause() else {
        return false;
    };
    at >= truth.onset
        && truth.end.is_none_or(|end| at <= end.plus_ms(grace_ms))
        && truth.right_services.contains(service)
        && (truth.cause == Some(cause) || truth.also_right.contains(&cause))
        && verdict
            .remedy()
            .is_none_or(|(_, action)| truth.remedies.contains(&action.kind()))
}

#[cfg(test)]
#[path = "adjudicator_tests.rs"]
mod tests;
