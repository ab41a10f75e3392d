//! Tests when measured harm pages.

use super::*;
use picket_core::harm::{Harm, Urgency};

fn measured(symptom: Symptom, urgency: Urgency, goes_on: bool) -> Anomaly {
    Anomaly {
        detector: DetectorKind::Baseline,
        harm: Some(Harm {
            urgency,
            goes_on,
            ..Harm::default()
        }),
        ..anomaly(symptom, 200)
    }
}

fn failing(urgency: Urgency, goes_on: bool) -> IncidentCase {
    let mut case = sample_case();
    case.incident.anomalies = vec![
        measured(Symptom::ErrorRateHigh, urgency, goes_on),
        anomaly(Symptom::CpuHigh, 200),
    ];
    case
}

fn pages(case: &IncidentCase, second: i64) -> bool {
    case.would_page(Timestamp(second * 1000), 60_000, 5_000)
}

#[test]
fn only_harm_that_goes_on_gets_a_page_or_a_remedy() {
    for (urgency, goes_on, is_paged, is_repaired) in [
        (Urgency::Page, true, true, true),
        (Urgency::Page, false, false, false),
        (Urgency::Incident, true, false, true),
        (Urgency::Evidence, true, false, false),
    ] {
        let mut case = failing(urgency, goes_on);
        assert_eq!(pages(&case, 200), is_paged);
        assert_ne!(case.has_harm_ended(Timestamp(200_000), 5_000), is_repaired);
        case.mark_waiting_for_ledger();
        (case.is_offer, case.entry_state) = (true, Some(EntryState::AwaitingApproval));
        assert_eq!(pages(&case, 200), is_repaired, "an offer");
        case.incident.anomalies.push(anomaly(Symptom::CrashLoop, 0));
        assert!(pages(&case, 200), "a crash");
    }
}

#[test]
fn busy_cpu_pages_nobody() {
    let mut case = sample_case();
    case.incident.anomalies = vec![anomaly(Symptom::CpuHigh, 900)];
    assert!(!pages(&case, 900));
}

#[test]
fn lasting_harm_pages_later_while_a_repair_is_under_way() {
    let mut case = failing(Urgency::Page, true);
    let why = String::new();
    abstain(&mut case, Abstention::SelfHealing { why }, 140);
    assert!(!pages(&case, 145) && pages(&case, 150));
    case.mark_permitted();
    assert!(!pages(&case, 295) && pages(&case, 300));
    for state in [EntryState::Queued, EntryState::AwaitingApproval] {
        case.entry_state = Some(state);
        assert!(!pages(&case, 145) && pages(&case, 150));
    }
}

#[test]
fn harm_that_outlasts_a_recovery_pages() {
    for goes_on in [false, true] {
        let mut case = failing(Urgency::Page, goes_on);
        case.incident.anomalies.truncate(1);
        settle(&mut case, "a", Outcome::Recovered { why: String::new() });
        case.reopen_if_symptoms_returned(Timestamp(200_000), 5_000);
        assert_eq!(case.is_diagnosis_due(Timestamp(200_000)), goes_on);
        assert_eq!((pages(&case, 215), pages(&case, 220)), (false, goes_on));
    }
}

#[test]
fn harm_that_flaps_pages_again_only_if_it_stays() {
    let mut case = failing(Urgency::Page, true);
    case.paged = true;
    for second in [600, 1200] {
        case.reopen(Timestamp(second * 1000), Timestamp(second * 1000));
        assert!(!pages(&case, second + 200) && pages(&case, second + 210));
    }
}

#[test]
fn alert_that_flaps_pages_again_only_if_it_stays_or_is_another() {
    let alert = |name: &str, level: Level| Anomaly {
        detector: DetectorKind::Alert,
        alert: Some(name.into()),
        score: level.score(),
        ..anomaly(Symptom::AlertFiring, 0)
    };
    let (warning, critical) = (
        alert("Slow", Level::Warning),
        alert("Slow", Level::Critical),
    );
    let other = alert("Full", Level::Warning);
    for (first, second, waits) in [
        (&critical, &critical, true),
        (&warning, &warning, true),
        (&warning, &critical, false),
        (&warning, &other, false),
    ] {
        let mut case = sample_case();
        case.incident.anomalies = vec![first.clone()];
        assert!(pages(&case, 65));
        case.paged = true;
        for at in [120, 240] {
            case.reopen(Timestamp(at * 1000), Timestamp(at * 1000));
            case.incident.anomalies = vec![second.clone()];
            assert_ne!(pages(&case, at + 65), waits, "{second:?}");
            assert_ne!(pages(&case, at + 205), waits, "{second:?}");
            assert!(pages(&case, at + 210));
        }
    }
}

#[test]
fn page_leaves_out_the_harm_that_has_ended() {
    let mut case = failing(Urgency::Page, false);
    case.incident
        .anomalies
        .push(measured(Symptom::LatencyHigh, Urgency::Page, true));
    let text = case.page(Timestamp(0)).text();
    assert!(
        text.contains("has slowed") && !text.contains("fail"),
        "{text}"
    );
}

#[test]
fn an_outage_pages_as_severity_2_while_its_proposals_keep_theirs() {
    let mut case = sample_case();
    let mut incident = case.incident.clone();
    incident.severity = Severity::Three;
    incident.anomalies = vec![Anomaly {
        detector: DetectorKind::Direct,
        value: 0.0,
        expected: 1.0,
        ..anomaly(Symptom::ReplicasUnavailable, 130)
    }];
    case.update_incident(incident, Timestamp(0));
    assert_eq!(case.incident.severity, Severity::Three);
    assert_eq!(case.record().incident.severity, Severity::Two);
    let text = case.page(Timestamp(130_000)).text();
    assert!(
        text.starts_with("Sev-2 Down: east/shop/cart, for 2 min\n"),
        "{text}"
    );
}
