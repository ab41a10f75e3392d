mod harm;
mod mitigations;

use super::*;
use crate::samples::{action, anomaly, diagnosis, high_latency, incident, proposal, shop};
use picket_core::action::Remediation;
use picket_core::alert::Level;
use picket_core::anomaly::{Anomaly, DetectorKind, Symptom};
use picket_core::cause::Cause;
use picket_core::ids::AgentKind;
use picket_core::limits::Violation;
use picket_core::proposal::Proposal;
use picket_core::proposal::Work;

const CAUSES: &[CauseProfile] = &[CauseProfile::new(Cause::LoadSurge, "a surge of load")];

const AUTOSCALED: &str = "the HorizontalPodAutoscaler cart sets its replicas";

impl IncidentCase {
    pub(crate) fn would_page(&self, now: Timestamp, search_ms: i64, interval_ms: i64) -> bool {
        let (situation, _) = self.situation(now, search_ms, interval_ms);
        picket_core::pages::why_quiet(&situation, now).is_none()
    }
}

fn sample_case() -> IncidentCase {
    IncidentCase::new(incident("i"), Timestamp(5_000), Timestamp(0))
}

#[test]
fn approved_action_is_needed_while_incident_is_open() {
    let mut one = sample_case();
    one.incident.anomalies = vec![anomaly(Symptom::LatencyHigh, 60)];
    let mut cases = BTreeMap::from([("i".into(), one)]);
    assert_eq!(is_incident_open(&cases, &proposal("i")), Some(true));
    assert_eq!(
        is_incident_open(&cases, &proposal("before restart")),
        Some(true),
        "an incident must be recognised although a restart changed its id"
    );
    let other = Proposal {
        symptoms: vec![Symptom::DiskFilling],
        ..proposal("another")
    };
    assert_eq!(is_incident_open(&cases, &other), None);
    cases
        .values_mut()
        .for_each(|case| case.incident.status = IncidentStatus::Resolved);
    assert_eq!(is_incident_open(&cases, &proposal("i")), Some(false));
    assert_eq!(
        is_incident_open(&cases, &proposal("before restart")),
        None,
        "a resolved incident with another id must leave the result unknown"
    );
}

#[test]
fn proposal_is_withdrawn_when_its_incident_is_merged_unless_it_has_started() {
    let mut case = sample_case();
    case.mark_waiting_for_ledger();
    case.entry_state = Some(EntryState::AwaitingApproval);
    assert_eq!(case.reason_to_withdraw(), None);
    case.incident.merged_into = Some("dns".into());
    assert!(case.reason_to_withdraw().unwrap().ends_with("incident dns"));
    case.entry_state = Some(EntryState::Claimed);
    assert_eq!(case.reason_to_withdraw(), None);
}

#[test]
fn slight_delay_pages_nobody() {
    let pages = |value| {
        let mut case = sample_case();
        case.incident.anomalies = vec![high_latency(value, 80.0, 600)];
        case.would_page(Timestamp(600_000), 60_000, 5_000)
    };
    assert_eq!((pages(167.0), pages(400.0)), (false, true));
}

fn withdrawn_entry(rule: LimitRule, approved_by: Option<&str>) -> LedgerEntry {
    let work = Work::Do {
        action: proposal("i").action,
    };
    LedgerEntry {
        state: EntryState::Cancelled,
        severity: Severity::Three,
        violations: vec![Violation::new(rule, None, AUTOSCALED)],
        approved_by: approved_by.map(Into::into),
        ..LedgerEntry::new("act-1".into(), work, proposal("i"))
    }
}

#[test]
fn reports_impossible_action_and_delays_retry() {
    let found = |at| Diagnosis {
        at: Timestamp(at),
        ..surge_diagnosis()
    };
    let why = CaseDecision::NotDone(AUTOSCALED.into());
    let mut case = sample_case();
    let mut refused = withdrawn_entry(LimitRule::NotPossible, None);
    case.apply_ledger_entry(&refused, Timestamp(1_000), 4);
    assert_eq!(
        (case.decision.clone(), case.next_step(&found(2_000), CAUSES)),
        (Some(why.clone()), NextStep::Abstain(why.clone()))
    );
    assert!(
        matches!(
            case.next_step(&found(1_000 + REFUSED_ACTION_RETRY_DELAY_MS), CAUSES),
            NextStep::Propose(_)
        ),
        "a refused action must be proposed again after the retry delay"
    );
    refused.approved_by = Some("human:kim".into());
    case.apply_ledger_entry(&refused, Timestamp(1_000), 4);
    assert_eq!(
        case.next_step(&found(1_000 + REFUSED_ACTION_RETRY_DELAY_MS), CAUSES),
        NextStep::Exhausted(why),
        "an action that was refused after approval must not be proposed again"
    );
}

#[test]
fn gives_up_when_the_only_remedy_was_tried() {
    let without_remedy = diagnosis(Verdict::Cause {
        cause: Cause::BadDeployment,
        service: shop("cart"),
        action: None,
    });
    let mut case = sample_case();
    assert!(matches!(
        case.next_step(&without_remedy, CAUSES),
        NextStep::Abstain(_)
    ));
    case.tried.insert(RemediationKind::Rollback);
    assert!(matches!(
        case.next_step(&without_remedy, CAUSES),
        NextStep::Exhausted(_)
    ));
}

fn abstaining_diagnosis(why: Abstention) -> Diagnosis {
    diagnosis(Verdict::Abstained { why })
}

#[test]
fn resumes_work_on_reopened_incident() {
    let mut case = sample_case();
    case.give_up();
    assert!(!case.is_diagnosis_due(Timestamp(60_000)));
    case.reopen(Timestamp(65_000), Timestamp(60_000));
    assert!(!case.is_diagnosis_due(Timestamp(60_000)) && case.is_diagnosis_due(Timestamp(65_000)));
    case.mark_waiting_for_ledger();
    case.reopen(Timestamp(80_000), Timestamp(75_000));
    assert!(
        case.has_action_in_flight(),
        "reopening must not abandon an action in flight"
    );
}

#[test]
fn info_alerts_do_not_page() {
    let alert = |level: Level| Anomaly {
        detector: DetectorKind::Alert,
        score: level.score(),
        ..anomaly(Symptom::CpuHigh, 0)
    };
    let mut case = sample_case();
    case.give_up();
    case.incident.anomalies = vec![alert(Level::Info)];
    assert!(!case.would_page(Timestamp(600_000), 30_000, 5_000));
    case.incident.anomalies.push(alert(Level::Warning));
    assert!(
        case.would_page(Timestamp(600_000), 30_000, 5_000),
        "an alert of level warning must require an operator"
    );
}

#[test]
fn relapse_reopens_case() {
    let anomaly = |last_seen_s| anomaly(Symptom::MemoryHigh, last_seen_s);
    let mut case = sample_case();
    case.give_up();
    case.recovered = Some((Timestamp(100_000), Some(RemediationKind::RolloutRestart)));
    case.incident.anomalies = vec![anomaly(95)];
    case.reopen_if_symptoms_returned(Timestamp(105_000), 5_000);
    assert!(
        !case.is_diagnosis_due(Timestamp(105_000)),
        "a symptom from before the recovery must not reopen the case"
    );
    case.incident.anomalies = vec![anomaly(120)];
    case.reopen_if_symptoms_returned(Timestamp(120_000), 60_000);
    assert!(
        !case.is_diagnosis_due(Timestamp(120_000)),
        "a symptom within two report intervals of the recovery must not reopen the case"
    );
    case.reopen_if_symptoms_returned(Timestamp(120_000), 5_000);
    assert!(case.is_diagnosis_due(Timestamp(120_000)));
    assert!(
        case.tried.contains(&RemediationKind::RolloutRestart),
        "after a relapse, the remedy must count as tried"
    );
}

#[test]
fn pages_immediately_during_cooldown() {
    let mut case = sample_case();
    case.mark_cooldown();
    assert!(case.would_page(Timestamp(1_000), 30_000, 5_000));
    case.mark_waiting_for_ledger();
    assert!(
        !case.would_page(Timestamp(40_000), 30_000, 5_000),
        "an accepted proposal must clear the cooldown, so that nobody is paged"
    );
}

#[test]
fn abstains_while_it_is_too_early() {
    let watched = abstaining_diagnosis(Abstention::TooEarly {
        why: "watched for 3 of 14 days".into(),
    });
    assert_eq!(
        sample_case().next_step(&watched, CAUSES),
        NextStep::Abstain("watched for 3 of 14 days".into())
    );
}

fn diagnose(case: &mut IncidentCase, diagnosis: Diagnosis, second: i64) {
    let step = case.next_step(&diagnosis, CAUSES);
    case.record_diagnosis(diagnosis, &step, Timestamp(second * 1000));
}

fn surge_diagnosis() -> Diagnosis {
    diagnosis(Verdict::Cause {
        cause: Cause::LoadSurge,
        service: shop("cart"),
        action: Some(proposal("i").action),
    })
}

fn abstain(case: &mut IncidentCase, why: Abstention, second: i64) {
    diagnose(case, abstaining_diagnosis(why), second);
}

fn settle(case: &mut IncidentCase, id: &str, outcome: Outcome) {
    let entry = LedgerEntry {
        id: id.into(),
        state: EntryState::Settled,
        outcome: Some(outcome),
        ..withdrawn_entry(LimitRule::NotNeeded, None)
    };
    case.apply_ledger_entry(&entry, Timestamp(0), 4);
}

#[test]
fn pages_only_after_waiting_has_ended() {
    let mut case = sample_case();
    let pages = |case: &IncidentCase, second: i64| {
        case.would_page(Timestamp(second * 1000), 30_000, 60_000)
    };
    let why = "it ebbs".to_owned();
    abstain(&mut case, Abstention::SelfHealing { why }, 300);
    assert!(!pages(&case, 590) && pages(&case, 600));
    abstain(&mut case, Abstention::Stale, 300);
    assert!(!pages(&case, 590) && pages(&case, 600));
    abstain(&mut case, Abstention::UnknownCause, 305);
    assert!(!pages(&case, 440) && pages(&case, 450));
}

#[test]
fn offer_pages_while_it_awaits_approval() {
    let mut case = sample_case();
    case.is_offer = true;
    for (state, pages) in [
        (EntryState::AwaitingApproval, true),
        (EntryState::Observing, false),
    ] {
        let entry = LedgerEntry {
            state,
            ..withdrawn_entry(LimitRule::Confidence, None)
        };
        case.apply_ledger_entry(&entry, Timestamp(0), 4);
        assert_eq!(case.would_page(Timestamp(0), 30_000, 5_000), pages);
        assert_eq!(
            case.page(Timestamp(0)).context.action_severity.is_some(),
            pages
        );
    }
}

#[test]
fn incident_that_worsens_while_its_repair_awaits_approval_pages() {
    let mut case = sample_case();
    let entry = LedgerEntry {
        state: EntryState::AwaitingApproval,
        ..withdrawn_entry(LimitRule::Confidence, None)
    };
    case.apply_ledger_entry(&entry, Timestamp(0), 4);
    let later = Timestamp(600_000);
    assert!(!case.would_page(later, 30_000, 5_000));
    let mut worse = case.incident.clone();
    worse.severity = Severity::One;
    case.follow(worse, later);
    assert!(case.would_page(later, 30_000, 5_000));
}

#[test]
fn abstention_does_not_erase_the_cause() {
    let unknown = || abstaining_diagnosis(Abstention::UnknownCause);
    let mut case = sample_case();
    diagnose(&mut case, surge_diagnosis(), 0);
    diagnose(&mut case, unknown(), 5);
    assert_eq!(case.diagnosis, Some(unknown()));
    case.resolve(case.incident.clone());
    assert_eq!(case.diagnosis, Some(surge_diagnosis()));

    settle(
        &mut case,
        "act-1",
        Outcome::Recovered { why: "fast".into() },
    );
    diagnose(&mut case, unknown(), 10);
    assert_eq!(case.diagnosis, Some(surge_diagnosis()));
    assert_eq!(case.record().decision.as_deref(), Some("fixed: fast"));
}

#[test]
fn takes_three_steps_while_they_help() {
    let proposes_after = |case: &mut IncidentCase, id: &str, why: &str| {
        settle(case, id, Outcome::NoEffect { why: why.into() });
        matches!(
            case.next_step(&surge_diagnosis(), CAUSES),
            NextStep::Propose(_)
        )
    };
    let mut case = sample_case();
    let steps =
        ["a", "a", "b", "c"].map(|id| proposes_after(&mut case, id, Outcome::HELPED_PARTLY));
    assert_eq!(steps, [true, true, true, false]);
    assert!(!proposes_after(&mut sample_case(), "a", "no improvement"));
}

#[test]
fn adds_no_replicas_once_each_pod_has_its_usual_load() {
    let mut case = sample_case();
    case.usual_replicas = Some(2);
    let readings = Readings {
        request_rate: Some(40.0),
        request_rate_usual: Some(10.0),
        ..Readings::default()
    };
    let has_enough = |from| {
        let action = action(Remediation::Scale { replicas: 12, from });
        case.has_enough_replicas(&action, &readings)
    };
    assert_eq!([4, 7].map(has_enough), [false, true]);
}

#[test]
fn only_a_finding_returns_after_a_cancellation_that_names_no_obstacle() {
    for (id, expected) in [("ep-1", true), ("inc-1", false)] {
        let mut case = sample_case();
        case.incident.id = id.into();
        case.apply_ledger_entry(&withdrawn_entry(LimitRule::Stopped, None), Timestamp(0), 3);
        assert_eq!(case.blockage.awaited.is_some(), expected, "{id}");
    }
}

/// Proposes a step of a containment and ends its entry.
fn end_step(case: &mut IncidentCase, step: Remediation, state: EntryState, grade: Option<Outcome>) {
    let mut entry = withdrawn_entry(LimitRule::NotPossible, None);
    let action = action(step);
    (entry.work, entry.state, entry.outcome) = (Work::Do { action }, state, grade);
    case.attempts += 1;
    case.apply_ledger_entry(&entry, Timestamp(9_000), 1);
}

#[test]
fn containment_goes_on_without_the_optional_rule_and_ends_with_the_pod() {
    use picket_core::outcome::Containment::{Isolated, NotVerified, Prepared};
    let deny = |cluster_wide| Remediation::DenyTraffic { cluster_wide };
    for (result, state) in [
        (Isolated, EntryState::Settled),
        (NotVerified, EntryState::Inconclusive),
    ] {
        let (mut case, now) = (sample_case(), Timestamp(9_000));
        let prepared = Some(Prepared.because("written"));
        end_step(&mut case, deny(false), EntryState::Settled, prepared);
        assert!(case.is_diagnosis_due(now) && case.is_containing());
        end_step(&mut case, deny(true), EntryState::Cancelled, None);
        assert!(case.is_diagnosis_due(now) && case.is_containing());
        assert_eq!(case.finished_steps.len(), 2);
        let pod = Remediation::QuarantinePod { pod: "a".into() };
        end_step(&mut case, pod, state, Some(result.because("probed")));
        assert!(!case.is_diagnosis_due(now) && !case.is_containing());
        assert_eq!(case.would_page(now, 0, 0), result == NotVerified);
        assert_eq!(
            case.record().decision,
            Some(format!("{}: probed", result.as_str()))
        );
    }
    let mut refused = sample_case();
    end_step(&mut refused, deny(false), EntryState::Cancelled, None);
    assert!(refused.finished_steps.is_empty() && !refused.is_containing());
}

#[test]
fn security_event_is_joined_with_findings_last_rollout_and_earlier_events() {
    use picket_core::incident::{ChangeEvent, ChangeKind};
    let event = |rule: &str| Anomaly {
        object: Some(rule.into()),
        pod: Some("cart-1".into()),
        ..anomaly(Symptom::SecurityFinding, 1)
    };
    let mut incident = incident("i");
    let mut earlier = crate::intrusion::EarlierEvents::default();
    let elsewhere = Anomaly {
        service: shop("web"),
        ..event("other")
    };
    incident.anomalies = vec![event("shell"), event("miner"), elsewhere];
    earlier.record(&incident);
    incident.anomalies = vec![event("miner")];
    let service = &incident.service;
    let change = |kind, at, what: &str| ChangeEvent {
        service: service.clone(),
        kind,
        at: Timestamp(at),
        what: what.into(),
        release: None,
    };
    let changes = [
        change(ChangeKind::Deployment, 1, "revision 3"),
        change(ChangeKind::Deployment, 2, "revision 4"),
        change(ChangeKind::Scaling, 3, "5 replicas"),
    ];
    let subject =
        picket_inventory::ProblemSubject::new("Deployment", &("shop".into(), "cart".into()));
    let severity = picket_core::finding::FindingSeverity::High;
    let found = crate::Found::new(subject, severity, "privileged".into());
    let finding = found.into_finding(None, AgentKind::SecOps, "check", &[]);
    let texts = earlier.describe_workload(&incident, service, vec![&finding], &changes);
    let ends: Vec<_> = texts.iter().filter_map(|t| t.rsplit(": ").next()).collect();
    assert_eq!(ends, ["miner", "privileged", "revision 4", "shell"]);
}
