//! One change has one incident, and no incident stands for a fault that it has not caused.

use super::*;
use picket_core::change::{FieldChange, FieldPath, FieldValue};
use picket_core::ports::Readings;

/// Returns an edit of a workload, which a script has made this long after `NOW`.
fn edit(workload: &str, field: &str, later_ms: i64) -> Suspect {
    let mut change = samples::edit(
        "Deployment",
        workload,
        Some("script"),
        NOW.plus_ms(later_ms),
    );
    change.fields = vec![FieldChange {
        path: FieldPath::of_keys(&["spec", field]),
        before: FieldValue::Absent,
        after: FieldValue::Json("1".into()),
    }];
    Suspect {
        change,
        way_back: WayBack::Command("kubectl patch".into()),
        ..edited_service(workload)
    }
}

impl Fixture {
    /// Returns the problem of a workload, and notes the suspect that explains it.
    fn broken_by(&mut self, suspect: Suspect) -> ClusterProblem {
        let problem = ClusterProblem {
            since: suspect.change.at,
            ..pull_problem(&suspect.workload.name, false)
        };
        let failure = SuspectedFailure {
            since: problem.since,
            problem: Some(problem.clone()),
            suspects: vec![suspect],
        };
        let failures = [(problem.workload.clone(), failure)].into();
        self.incidents.note_suspects(&failures);
        problem
    }

    /// Returns the incidents that people count.
    async fn counted(&self) -> Vec<IncidentRecord> {
        let records = topics::INCIDENT.all().read(&self.bus).await.unwrap();
        let counted = records.filter(|record| record.incident.merged_into.is_none());
        counted.collect()
    }
}

#[tokio::test]
async fn incidents_of_one_change_merge_and_last_until_the_last_recovery() {
    let mut observer = Fixture::default();
    let names = ["cart", "new", "late"];
    let unexplained = names.map(|name| pull_problem(name, false));
    observer.update(&unexplained, 0).await;
    assert_eq!(observer.counted().await.len(), 3);
    let all = names.map(|name| observer.broken_by(edit(name, "paused", 0)));
    let mut ids = BTreeSet::new();
    for (repaired, later_ms) in [
        (0, 5_000),
        (1, 10_000),
        (1, 15_000),
        (2, 20_000),
        (3, 25_000),
    ] {
        observer.update(&all[repaired..], later_ms).await;
        let [record] = &observer.counted().await[..] else {
            panic!("several incidents after {repaired} repairs");
        };
        assert_eq!(record.incident.status == IncidentStatus::Open, repaired < 3);
        let listed = &record.details().same_change;
        let ended = listed.iter().filter(|broken| broken.is_over);
        assert_eq!((listed.len(), ended.count()), (2, repaired.min(2)));
        assert_eq!(record.blamed_suspects().count(), 3);
        let mut workloads = record.incident.services.iter();
        assert!(workloads.any(|workload| record.is_named_after(workload)));
        ids.insert(record.incident.id.clone());
    }
    assert_eq!(ids.len(), 1);
}

#[tokio::test]
async fn an_incident_from_before_the_change_stands_for_no_other_workload() {
    let mut observer = Fixture::default();
    observer.update(&[pull_problem("cart", false)], 0).await;
    let both = ["cart", "new"].map(|name| observer.broken_by(edit(name, "paused", 60_000)));
    observer.update(&both, 65_000).await;
    assert_eq!(observer.counted().await.len(), 2);
    let pages = observer.page_records().await;
    assert!(
        pages[0]
            .context
            .causes
            .is_disjoint(&pages[1].context.causes)
    );
}

#[tokio::test]
async fn an_agents_incident_covers_only_what_its_change_has_broken() {
    let like = edit("front", "paused", 0);
    let mut shared = edit("cart", "paused", 60_000);
    shared.workload = samples::id("front");
    for (theirs, has_cart, is_over, own, is_covered) in [
        (&like, false, false, edit("cart", "paused", 5_000), true),
        (&like, false, false, edit("cart", "other", 5_000), false),
        (&shared, false, false, edit("cart", "paused", 60_000), false),
        (&like, true, false, edit("cart", "other", 5_000), true),
        (&like, true, false, edit("cart", "other", 60_000), false),
        (&like, true, true, edit("cart", "other", 5_000), false),
    ] {
        let mut observer = Fixture::default();
        let mut record = agent_incident(&sample_problem("front", false), true, true);
        record.suspects = vec![theirs.clone()];
        if has_cart {
            let mut part = agent_incident(&sample_problem("cart", false), true, true);
            if is_over {
                part.incident.status = IncidentStatus::Resolved;
            }
            record.add_part(&part, None);
        }
        observer.put_agent_incident(&record).await;
        let found = [observer.broken_by(own)];
        observer.update(&found, 200_000).await;
        let page = observer.page_records().await.remove(0);
        assert_eq!(page.incident.as_str() == "inc-1", is_covered, "{page:?}");
    }
}

#[tokio::test]
async fn the_agent_learns_the_severity_and_gets_time_to_send_its_page() {
    let mut observer = Fixture::with_telemetry();
    observer.update(&[], 0).await;
    let found = [sample_problem("cart", false)];
    observer.update(&found, 1_000).await;
    let mut readings = Readings::default();
    observer
        .incidents
        .add_severity(&found[0].workload, &mut readings);
    assert_eq!(readings.api_severity, Some(Severity::One));
    assert_eq!(readings.api_down_since, Some(NOW));

    let record = agent_incident(&found[0], true, true);
    observer.put_agent_incident(&record).await;
    for (later_ms, is_agents_turn) in [(5_000, true), (15_000, false)] {
        observer.update(&found, later_ms).await;
        let page = observer.page_records().await.remove(0);
        assert_eq!(page.context.is_agents_turn, is_agents_turn);
    }
}
