mod certificates;
mod clocks;
mod page_settings;
mod same_change;

use super::*;
use crate::failures::tests::edited_service;
use crate::samples;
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
        symptom: Some(Symptom::CrashLoop),
        summary: "app ends with exit code 1".into(),
        evidence: vec!["last output: no such table: orders".into()],
        next_step: "read its log".into(),
        was_there_before,
        ..samples::problem(samples::id(workload), "CrashLoopBackOff", NOW)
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

/// The incidents of an observer, and the bus on which it publishes them.
#[derive(Default)]
struct Fixture {
    bus: InMemoryBus,
    incidents: ProblemIncidents,
    has_telemetry: bool,
}

impl Fixture {
    fn with_telemetry() -> Self {
        Self {
            has_telemetry: true,
            ..Self::default()
        }
    }

    fn restart(&mut self) {
        self.incidents = ProblemIncidents::default();
    }

    async fn update(&mut self, problems: &[ClusterProblem], later_ms: i64) {
        // The pod of `starting` is never ready, even without a problem.
        let grave = |name: &str| ServiceFacts {
            tier: 1,
            total: 1,
            desired: 1,
            ready: u32::from(
                name != "starting" && problems.iter().all(|of| of.workload.name != name),
            ),
            ..ServiceFacts::default()
        };
        let facts = ["old", "new", "late", "cart", "starting"]
            .map(|name| (ServiceId::new("east", "shop", name), grave(name)))
            .into();
        let (east, now) = ("east".into(), NOW.plus_ms(later_ms));
        self.incidents
            .update(
                &self.bus,
                &east,
                problems,
                Some(&facts),
                self.has_telemetry,
                now,
            )
            .await
            .unwrap();
    }

    /// Returns the workload of each open incident, and whether it needs a person.
    async fn open_incidents(&self) -> Vec<String> {
        let records = topics::INCIDENT.all().read(&self.bus).await.unwrap();
        let mut open: Vec<_> = records
            .filter(|record| record.incident.status == IncidentStatus::Open && record.is_from_api())
            .map(|record| match record.needs_person_since {
                Some(_) => format!("{} needs a person", record.incident.service.name),
                None => record.incident.service.name,
            })
            .collect();
        open.sort();
        open
    }

    async fn page_records(&self) -> Vec<ProblemPage> {
        let pages = ProblemPage::list_for_cluster(&self.bus, &"east".into()).await;
        pages.unwrap()
    }

    /// Returns the workload of each page, whether the page has ended, and whether an agent sent it.
    async fn pages(&self) -> Vec<String> {
        let describe = |page: &ProblemPage| {
            let ended = if page.over_at.is_some() { " ended" } else { "" };
            let sender = if page.sent_by_agent { " by agent" } else { "" };
            format!("{}{ended}{sender}", page.workload.name)
        };
        let mut pages: Vec<_> = self.page_records().await.iter().map(describe).collect();
        pages.sort();
        pages
    }

    /// Returns the revision of the last write to these topics.
    async fn last_revision(&self, prefix: &str) -> u64 {
        let values = self.bus.latest(prefix, 0).await.unwrap();
        values.iter().map(|value| value.revision).max().unwrap()
    }

    /// Publishes an incident as an agent does.
    async fn put_agent_incident(&self, record: &IncidentRecord) {
        let mut record = record.clone();
        record.incident.id = "inc-1".into();
        let value = to_json_bytes(&record);
        self.bus.put("incident.inc-1", value).await.unwrap();
    }
}

/// Returns an agent's incident about a problem.
fn agent_incident(of: &ClusterProblem, names_cause: bool, asks: bool) -> IncidentRecord {
    let mut record = incident_for_problem(of, false, None, Severity::Three, NOW);
    record.incident.severity = Severity::One;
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
    record
}

#[tokio::test]
async fn opens_and_resolves_incident_per_problem() {
    let mut observer = Fixture::default();
    let both = [pull_problem("old", true), pull_problem("new", false)];
    observer.update(&both, 0).await;
    assert_eq!(
        observer.open_incidents().await,
        ["new needs a person", "old"]
    );
    let written = observer.last_revision(IncidentRecord::TOPIC_PREFIX).await;
    observer.update(&both, 5_000).await;
    assert_eq!(
        observer.last_revision(IncidentRecord::TOPIC_PREFIX).await,
        written,
        "unchanged incidents must not be republished"
    );
    // A restarted observer finds all problems already present.
    observer.restart();
    observer.update(&[pull_problem("new", true)], 9_000).await;
    assert_eq!(observer.open_incidents().await, ["new needs a person"]);
    observer.update(&[], 12_000).await;
    assert!(observer.open_incidents().await.is_empty());
}

#[tokio::test]
async fn waits_for_agent_diagnosis_when_telemetry_exists() {
    let mut observer = Fixture::with_telemetry();
    let found = [sample_problem("cart", false)];
    observer.update(&found, 5_000).await;
    assert!(
        observer.open_incidents().await.is_empty(),
        "no incident may open while agents still have time to find the cause"
    );
    observer.update(&found, DIAGNOSIS_GRACE_MS).await;
    assert_eq!(observer.open_incidents().await.len(), 1);
    assert!(
        observer.pages().await.is_empty(),
        "an agent may still take over"
    );
    observer.update(&found, PAGE_GRACE_MS).await;
    let record = agent_incident(&found[0], true, false);
    observer.put_agent_incident(&record).await;
    observer.update(&found, PAGE_GRACE_MS + 5_000).await;
    assert_eq!(
        observer.open_incidents().await,
        ["cart"],
        "the incident needs no person once an agent has taken over, but it is not resolved"
    );
    assert_eq!(
        observer.pages().await,
        ["cart"],
        "the on-call page must stay open while the workload still has the problem"
    );
    observer.update(&[], PAGE_GRACE_MS + 10_000).await;
    assert_eq!(observer.pages().await, ["cart ended"]);
}

#[tokio::test]
async fn crash_without_telemetry_waits_for_an_agent_and_joins_its_incident() {
    let mut observer = Fixture::default();
    let found = [sample_problem("cart", false)];
    observer.update(&found, 5_000).await;
    assert!(observer.open_incidents().await.is_empty());
    observer.update(&found, DIAGNOSIS_GRACE_MS).await;
    assert_eq!(observer.open_incidents().await, ["cart"]);
    let record = agent_incident(&found[0], true, false);
    observer.put_agent_incident(&record).await;
    observer.update(&found, PAGE_GRACE_MS).await;
    assert!(observer.open_incidents().await.is_empty());
    assert!(observer.pages().await.is_empty());
    assert!(observer.incidents.evidence_of(&found[0].workload)[1].contains("no such table"));
}

#[tokio::test]
async fn ignores_oom_kill_that_agent_resolved() {
    let mut observer = Fixture::with_telemetry();
    let killed = |impact, later_ms: i64| ClusterProblem {
        symptom: Some(Symptom::OomKilled),
        impact,
        since: NOW.plus_ms(later_ms),
        ..sample_problem("cart", false)
    };
    let found = [killed(Impact::AtRisk, 0)];
    let mut record = agent_incident(&found[0], true, false);
    observer.put_agent_incident(&record).await;
    observer.update(&found, DIAGNOSIS_GRACE_MS).await;
    record.incident.status = IncidentStatus::Resolved;
    record.incident.updated_at = NOW.plus_ms(100_000);
    observer.put_agent_incident(&record).await;
    observer.update(&[killed(Impact::Down, 0)], 130_000).await;
    assert!(
        observer.open_incidents().await.is_empty() && observer.pages().await.is_empty(),
        "the old pods of a workload that was just repaired are no new fault"
    );
    for _ in ["before a restart", "after it"] {
        observer.update(&found, 200_000).await;
        assert!(
            observer.open_incidents().await.is_empty(),
            "the resolved kill"
        );
        for (problem, later_ms, case) in [
            (killed(Impact::Degraded, 0), 205_000, "a missing pod"),
            (killed(Impact::AtRisk, 150_000), 300_000, "a new kill"),
        ] {
            observer.update(&[problem], later_ms).await;
            assert_eq!(observer.open_incidents().await.len(), 1, "{case}");
            observer.update(&[], later_ms + 5_000).await;
        }
        observer.restart();
    }
}

#[tokio::test]
async fn pages_once_for_a_new_problem_and_at_once_if_it_is_severe() {
    let mut observer = Fixture::default();
    let mut found = vec![
        pull_problem("old", true),
        pull_problem("new", false),
        pull_problem("of-little-weight", false),
    ];
    observer.update(&found, 0).await;
    assert_eq!(observer.pages().await, ["new"]);
    let paged_revision = observer.last_revision(ProblemPage::TOPIC_PREFIX).await;
    // A restarted observer finds all problems already present.
    found
        .iter_mut()
        .for_each(|problem| problem.was_there_before = true);
    observer.restart();
    observer.update(&found, 5_000).await;
    assert_eq!(
        observer.last_revision(ProblemPage::TOPIC_PREFIX).await,
        paged_revision,
        "a restarted observer must not page again for the same problem"
    );
    found.retain(|problem| problem.workload.name != "new");
    observer.update(&found, 10_000).await;
    assert_eq!(observer.pages().await, ["new ended"]);
}

#[tokio::test]
async fn problem_during_observer_downtime_is_new() {
    let mut observer = Fixture::default();
    observer.update(&[], 0).await;
    observer.restart();
    let since = |workload: &str, later_ms: i64| ClusterProblem {
        since: NOW.plus_ms(later_ms),
        ..pull_problem(workload, true)
    };
    let found = [since("late", 60_000), since("old", -60_000)];
    observer.update(&found, 120_000).await;
    assert_eq!(
        observer.open_incidents().await,
        ["late needs a person", "old"]
    );
    assert_eq!(observer.pages().await, ["late"]);
}

#[tokio::test]
async fn does_not_repeat_agent_page() {
    let mut observer = Fixture::with_telemetry();
    let found = [sample_problem("cart", false)];
    let record = agent_incident(&found[0], true, true);
    observer.put_agent_incident(&record).await;
    observer.update(&found, 5_000).await;
    assert_eq!(observer.pages().await, ["cart by agent"]);
}

#[tokio::test]
async fn busy_node_covers_the_lost_pods_of_a_victim_but_no_problem_of_one_that_is_only_slow() {
    for (symptom, has_own) in [
        (Symptom::ReplicasUnavailable, false),
        (Symptom::LatencyHigh, true),
    ] {
        let mut observer = Fixture::with_telemetry();
        let crash = sample_problem("cart", false);
        let mut record = incident_for_problem(&crash, false, None, Severity::Two, NOW);
        let node = &mut record.incident;
        node.service = ServiceId::of_workload("east", "_", "Node", "one");
        node.anomalies[0].symptom = symptom;
        node.anomalies.push(picket_core::anomaly::Anomaly {
            service: node.service.clone(),
            symptom: picket_core::anomaly::SHARED_FAULT,
            ..node.anomalies[0].clone()
        });
        observer.put_agent_incident(&record).await;
        let problem = pull_problem("cart", false);
        observer.update(&[problem], 200_000).await;
        assert_eq!(observer.open_incidents().await.len(), usize::from(has_own));
    }
}

#[tokio::test]
async fn stays_quiet_while_an_agent_has_the_fault_but_not_for_ever() {
    let mut observer = Fixture::with_telemetry();
    let found = [sample_problem("cart", false)];
    let record = agent_incident(&found[0], false, false);
    observer.put_agent_incident(&record).await;
    for later_ms in [0, REPAIR_MS_MAX - 1] {
        observer.update(&found, later_ms).await;
        assert!(observer.pages().await.is_empty());
    }
    observer.update(&found, REPAIR_MS_MAX).await;
    assert_eq!(observer.pages().await, ["cart"]);
    assert!(observer.open_incidents().await.is_empty());
}

#[tokio::test]
async fn incident_about_waste_hides_no_crash_but_its_action_delays_the_page() {
    let found = [sample_problem("cart", false)];
    for is_acting in [false, true] {
        let mut observer = Fixture::with_telemetry();
        let mut waste = incident_for_problem(&found[0], true, None, Severity::Three, NOW);
        waste.incident.anomalies[0].symptom = Symptom::TrafficHigh;
        waste.entry = is_acting.then(|| "act-1".into());
        waste.quiet = is_acting.then_some(Quiet::Repairing { until: NOW });
        observer.put_agent_incident(&waste).await;
        observer.update(&found, PAGE_GRACE_MS).await;
        let expected = if is_acting {
            "cart"
        } else {
            "cart needs a person"
        };
        assert_eq!(observer.open_incidents().await, [expected]);
        assert_eq!(observer.pages().await.is_empty(), is_acting);
    }
}

#[tokio::test]
async fn incident_and_page_last_until_the_new_pods_are_ready() {
    let mut observer = Fixture::default();
    let found = [pull_problem("starting", false)];
    observer.update(&found, 0).await;
    for _ in ["before a restart", "after it"] {
        observer.update(&[], 90_000).await;
        assert_eq!(observer.open_incidents().await.len(), 1);
        assert_eq!(observer.pages().await, ["starting"]);
        observer.restart();
    }
}

#[tokio::test]
async fn open_incidents_and_pages_return_to_a_bus_that_lost_them() {
    let (mut observer, found) = (Fixture::default(), [pull_problem("cart", false)]);
    observer.update(&found, 0).await;
    observer.bus = InMemoryBus::default();
    observer.incidents.forget_published();
    observer.update(&found, 5_000).await;
    assert_eq!(observer.open_incidents().await, ["cart needs a person"]);
    assert_eq!(observer.pages().await, ["cart"]);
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
    let mut observer = Fixture::default();
    let command = || Some(WayBack::Command("kubectl patch".into()));
    let both =
        ["cart", "new"].map(|name| explained_problem(&mut observer.incidents, name, command()));
    for later_ms in [0, 5_000] {
        observer.update(&both, later_ms).await;
    }
    assert_eq!(observer.open_incidents().await, ["cart needs a person"]);
    let record = &observer.incidents.open[&both[0].workload];
    assert_eq!(record.incident.services.len(), 2);
    assert_eq!(record.suspects.len(), 1);
    let pages = observer.page_records().await;
    assert_eq!(pages.len(), 2);
    for page in pages {
        assert_eq!(page.incident, record.incident.id);
        assert!(page.next_step.ends_with("kubectl patch"), "{page:?}");
    }
}

#[tokio::test]
async fn a_callers_incident_covers_the_problem_of_the_same_change() {
    let mut observer = Fixture::default();
    let both = ["cart", "new"].map(|name| explained_problem(&mut observer.incidents, name, None));
    // The agent learns of these old problems only now.
    observer.update(&both, 200_000).await;
    let front = sample_problem("front", false);
    let mut record = incident_for_problem(&front, false, None, Severity::Three, NOW);
    record.needs_person_since = None;
    record.suspects = vec![edited_service("cart")];
    record.quiet = Some(Quiet::Repairing { until: NOW });
    observer.put_agent_incident(&record).await;
    observer.update(&both, 400_000).await;
    assert!(observer.open_incidents().await.is_empty());
    assert!(observer.pages().await.is_empty());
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
    let mut observer = Fixture::default();
    let lesser = |number| pull_problem(&format!("app{number}"), false);
    let mut found = Vec::from_iter((0..INCIDENTS_MAX).map(lesser));
    observer.update(&found, 0).await;
    assert_eq!(observer.incidents.blind_spot(), None);
    found.extend([lesser(INCIDENTS_MAX), pull_problem("cart", false)]);
    observer.update(&found, 5_000).await;
    let open = observer.open_incidents().await;
    assert_eq!(open.len(), INCIDENTS_MAX);
    assert!(open.iter().all(|name| !name.starts_with("app500")));
    assert_eq!(observer.pages().await, ["cart"]);
    let spot = observer.incidents.blind_spot().unwrap();
    assert!(spot.what.starts_with("2 problems"));
}

#[tokio::test]
async fn old_risk_that_becomes_an_outage_pages() {
    let mut observer = Fixture::default();
    let mut found = [pull_problem("cart", true)];
    found[0].impact = Impact::AtRisk;
    observer.update(&found, 0).await;
    (found[0].impact, found[0].since) = (Impact::Down, NOW.plus_ms(60_000));
    observer.update(&found, 60_000).await;
    assert_eq!(observer.pages().await, ["cart"]);
}
