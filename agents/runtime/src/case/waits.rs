//! What the agent is doing about a case, which decides how long its page waits. The first rule of
//! the table that holds gives the answer.

use super::{CaseStage, IncidentCase, Wait};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::decided::Rule;
use picket_core::ledger::EntryState;
use picket_core::pages::Effort;
use picket_core::time::Timestamp;

/// The agent waits for evidence during at most this many reports, and at most `EVIDENCE_WAIT_MAX_MS`.
/// That is longer than a release or a load peak is given to settle.
const EVIDENCE_WAIT_REPORTS: i64 = 60;
const EVIDENCE_WAIT_MAX_MS: i64 = 10 * 60_000;
/// The agent waits at most this long for a limit to pass, such as another client's rollout.
const LIMIT_WAIT_MAX_MS: i64 = 2 * 60_000;
/// Even an overdue page waits this long for a diagnosis, which may start a repair.
const DIAGNOSIS_WAIT_MS: i64 = 20_000;

#[derive(Copy, Clone)]
pub(super) struct Clock {
    pub now: Timestamp,
    /// How long the agent looks for a cause.
    pub search_ms: i64,
    /// The usual time between two reports of a service.
    pub interval_ms: i64,
}

type Test = fn(&IncidentCase, Clock) -> Option<Effort>;

const RULES: &[Rule<Test>] = picket_core::rules![
    playbook_will_run,
    person_is_asked,
    change_is_repeated,
    repair_is_running,
    nothing_is_left_to_try,
    request_awaits_approval,
    proposal_awaits_answer,
    symptoms_may_be_ending,
    workload_is_in_cooldown,
    diagnosis_is_due,
    first_metrics_are_late,
    remedy_awaits_evidence,
    limit_may_pass,
    metrics_may_explain_it,
];

/// Returns the effort, and the name of the rule that chose it.
pub(super) fn effort(case: &IncidentCase, clock: Clock) -> (Effort, &'static str) {
    let mut rules = RULES.iter();
    let found = rules.find_map(|rule| Some(((rule.test)(case, clock)?, rule.name)));
    found.unwrap_or_else(|| (search(case, clock.search_ms), "cause_may_yet_show"))
}

fn search(case: &IncidentCase, for_ms: i64) -> Effort {
    let until = case.since.max(case.waited_at).plus_ms(for_ms);
    Effort::Searching { until }
}

fn playbook_will_run(case: &IncidentCase, clock: Clock) -> Option<Effort> {
    case.is_left_to_playbook(clock.now)
        .then_some(Effort::Repairing)
}

fn person_is_asked(case: &IncidentCase, _: Clock) -> Option<Effort> {
    (case.is_offer_open() || case.has_outgrown_request()).then_some(Effort::Asking)
}

fn change_is_repeated(case: &IncidentCase, _: Clock) -> Option<Effort> {
    case.repetition().map(|_| Effort::Exhausted)
}

fn repair_is_running(case: &IncidentCase, _: Clock) -> Option<Effort> {
    case.is_repair_running().then_some(Effort::Repairing)
}

fn nothing_is_left_to_try(case: &IncidentCase, _: Clock) -> Option<Effort> {
    let is_over = match case.stage {
        CaseStage::Done | CaseStage::Helped => true,
        CaseStage::Waiting => case.paging.is_ledger_lost,
        CaseStage::Diagnose => false,
    };
    is_over.then_some(Effort::Exhausted)
}

fn request_awaits_approval(case: &IncidentCase, _: Clock) -> Option<Effort> {
    (case.stage == CaseStage::Waiting && case.entry_state == Some(EntryState::AwaitingApproval))
        .then_some(Effort::AwaitingApproval)
}

fn proposal_awaits_answer(case: &IncidentCase, _: Clock) -> Option<Effort> {
    let until = Timestamp(i64::MAX);
    (case.stage == CaseStage::Waiting).then_some(Effort::Searching { until })
}

fn symptoms_may_be_ending(case: &IncidentCase, clock: Clock) -> Option<Effort> {
    let until = case.recovery_due_at().max(case.resolution_due_at())?;
    (clock.now < until).then_some(Effort::Searching { until })
}

fn workload_is_in_cooldown(case: &IncidentCase, _: Clock) -> Option<Effort> {
    case.in_cooldown.then_some(Effort::Exhausted)
}

fn diagnosis_is_due(case: &IncidentCase, clock: Clock) -> Option<Effort> {
    let until = case.undiagnosed_since?.plus_ms(DIAGNOSIS_WAIT_MS);
    (clock.now < until).then_some(Effort::FirstLook { until })
}

fn first_metrics_are_late(case: &IncidentCase, clock: Clock) -> Option<Effort> {
    (case.diagnosis.is_none() && clock.now < case.next_at).then(|| Effort::Searching {
        until: case.next_at.plus_ms(DIAGNOSIS_WAIT_MS),
    })
}

fn remedy_awaits_evidence(case: &IncidentCase, clock: Clock) -> Option<Effort> {
    let most_ms = (EVIDENCE_WAIT_REPORTS * clock.interval_ms).min(EVIDENCE_WAIT_MAX_MS);
    let until = case.since.plus_ms(most_ms.max(2 * clock.search_ms));
    matches!(case.wait, Some(Wait::Evidence)).then_some(Effort::Searching { until })
}

fn limit_may_pass(case: &IncidentCase, _: Clock) -> Option<Effort> {
    matches!(case.wait, Some(Wait::Limit)).then(|| search(case, LIMIT_WAIT_MAX_MS))
}

/// Spans show harm at once, but the metrics that explain it need a complete report.
fn metrics_may_explain_it(case: &IncidentCase, clock: Clock) -> Option<Effort> {
    let is_plain = |a: &Anomaly| {
        a.alert_level().is_some()
            || matches!(a.symptom, Symptom::CrashLoop | Symptom::ReplicasUnavailable)
    };
    // The page should name a shared cause, and the load of a node takes two reports to show.
    let may_explain = case.incident.shared_fault().is_some()
        || ((!case.names_cause() || case.update.is_some())
            && !case.incident.anomalies.iter().any(is_plain));
    let reports_ms = (clock.interval_ms * 5 / 2).min(EVIDENCE_WAIT_MAX_MS);
    may_explain.then(|| search(case, clock.search_ms.max(reports_ms)))
}
