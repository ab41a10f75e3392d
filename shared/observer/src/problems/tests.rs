mod certificates;
mod clocks;
mod page_settings;

use super::*;
use crate::failures::tests::edited_service;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::change::WayBack;
use picket_core::diagnosis::Verdict;
use picket_core::severity::Severity;

const NOW: Timestamp = Timestamp(10_000_000);
/// When the agents' turn ends.
const PAGE_GRACE_MS: i64 = 2 * 60_000;
const REPAIR_MS_MAX: i64 = 15 * 60_000 + 15_000;

fn sample_problem(workload: &str, was_there_before: bool) -> ClusterProblem {
    ClusterProblem {
        affected: Vec::new(),
        workload: ServiceId::new("east", "shop", workload),
        reason: "CrashLoopBackOff".into(),
        symptom: Some(Symptom::CrashLoop),
        impact: Impact::Down,
        summary: "app ends with exit code 1".into(),
        evidence: vec!["last output: no such table: orders".into()],
        next_step: "read its log".into(),
        since: NOW,
        was_there_before,
        has_ended: false,
        facts: None,
    }
}

/// Returns a problem that agents see only in telemetry.
fn pull_problem(workload: &str, was_there_before: bool) -> ClusterProblem {
    ClusterProblem {
        reason: "ImagePullBackOff".into(),
        symptom: None,
        ..sample_problem(workload, was_there_before)
    }
}

async fn open_incidents(bus: &InMemoryBus) -> Vec<(String, bool)> {
    let records = bus.latest(IncidentRecord::TOPIC_PREFIX, 0).await.unwrap();
    let records = records
        .iter()
        .map(|value| serde_json::from_slice::<IncidentRecord>(&value.value).unwrap());
    let open = records
        .filter(|record| record.incident.status == IncidentStatus::Open && record.is_from_api());
    let mut open: Vec<_> = open
        .map(|record| {
            (
                record.incident.service.name,
                record.needs_person_since.is_some(),
            )
        })
        .collect();
    open.sort();
    open
}

async fn update_incidents(
    incidents: &mut ProblemIncidents,
    bus: &InMemoryBus,
    problems: &[ClusterProblem],
    is_seen: bool,
    later_ms: i64,
) {
    // The pod of `starting` is never ready, even without a problem.
    let grave = |name: &str| ServiceFacts {
        tier: 1,
        total: 1,
        desired: 1,
        ready: u32::from(name != "starting" && problems.iter().all(|of| of.workload.name != name)),
        ..ServiceFacts::default()
    };
    let facts = ["old", "new", "late", "cart", "starting"]
        .map(|name| (ServiceId::new("east", "shop", name), grave(name)))
        .into();
    incidents
        .update(
            bus,
            &"east".into(),
            problems,
            Some(&facts),
            is_seen,
            NOW.plus_ms(later_ms),
        )
        .await
        .unwrap();
}

/// Returns for each page the workload, whether the page has ended, and whether an agent has
/// sent it.
async fn published_pages(bus: &InMemoryBus) -> Vec<(String, bool, bool)> {
    let pages = ProblemPage::list_for_cluster(bus, &"east".into())
        .await
        .unwrap();
    let mut pages: Vec<_> = pages
        .into_iter()
        .map(|page| {
            (
                page.workload.name,
                page.over_at.is_some(),
                page.sent_by_agent,
            )
        })
        .collect();
    pages.sort_by(|a, b| a.0.cmp(&b.0));
    pages
}

/// Publishes an agent's incident about a problem.
async fn put_agent_incident(bus: &InMemoryBus, of: &ClusterProblem, names_cause: bool, asks: bool) {
    let mut record = incident_for_problem(of, false, None, Severity::Three, NOW);
    record.incident.id = "inc-1".into();
    record.incident.severity = picket_core::severity::Severity::One;
    record.needs_person_since = asks.then_some(NOW);
    record.quiet = (!asks).then_some(Quiet::Repairing { until: NOW });
    if names_cause {
        let service = record.incident.service.clone();
        record.diagnosis.as_mut().unwrap().verdict = Verdict::Cause {
            cause: Cause::CrashLoop,
            service,
            action: None,
        };
    }
    bus.put("incident.inc-1", to_json_bytes(&record))
        .await
        .unwrap();
}

#[tokio::test]
async fn opens_and_resolves_incident_per_problem() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let both = [pull_problem("old", true), pull_problem("new", false)];
    update_incidents(&mut incidents, &bus, &both, false, 0).await;
    assert_eq!(
        open_incidents(&bus).await,
        [("new".to_owned(), true), ("old".to_owned(), false)]
    );
    let written = bus
        .latest(IncidentRecord::TOPIC_PREFIX, 0)
        .await
        .unwrap()
        .iter()
        .map(|value| value.revision)
        .max()
        .unwrap();
    update_incidents(&mut incidents, &bus, &both, false, 5_000).await;
    assert!(
        bus.latest(IncidentRecord::TOPIC_PREFIX, written)
            .await
            .unwrap()
            .is_empty(),
        "unchanged incidents must not be republished"
    );
    // A restarted observer finds all problems already present.
    let mut next = ProblemIncidents::default();
    update_incidents(&mut next, &bus, &[pull_problem("new", true)], false, 9_000).await;
    assert_eq!(open_incidents(&bus).await, [("new".to_owned(), true)]);
    update_incidents(&mut next, &bus, &[], false, 12_000).await;
    assert!(open_incidents(&bus).await.is_empty());
}

#[tokio::test]
async fn waits_for_agent_diagnosis_when_telemetry_exists() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let found = [sample_problem("cart", false)];
    update_incidents(&mut incidents, &bus, &found, true, 5_000).await;
    assert!(
        open_incidents(&bus).await.is_empty(),
        "no incident may open while agents still have time to find the cause"
    );
    update_incidents(&mut incidents, &bus, &found, true, DIAGNOSIS_GRACE_MS).await;
    assert_eq!(open_incidents(&bus).await.len(), 1);
    assert_eq!(
        published_pages(&bus).await,
        [],
        "an agent may still take over"
    );
    update_incidents(&mut incidents, &bus, &found, true, PAGE_GRACE_MS).await;
    put_agent_incident(&bus, &found[0], true, false).await;
    update_incidents(&mut incidents, &bus, &found, true, PAGE_GRACE_MS + 5_000).await;
    assert_eq!(
        open_incidents(&bus).await,
        [("cart".to_owned(), false)],
        "the incident needs no person once an agent has taken over, but it is not resolved"
    );
    assert_eq!(
        published_pages(&bus).await,
        [("cart".to_owned(), false, false)],
        "the on-call page must stay open while the workload still has the problem"
    );
    update_incidents(&mut incidents, &bus, &[], true, PAGE_GRACE_MS + 10_000).await;
    assert_eq!(
        published_pages(&bus).await,
        [("cart".to_owned(), true, false)]
    );
}

#[tokio::test]
async fn crash_without_telemetry_waits_for_an_agent_and_joins_its_incident() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let found = [sample_problem("cart", false)];
    update_incidents(&mut incidents, &bus, &found, false, 5_000).await;
    assert_eq!(open_incidents(&bus).await, []);
    update_incidents(&mut incidents, &bus, &found, false, DIAGNOSIS_GRACE_MS).await;
    assert_eq!(open_incidents(&bus).await, [("cart".to_owned(), false)]);
    put_agent_incident(&bus, &found[0], true, false).await;
    update_incidents(&mut incidents, &bus, &found, false, PAGE_GRACE_MS).await;
    assert_eq!(open_incidents(&bus).await, []);
    assert_eq!(published_pages(&bus).await, []);
    assert!(incidents.evidence_of(&found[0].workload)[1].contains("no such table"));
}

#[tokio::test]
async fn ignores_oom_kill_that_agent_resolved() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let killed = |impact, later_ms: i64| ClusterProblem {
        symptom: Some(Symptom::OomKilled),
        impact,
        since: NOW.plus_ms(later_ms),
        ..sample_problem("cart", false)
    };
    let found = killed(Impact::AtRisk, 0);
    put_agent_incident(&bus, &found, true, false).await;
    update_incidents(
        &mut incidents,
        &bus,
        std::slice::from_ref(&found),
        true,
        DIAGNOSIS_GRACE_MS,
    )
    .await;
    let mut record: IncidentRecord =
        serde_json::from_slice(&bus.latest("incident.inc-1", 0).await.unwrap()[0].value).unwrap();
    (record.incident.status, record.incident.updated_at) =
        (IncidentStatus::Resolved, NOW.plus_ms(100_000));
    bus.put("incident.inc-1", to_json_bytes(&record))
        .await
        .unwrap();
    update_incidents(
        &mut incidents,
        &bus,
        &[killed(Impact::Down, 0)],
        true,
        130_000,
    )
    .await;
    assert!(
        open_incidents(&bus).await.is_empty() && published_pages(&bus).await.is_empty(),
        "the old pods of a workload that was just repaired are no new fault"
    );
    for mut observer in [incidents, ProblemIncidents::default()] {
        update_incidents(
            &mut observer,
            &bus,
            std::slice::from_ref(&found),
            true,
            200_000,
        )
        .await;
        assert!(
            open_incidents(&bus).await.is_empty(),
            "an OOM kill that an agent has resolved must not open an incident"
        );
        update_incidents(
            &mut observer,
            &bus,
            &[killed(Impact::Degraded, 0)],
            true,
            205_000,
        )
        .await;
        assert_eq!(
            open_incidents(&bus).await.len(),
            1,
            "an incident must open if a pod is missing after the resolved OOM kill"
        );
        update_incidents(&mut observer, &bus, &[], true, 210_000).await;
        update_incidents(
            &mut observer,
            &bus,
            &[killed(Impact::AtRisk, 150_000)],
            true,
            300_000,
        )
        .await;
        assert_eq!(
            open_incidents(&bus).await.len(),
            1,
            "a new OOM kill must open an incident"
        );
        update_incidents(&mut observer, &bus, &[], true, 310_000).await;
    }
}

#[tokio::test]
async fn pages_once_for_a_new_problem_and_at_once_if_it_is_severe() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let mut found = vec![
        pull_problem("old", true),
        pull_problem("new", false),
        pull_problem("of-little-weight", false),
    ];
    update_incidents(&mut incidents, &bus, &found, false, 0).await;
    assert_eq!(
        published_pages(&bus).await,
        [("new".to_owned(), false, false)]
    );
    let paged_revision = bus
        .latest(ProblemPage::TOPIC_PREFIX, 0)
        .await
        .unwrap()
        .remove(0)
        .revision;
    // A restarted observer finds all problems already present.
    found
        .iter_mut()
        .for_each(|problem| problem.was_there_before = true);
    let mut next = ProblemIncidents::default();
    update_incidents(&mut next, &bus, &found, false, 5_000).await;
    assert!(
        bus.latest(ProblemPage::TOPIC_PREFIX, paged_revision)
            .await
            .unwrap()
            .is_empty(),
        "a restarted observer must not page again for the same problem"
    );
    found.retain(|problem| problem.workload.name != "new");
    update_incidents(&mut next, &bus, &found, false, 10_000).await;
    assert_eq!(
        published_pages(&bus).await,
        [("new".to_owned(), true, false)]
    );
}

#[tokio::test]
async fn problem_during_observer_downtime_is_new() {
    let bus = InMemoryBus::default();
    update_incidents(&mut ProblemIncidents::default(), &bus, &[], false, 0).await;
    let since = |workload: &str, later_ms: i64| ClusterProblem {
        since: NOW.plus_ms(later_ms),
        ..pull_problem(workload, true)
    };
    let found = [since("late", 60_000), since("old", -60_000)];
    update_incidents(
        &mut ProblemIncidents::default(),
        &bus,
        &found,
        false,
        120_000,
    )
    .await;
    assert_eq!(
        open_incidents(&bus).await,
        [("late".to_owned(), true), ("old".to_owned(), false)]
    );
    assert_eq!(
        published_pages(&bus).await,
        [("late".to_owned(), false, false)]
    );
}

#[tokio::test]
async fn does_not_repeat_agent_page() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let found = [sample_problem("cart", false)];
    put_agent_incident(&bus, &found[0], true, true).await;
    update_incidents(&mut incidents, &bus, &found, true, 5_000).await;
    assert_eq!(
        published_pages(&bus).await,
        [("cart".to_owned(), false, true)]
    );
}

#[tokio::test]
async fn busy_node_covers_the_lost_pods_of_a_victim_but_no_problem_of_one_that_is_only_slow() {
    for (symptom, has_own) in [
        (Symptom::ReplicasUnavailable, false),
        (Symptom::LatencyHigh, true),
    ] {
        let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
        let crash = sample_problem("cart", false);
        let mut record = incident_for_problem(&crash, false, None, Severity::Two, NOW);
        let node = &mut record.incident;
        node.id = "inc-1".into();
        node.service = ServiceId::of_workload("east", "_", "Node", "one");
        node.anomalies[0].symptom = symptom;
        node.anomalies.push(picket_core::anomaly::Anomaly {
            service: node.service.clone(),
            symptom: picket_core::anomaly::SHARED_FAULT,
            ..node.anomalies[0].clone()
        });
        bus.put("incident.inc-1", to_json_bytes(&record))
            .await
            .unwrap();
        let problem = pull_problem("cart", false);
        update_incidents(&mut incidents, &bus, &[problem], true, 200_000).await;
        assert_eq!(open_incidents(&bus).await.len(), usize::from(has_own));
    }
}

#[tokio::test]
async fn stays_quiet_while_an_agent_has_the_fault_but_not_for_ever() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let found = [sample_problem("cart", false)];
    put_agent_incident(&bus, &found[0], false, false).await;
    for later_ms in [0, REPAIR_MS_MAX - 1] {
        update_incidents(&mut incidents, &bus, &found, true, later_ms).await;
        assert_eq!(published_pages(&bus).await, []);
    }
    update_incidents(&mut incidents, &bus, &found, true, REPAIR_MS_MAX).await;
    assert_eq!(
        published_pages(&bus).await,
        [("cart".to_owned(), false, false)]
    );
    assert_eq!(open_incidents(&bus).await, []);
}

#[tokio::test]
async fn incident_about_waste_hides_no_crash_but_its_action_delays_the_page() {
    let found = [sample_problem("cart", false)];
    for is_acting in [false, true] {
        let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
        let mut waste = incident_for_problem(&found[0], true, None, Severity::Three, NOW);
        waste.incident.id = "inc-1".into();
        waste.incident.anomalies[0].symptom = Symptom::TrafficHigh;
        waste.entry = is_acting.then(|| "act-1".into());
        waste.quiet = is_acting.then_some(Quiet::Repairing { until: NOW });
        bus.put("incident.inc-1", to_json_bytes(&waste))
            .await
            .unwrap();
        update_incidents(&mut incidents, &bus, &found, true, PAGE_GRACE_MS).await;
        assert_eq!(
            open_incidents(&bus).await,
            [("cart".to_owned(), !is_acting)]
        );
        assert_eq!(published_pages(&bus).await.is_empty(), is_acting);
    }
}

#[tokio::test]
async fn incident_and_page_last_until_the_new_pods_are_ready() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let found = [pull_problem("starting", false)];
    update_incidents(&mut incidents, &bus, &found, false, 0).await;
    for mut observer in [incidents, ProblemIncidents::default()] {
        update_incidents(&mut observer, &bus, &[], false, 90_000).await;
        assert_eq!(open_incidents(&bus).await.len(), 1);
        assert_eq!(
            published_pages(&bus).await,
            [("starting".to_owned(), false, false)]
        );
    }
}

#[tokio::test]
async fn open_incidents_and_pages_return_to_a_bus_that_lost_them() {
    let (lost, new) = (InMemoryBus::default(), InMemoryBus::default());
    let (mut incidents, found) = (ProblemIncidents::default(), [pull_problem("cart", false)]);
    update_incidents(&mut incidents, &lost, &found, false, 0).await;
    incidents.forget_published();
    update_incidents(&mut incidents, &new, &found, false, 5_000).await;
    assert_eq!(open_incidents(&new).await, [("cart".to_owned(), true)]);
    assert_eq!(
        published_pages(&new).await,
        [("cart".to_owned(), false, false)]
    );
}

/// Returns a problem of ready pods, and notes that a change of the Service `cart` explains it.
fn explained_problem(
    incidents: &mut ProblemIncidents,
    workload: &str,
    way_back: Option<WayBack>,
) -> ClusterProblem {
    let problem = pull_problem(workload, false);
    let mut suspect = edited_service("cart");
    suspect.way_back = way_back.unwrap_or(suspect.way_back);
    let failure = SuspectedFailure {
        since: NOW,
        problem: Some(problem.clone()),
        suspects: vec![suspect],
    };
    incidents.note_suspects(&[(problem.workload.clone(), failure)].into());
    problem
}

#[tokio::test]
async fn one_change_is_one_incident_and_its_page_has_the_command() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let command = || Some(WayBack::Command("kubectl patch".into()));
    let both = ["cart", "new"].map(|name| explained_problem(&mut incidents, name, command()));
    for later_ms in [0, 5_000] {
        update_incidents(&mut incidents, &bus, &both, false, later_ms).await;
    }
    assert_eq!(open_incidents(&bus).await, [("cart".to_owned(), true)]);
    let record = &incidents.open[&both[0].workload];
    assert_eq!(record.incident.services.len(), 2);
    assert_eq!(record.suspects.len(), 1);
    let pages = ProblemPage::list_for_cluster(&bus, &"east".into()).await;
    let pages = pages.unwrap();
    assert_eq!(pages.len(), 2);
    for page in pages {
        assert_eq!(page.incident, record.incident.id);
        assert!(page.next_step.ends_with("kubectl patch"), "{page:?}");
    }
}

#[tokio::test]
async fn a_callers_incident_covers_the_problem_of_the_same_change() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let both = ["cart", "new"].map(|name| explained_problem(&mut incidents, name, None));
    // The agent learns of these old problems only now.
    update_incidents(&mut incidents, &bus, &both, false, 200_000).await;
    let mut record = incident_for_problem(
        &sample_problem("front", false),
        false,
        None,
        Severity::Three,
        NOW,
    );
    (record.incident.id, record.needs_person_since) = ("inc-1".into(), None);
    record.suspects = vec![edited_service("cart")];
    record.quiet = Some(Quiet::Repairing { until: NOW });
    let value = to_json_bytes(&record);
    bus.put("incident.inc-1", value).await.unwrap();
    update_incidents(&mut incidents, &bus, &both, false, 400_000).await;
    assert_eq!(open_incidents(&bus).await, []);
    assert_eq!(published_pages(&bus).await, []);
}

#[test]
fn incident_keeps_its_worst_severity_while_pods_recover() {
    let problem = sample_problem("cart", false);
    let down = incident_for_problem(&problem, false, None, Severity::One, NOW);
    let better = incident_for_problem(&problem, false, Some(&down), Severity::Two, NOW);
    assert_eq!(better.incident.severity, Severity::One);
}

#[tokio::test]
async fn at_the_limit_the_least_severe_problem_gives_way() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let lesser = |number| pull_problem(&format!("app{number}"), false);
    let mut found = Vec::from_iter((0..INCIDENTS_MAX).map(lesser));
    update_incidents(&mut incidents, &bus, &found, false, 0).await;
    assert_eq!(incidents.blind_spot(), None);
    found.extend([lesser(INCIDENTS_MAX), pull_problem("cart", false)]);
    update_incidents(&mut incidents, &bus, &found, false, 5_000).await;
    let open = open_incidents(&bus).await;
    assert_eq!(open.len(), INCIDENTS_MAX);
    assert!(open.iter().all(|(name, _)| name != "app500"));
    assert_eq!(
        published_pages(&bus).await,
        [("cart".to_owned(), false, false)]
    );
    assert!(
        incidents
            .blind_spot()
            .unwrap()
            .what
            .starts_with("2 problems")
    );
}

#[tokio::test]
async fn old_risk_that_becomes_an_outage_pages() {
    let (bus, mut incidents) = (InMemoryBus::default(), ProblemIncidents::default());
    let mut found = [pull_problem("cart", true)];
    found[0].impact = Impact::AtRisk;
    update_incidents(&mut incidents, &bus, &found, false, 0).await;
    (found[0].impact, found[0].since) = (Impact::Down, NOW.plus_ms(60_000));
    update_incidents(&mut incidents, &bus, &found, false, 60_000).await;
    assert_eq!(
        published_pages(&bus).await,
        [("cart".to_owned(), false, false)]
    );
}
