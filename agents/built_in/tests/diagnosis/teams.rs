//! Draws incidents across three teams, diagnoses them, and reads them as each team.

use super::*;
use picket_core::change::Suspect;
use picket_core::clues::Clues;
use picket_core::cluster_problem::{ApiFacts, SuspectedFailure};
use picket_core::details::BlamedChange;
use picket_core::incident_record::IncidentRecord;
use picket_core::log_patterns::{LogPattern, NewLogPatterns};
use picket_core::mitigation::MITIGATION;
use picket_core::readers::{Reader, Sharing};
use picket_core::store_state::{StoreState, StoreTrouble};
use picket_core::wiring::{ClientJob, Wiring};
use picket_core::words::{IncidentWords, PageLines, describe_decision};
use proptest::prelude::*;
use serde_json::json;

const TEAMS: [&str; 3] = ["shop", "data", "search"];
/// Each calls the next, and `mail` calls `db` too.
const WORKLOADS: [&str; 4] = ["web", "cart", "db", "mail"];
const CALLS: [(usize, usize); 3] = [(0, 1), (1, 2), (3, 2)];
const ERRORS: [&str; 4] = [
    "OOM command not allowed when used memory > 'maxmemory'",
    "password authentication failed for user",
    "connection refused",
    "Too many open files",
];
const SYMPTOMS: [Symptom; 5] = [
    Symptom::ErrorRateHigh,
    Symptom::LatencyHigh,
    Symptom::CrashLoop,
    Symptom::OomKilled,
    Symptom::ReplicasUnavailable,
];

#[derive(Clone, Debug, Default)]
struct Workload {
    team: usize,
    symptom: Option<Symptom>,
    has_failing_calls: bool,
    error: Option<&'static str>,
    /// The workload whose ConfigMap the observer suspects for this one's failure.
    suspects: Option<usize>,
    has_release: bool,
    has_new_secret: bool,
    has_job: bool,
    is_full: bool,
}

fn any_workload() -> impl Strategy<Value = Workload> {
    let rare = || prop::bool::weighted(0.2);
    (
        0..TEAMS.len(),
        prop::option::weighted(0.7, prop::sample::select(&SYMPTOMS[..])),
        any::<bool>(),
        prop::option::of(prop::sample::select(&ERRORS[..])),
        prop::option::weighted(0.25, 0..WORKLOADS.len()),
        [rare(), rare(), rare(), rare()],
    )
        .prop_map(|(team, symptom, calls, error, suspects, flags)| Workload {
            team,
            symptom,
            has_failing_calls: calls,
            error,
            suspects,
            has_release: flags[0],
            has_new_secret: flags[1],
            has_job: flags[2],
            is_full: flags[3],
        })
}

/// A word that stands in all logs, values and objects of a team.
fn private(team: &str) -> String {
    format!("private{team}")
}

fn suspect(workload: &ServiceId) -> Suspect {
    let word = private(&workload.namespace);
    let field = json!({
        "path": [{"key": word}], "before": "absent", "after": {"json": format!("\"{word}\"")},
    });
    let suspect = json!({
        "change": {
            "object": {"kind": "ConfigMap", "namespace": workload.namespace, "name": word, "uid": "1"},
            "change_type": "edited", "at": timestamp_at_second(590), "fields": [field],
        },
        "workload": workload, "why": "it is mounted", "is_certain": true,
        "way_back": {"command": format!("kubectl edit configmap {word}")},
    });
    serde_json::from_value(suspect).unwrap()
}

fn readings(drawn: &Workload, ids: &[ServiceId], now: Timestamp) -> Readings {
    let (word, onset) = (private(TEAMS[drawn.team]), timestamp_at_second(600));
    let pattern = |error| LogPattern {
        text: format!("{error} {word}").as_str().into(),
        is_error: true,
        count: 50,
        first_at: onset,
        last_at: now,
    };
    let clues = Clues {
        logs: Some(NewLogPatterns {
            read_at: now,
            patterns: drawn.error.into_iter().map(pattern).collect(),
            is_partial: false,
        }),
        store: drawn.is_full.then(|| StoreState {
            answered_at: Some(now),
            troubles: vec![(StoreTrouble::Full, now)],
        }),
        changed_secret: drawn.has_new_secret.then(|| (word.clone(), onset)),
        ..Clues::default()
    };
    let job = ClientJob {
        name: word.clone(),
        started_at: onset,
        ended_at: None,
    };
    let wiring = Wiring {
        running_since: Some(timestamp_at_second(0)),
        scratch_volumes: vec![word.clone()],
        jobs: drawn.has_job.then_some(job).into_iter().collect(),
        ..Wiring::default()
    };
    let suspects: Vec<_> = drawn.suspects.iter().map(|at| suspect(&ids[*at])).collect();
    let api = ApiFacts {
        summary: format!("its pods fail: {word}"),
        remarks: suspects.iter().map(|one| one.sentence(onset)).collect(),
        output: vec![format!("exiting with {word}").as_str().into()],
        ..ApiFacts::default()
    };
    let failure = SuspectedFailure {
        since: onset,
        problem: None,
        suspects,
    };
    Readings {
        clues: Some(Box::new(clues)),
        wiring: Some(Box::new(wiring)),
        api: (drawn.symptom == Some(Symptom::CrashLoop)).then(|| Box::new(api)),
        failure: drawn.suspects.map(|_| Box::new(failure)),
        ..healthy_readings()
    }
}

/// Returns `None` if no workload has a symptom.
fn record_of(drawn: &[Workload; 4]) -> Option<IncidentRecord> {
    let ids: Vec<_> = (0..WORKLOADS.len())
        .map(|at| ServiceId::new("east", TEAMS[drawn[at].team], WORKLOADS[at]))
        .collect();
    let (mut scene, mut graph) = (IncidentScene::new(800), ServiceGraph::default());
    for (caller, callee) in CALLS {
        graph.observe_call(&ids[caller], &ids[callee], timestamp_at_second(0), 10);
    }
    scene.context.graph = Arc::new(graph);
    scene.context.readings.clear();
    for (at, (workload, id)) in drawn.iter().zip(&ids).enumerate() {
        let word = private(&id.namespace);
        let known = readings(workload, &ids, scene.context.now);
        scene.context.readings.insert(id.clone(), known);
        let callee = CALLS.iter().find(|(caller, _)| *caller == at);
        let callee = callee.filter(|_| workload.has_failing_calls);
        let calls = callee.map(|(_, to)| (Symptom::DependencyErrorsHigh, Some(ids[*to].clone())));
        for (symptom, peer) in workload
            .symptom
            .map(|own| (own, None))
            .into_iter()
            .chain(calls)
        {
            scene = scene.with_symptom("web", symptom, 600).with_lasting_harm();
            scene = scene.edit_last_anomaly(|anomaly| {
                anomaly.service = id.clone();
                anomaly.peer = peer;
                anomaly.pod = Some(word.clone());
                anomaly.series = format!("requests{{route={word}}}");
                anomaly.harm.as_mut().unwrap().route = Some(word.clone());
            });
        }
        if workload.has_release {
            scene = scene.with_change("web", ChangeKind::Deployment, 590, &word);
            scene.context.changes.last_mut().unwrap().service = id.clone();
        }
    }
    scene.anomalies.first()?;
    let (incident, diagnosis) = (scene.incident(), scene.diagnose());
    let failure = scene.context.readings[&incident.service].failure.as_deref();
    let suspects = failure
        .map(|failure| &failure.suspects[..])
        .unwrap_or_default();
    let record = json!({"incident": incident, "diagnosis": diagnosis, "suspects": suspects});
    Some(serde_json::from_value(record).unwrap())
}

fn shown_to(record: &IncidentRecord, team: &str, sharing: Sharing) -> Option<IncidentRecord> {
    let reader = Reader::new(|workload| workload.namespace == team, sharing);
    Some(record.shown_to(&reader)?.into_owned())
}

fn page_of(shown: &IncidentRecord) -> String {
    let (lines, next) = PageLines::of(shown);
    let incident = &shown.incident;
    lines.text(
        incident.severity,
        &incident.service,
        &next.unwrap_or_default(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn a_team_opens_what_pages_it_and_reads_nothing_of_the_others(
        drawn in [any_workload(), any_workload(), any_workload(), any_workload()],
        is_old in prop::bool::weighted(0.2),
    ) {
        let Some(mut record) = record_of(&drawn) else { return Ok(()) };
        // An earlier release stored no owners.
        if let Some(diagnosis) = record.diagnosis.as_mut().filter(|_| is_old) {
            diagnosis.details.quoted = None;
            diagnosis.evidence.iter_mut().for_each(|piece| piece.about = None);
            diagnosis.details.assessment.iter_mut().for_each(|found| found.observed.clear());
        }
        for team in TEAMS {
            let is_paged = record.paged_workloads().iter().any(|at| at.namespace == team);
            let Some(shown) = shown_to(&record, team, Sharing::OwnPart) else {
                prop_assert!(!is_paged, "{team} cannot open its page");
                prop_assert_eq!(shown_to(&record, team, Sharing::Everything), None);
                continue;
            };
            prop_assert_eq!(&shown.incident.service.namespace, team);
            let all = format!(
                "{} {:?} {:?} {}",
                json!(shown), IncidentWords::of(&shown), describe_decision(&shown), page_of(&shown)
            );
            for other in TEAMS.into_iter().filter(|other| *other != team) {
                prop_assert!(!all.contains(&private(other)), "{team} reads of {other}: {all}");
            }
            let verdict = &record.diagnosis.as_ref().unwrap().verdict;
            if let Some((_, action)) = verdict.remedy().filter(|(_, a)| a.service.namespace == team) {
                let kept = shown.diagnosis.as_ref().unwrap().verdict.remedy();
                prop_assert_eq!(kept.map(|(_, kept)| kept), Some(action));
            }
            let whole = shown_to(&record, team, Sharing::Everything);
            prop_assert_eq!(whole.as_ref(), Some(&record));
        }
    }
}

/// `cart` in `shop` fails, because `db` in `data` is full.
fn full_store() -> IncidentRecord {
    let cart = Workload {
        symptom: Some(Symptom::ErrorRateHigh),
        error: Some(ERRORS[0]),
        ..Workload::default()
    };
    let db = Workload {
        team: 1,
        is_full: true,
        ..Workload::default()
    };
    record_of(&[Workload::default(), cart, db, Workload::default()]).unwrap()
}

#[test]
fn a_full_store_tells_its_team_the_cause_and_its_client_whom_to_ask() {
    let mut record = full_store();
    record.needs_person_since = Some(record.incident.opened_at);
    assert_eq!(record.owner().to_string(), "east/data/db");
    assert_eq!(shown_to(&record, "search", Sharing::OwnPart), None);
    for (team, texts) in [
        (
            "data",
            [
                "east/data/db: db affects shop/cart",
                "db is full and refuses writes",
                "kubectl -n data",
            ],
        ),
        (
            "shop",
            [
                "lies in data/db",
                "OOM command not allowed",
                "Ask the team of namespace data",
            ],
        ),
    ] {
        let page = page_of(&shown_to(&record, team, Sharing::OwnPart).unwrap());
        assert!(texts.iter().all(|text| page.contains(text)), "{page}");
    }
}

#[test]
fn a_team_reads_its_change_that_broke_a_workload_elsewhere() {
    let mut record = full_store();
    let blamed = Suspect {
        workload: record.incident.service.clone(),
        ..suspect(&ServiceId::new("east", "search", "gateway"))
    };
    let details = &mut record.diagnosis.as_mut().unwrap().details;
    details.blamed_change = Some(Box::new(BlamedChange::new(&blamed, String::new())));
    record.suspects = vec![blamed];
    for team in TEAMS {
        let shown = shown_to(&record, team, Sharing::OwnPart).unwrap();
        let has_change = shown.details().blamed_change.is_some();
        assert_eq!(has_change, team == "search", "{team}");
        assert_eq!(shown.suspects.len(), usize::from(has_change));
    }
}

#[test]
fn the_team_with_the_fault_reads_nothing_of_its_clients_repair() {
    let mut record = full_store();
    let diagnosis = record.diagnosis.as_mut().unwrap();
    diagnosis.verdict = Verdict::Offer {
        cause: MITIGATION,
        action: Action {
            service: record.incident.service.clone(),
            remediation: Remediation::RolloutRestart,
        },
        reasons: Vec::new(),
    };
    let assessment = diagnosis.details.assessment.as_mut().unwrap();
    assessment.costs = vec![private("shop")];
    assessment.why = Some(private("shop"));
    let shown = json!(shown_to(&record, "data", Sharing::OwnPart).unwrap());
    assert!(!shown.to_string().contains(&private("shop")), "{shown}");
}
