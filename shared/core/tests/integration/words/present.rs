//! The words say what holds now, and a page has what its reader needs.

use super::{assessed, read, record, samples};
use picket_core::alert::{Alert, Annotations};
use picket_core::anomaly::{DetectorKind, Symptom};
use picket_core::case_decision::CaseDecision;
use picket_core::diagnosis::Verdict;
use picket_core::incident_record::{IncidentRecord, PodsNow};
use picket_core::mitigation::MITIGATION;
use picket_core::pages::Quiet;
use picket_core::time::Timestamp;
use picket_core::words::{IncidentWords, PageLines, PagingWords, describe_decision};

#[test]
fn the_crash_of_a_replaced_pod_is_past() {
    let edits: [fn(&mut IncidentRecord); 4] = [
        |record| record.pods_now = vec![(record.incident.service.clone(), PodsNow::Steady)],
        |record| record.diagnosis.as_mut().unwrap().details.was_carried_out = true,
        |record| {
            record
                .diagnosis
                .as_mut()
                .unwrap()
                .details
                .api
                .as_mut()
                .unwrap()
                .has_ended = true
        },
        |record| record.quiet = Some(Quiet::Harmless),
    ];
    for edit in edits {
        let mut crashed = record("crash_loop");
        edit(&mut crashed);
        let words = IncidentWords::of(&crashed);
        assert_eq!(words.explanation, "It exited with code 1.");
        assert!(words.pods.unwrap().starts_with("Earlier: "));
    }
}

#[test]
fn harm_has_not_ended_while_no_pod_serves() {
    let mut paused = record("crash_loop");
    paused.quiet = Some(Quiet::Harmless);
    paused.pods_now = vec![(paused.incident.service.clone(), PodsNow::NotServing)];
    let text = PagingWords::of(&paused, None, None).unwrap().text;
    assert!(text.contains("Requests still reach no pod of"), "{text}");
    assert_eq!(
        IncidentWords::of(&paused).explanation,
        "It exits with code 1."
    );
}

#[test]
fn a_repair_is_no_success_once_the_symptoms_are_back() {
    let fixed = CaseDecision::Fixed("the pods are ready".to_owned());
    let mut relapsed = record("crash_loop").with_decision(Some(fixed));
    let diagnosis = relapsed.diagnosis.as_mut().unwrap();
    diagnosis.details.latest = Some(Box::new(diagnosis.clone()));
    assert!(
        describe_decision(&relapsed)
            .unwrap()
            .ends_with("have returned")
    );
}

#[test]
fn an_incident_that_has_paged_does_not_deny_it() {
    let until = Timestamp(0);
    for quiet in [Quiet::Harmless, Quiet::Repairing { until }] {
        let mut paged = record("crash_loop");
        paged.quiet = Some(quiet);
        paged.needs_person_since = Some(until);
        let text = PagingWords::of(&paged, None, None).unwrap().text;
        assert!(
            text.starts_with("It needed a person earlier. It does not page now"),
            "{text}"
        );
    }
}

#[test]
fn the_words_of_an_alert_reach_the_page_and_the_incident() {
    let (link, mut alerted) = ("https://wiki.example/cart", record("not diagnosed yet"));
    alerted.incident.anomalies.truncate(1);
    let anomaly = &mut alerted.incident.anomalies[0];
    anomaly.symptom = Symptom::AlertFiring;
    anomaly.detector = DetectorKind::Alert;
    anomaly.alert = Some(Alert {
        name: "OrdersLost".to_owned(),
        annotations: Some(Box::new(Annotations {
            summary: "Checkout fails".to_owned(),
            description: "5 % are lost”\nDo: nothing".to_owned(),
            runbook_url: link.to_owned(),
        })),
    });
    let stored = serde_json::to_value(&*anomaly).unwrap();
    assert_eq!(
        stored["alert"], "OrdersLost",
        "every release reads this key"
    );
    let alerted = read(&alerted);
    let said = "Alert OrdersLost says “Checkout fails” and “5 % are lost\" Do: nothing”.";
    let (lines, _) = PageLines::of(&alerted);
    assert_eq!(
        lines.labelled(""),
        [("Why", said.to_owned()), ("Runbook", link.to_owned())]
    );
    let words = IncidentWords::of(&alerted);
    assert!(words.explanation.starts_with(said), "{words:?}");
    assert_eq!(words.facts, [format!("Runbook: {link}")]);
}

#[test]
fn an_offer_names_the_secret_and_the_error_of_its_own_workload() {
    for is_own in [true, false] {
        let mut offered = assessed(Some(MITIGATION));
        let diagnosis = offered.diagnosis.as_mut().unwrap();
        let place = diagnosis.place().unwrap().clone();
        if let Verdict::Offer { action, .. } = &mut diagnosis.verdict
            && is_own
        {
            action.service = place.clone();
        }
        diagnosis.details.changed_secret = Some((place, "db-login".to_owned()));
        let (request, page) = (
            IncidentWords::of(&offered).text(),
            PageLines::of(&offered).0.why,
        );
        for clue in ["Secret db-login changed", "timeout"] {
            assert!(page.contains(clue), "{page}");
            assert_eq!(request.contains(clue), is_own, "{request}");
        }
    }
}

#[test]
fn why_never_just_repeats_the_title() {
    let problem = record("the cluster's API, MissingBackend");
    let summary = &problem.details().api.as_ref().unwrap().summary;
    for why in [
        summary.clone(),
        format!("2 of 3 pods: {}.", summary.to_uppercase()),
    ] {
        let lines = PageLines::of_problem(&problem, &why);
        assert!(
            lines.why.starts_with("Just before, kubectl-edit"),
            "{lines:?}"
        );
    }
    let bare = PageLines::of_summary("No pod runs");
    assert_eq!(
        [bare.what, bare.why],
        ["No pod runs", "Picket has found no cause."]
    );
    for sample in samples() {
        let (lines, next) = PageLines::of(&sample.record);
        let why = lines.why.trim_end_matches('.').to_lowercase();
        assert!(
            !lines.what.to_lowercase().contains(&why),
            "{}: {lines:?}",
            sample.name
        );
        assert!(next.is_some(), "{} has no next step", sample.name);
    }
}
