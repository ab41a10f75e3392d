use super::*;
use crate::ids::ServiceId;

const fn at_minute(number: i64) -> Timestamp {
    Timestamp(number * 60_000)
}

/// Returns the history after releases at intervals of an hour. Each has an image and the number of
/// minutes for which its pods were ready.
fn history_of_releases(releases: &[(&str, i64)]) -> RevisionHistory {
    let mut history = RevisionHistory::default();
    for (number, (image, ready_minutes)) in (1..).zip(releases) {
        let revision = Revision {
            number,
            template: TemplateId::from_template(image),
            created: Some(at_minute(60 * number)),
            ready_since: Some(at_minute(60 * number)),
        };
        history.revisions.insert(0, revision);
        history.record_healthy(None, at_minute(60 * number + ready_minutes));
        history.revisions[0].ready_since = None;
    }
    history
}

fn rollback_action() -> Action {
    Action {
        service: ServiceId::new("east", "shop", "cart"),
        remediation: Remediation::Rollback { to_revision: 1 },
    }
}

fn rollback_risks(history: &RevisionHistory) -> Vec<RollbackRisk> {
    let mut readings = Readings::default();
    readings.circumstances.history = history.clone();
    RollbackRisk::find_for_action(&rollback_action(), Some(&readings))
}

#[test]
fn chooses_the_newest_healthy_revision_that_differs() {
    for (releases, target) in [
        ([("a", 10), ("b", 10), ("c", 0)], Some(2)),
        ([("a", 10), ("b", 9), ("c", 0)], Some(1)),
        ([("a", 10), ("b", 10), ("b", 0)], Some(1)),
        ([("a", 10), ("a", 0), ("b", 0)], Some(2)),
        ([("a", 9), ("b", -20), ("c", 10)], None),
    ] {
        let history = history_of_releases(&releases);
        assert_eq!(history.rollback_target(), target, "{releases:?}");
    }
}

#[test]
fn time_with_failing_requests_does_not_count_as_healthy() {
    let mut history = history_of_releases(&[("a", 0)]);
    history.revisions[0].ready_since = Some(at_minute(60));
    history.record_healthy(Some(at_minute(80)), at_minute(89));
    assert_eq!(history.healthy, []);
    history.record_healthy(Some(at_minute(80)), at_minute(90));
    assert_eq!(history.healthy, [TemplateId::from_template("a")]);
}

#[test]
fn keeps_only_the_most_recent_templates() {
    let images: Vec<_> = (0..100).map(|number| format!("v{number}")).collect();
    let releases: Vec<_> = images.iter().map(|image| (image.as_str(), 10)).collect();
    let history = history_of_releases(&releases);
    assert_eq!(history.healthy.len(), REVISIONS_MAX);
    assert_eq!(history.rollback_target(), Some(99));
}

#[test]
fn rollback_to_revision_not_known_healthy_needs_approval() {
    assert_eq!(
        rollback_risks(&history_of_releases(&[("a", 10), ("b", 0)])),
        []
    );
    assert_eq!(
        rollback_risks(&history_of_releases(&[("a", 9), ("b", 0)])),
        [RollbackRisk::NotSeenHealthy { revision: 1 }]
    );
    assert_eq!(
        RollbackRisk::find_for_action(&rollback_action(), None),
        [RollbackRisk::NotSeenHealthy { revision: 1 }]
    );
}

#[test]
fn second_rollback_needs_approval() {
    let mut history = history_of_releases(&[("a", 10), ("c", 0), ("b", 10)]);
    history.revisions[0].created = Some(at_minute(90));
    assert_eq!(rollback_risks(&history), [RollbackRisk::AlreadyRolledBack]);
}

#[test]
fn never_returns_to_a_revision_that_a_person_has_rolled_back() {
    let mut history = history_of_releases(&[("a", 0), ("c", 10), ("b", 0)]);
    history.revisions[0].created = Some(at_minute(90));
    let numbers = Vec::from_iter(history.restorable().map(|revision| revision.number));
    assert_eq!(numbers, [1]);
}

#[test]
fn rollback_that_cannot_be_undone_needs_approval() {
    let mut history = history_of_releases(&[("a", 10), ("b", 0)]);
    history.deletes_old_revisions = true;
    assert_eq!(rollback_risks(&history), [RollbackRisk::CannotBeUndone]);
}

#[test]
fn rollback_past_a_migration_job_needs_approval() {
    let mut history = history_of_releases(&[("a", 10), ("b", 0), ("c", 0)]);
    for (created, is_related) in [(59, false), (115, true), (181, true)] {
        let (name, created) = ("migrate".to_owned(), at_minute(created));
        let expected = is_related.then(|| RollbackRisk::Job { name: name.clone() });
        history.release_job = Some(ReleaseJob { name, created });
        assert_eq!(rollback_risks(&history), expected.as_slice());
    }
}
