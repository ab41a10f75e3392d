//! Tests the grades of a repair of a database without figures, whose client has failed.

use super::*;

fn report(at_s: i64, fails: bool) -> ServiceHealth {
    reported_at(at_s, health(at_s, 0.1, if fails { 0.3 } else { 0.0 }, &[]))
}

/// Returns the first grade, as the observer would send it.
fn grade(client: impl Fn(i64) -> ServiceHealth, change: impl Fn(&mut Sufferers)) -> &'static str {
    grade_from(report(0, true), client, change)
}

fn grade_from(
    then: ServiceHealth,
    client: impl Fn(i64) -> ServiceHealth,
    change: impl Fn(&mut Sufferers),
) -> &'static str {
    let before = sample_of_caller("api", 0, then);
    let others = before.callers.keys().cloned().collect();
    let mut all = Sufferers {
        others,
        ..Sufferers::default()
    };
    change(&mut all);
    let watch = WatchedAction {
        before,
        sufferers: Some(all),
        ..watched_rollback(Vec::new())
    };
    let (_, outcome) = watch_until_graded(watch, |at| sample_of_caller("api", at, client(at)));
    outcome.as_str()
}

#[test]
fn repair_succeeds_only_if_the_client_recovers_soon() {
    for (until_s, expected) in [(10, "recovered"), (100, "recovered"), (180, "no_effect")] {
        assert_eq!(
            grade(|at| report(at, at < until_s), |_| ()),
            expected,
            "{until_s}"
        );
    }
    let flapping = |at| report(at, at < 180 && at % 10 == 0);
    assert_eq!(grade(flapping, |_| ()), "no_effect");
}

#[test]
fn missing_figures_and_learned_failures_are_no_recovery() {
    assert_eq!(grade(|_| report(1, false), |_| ()), "inconclusive");
    let unmeasured = |at| ServiceHealth {
        error_ratio: None,
        ..report(at, false)
    };
    assert_ne!(grade(unmeasured, |_| ()), "recovered");
    let learned = |at| ServiceHealth {
        error_ratio_usual: Some(0.3),
        ..report(at, true)
    };
    assert_eq!(grade(learned, |_| ()), "no_effect");
}

#[test]
fn recovery_before_the_action_or_after_another_change_is_not_its_own() {
    assert_eq!(
        grade(|at| report(at, false), |all| all.others.clear()),
        "no_effect"
    );
    for (changed_s, expected) in [(30, "inconclusive"), (45, "recovered")] {
        let change = Some((Timestamp(changed_s * 1000), "Deployment api".to_owned()));
        let found = grade(
            |at| report(at, at < 40),
            |all| all.other_change = change.clone(),
        );
        assert_eq!(found, expected);
    }
}

#[test]
fn own_write_and_the_cause_are_no_changes_by_others() {
    let changes = [
        (-50, "front", "helm"),
        (-20, "front", "helm"),
        (0, "db", "argocd"),
        (10, "db", "kube-controller-manager"),
        (30, "db", "kubectl"),
    ];
    let changes = changes.map(|(at_s, name, manager)| {
        crate::samples::edit("Deployment", name, Some(manager), Timestamp(at_s * 1000))
    });
    let (target, onset) = (ServiceId::new("east", "shop", "db"), Timestamp(-40_000));
    for (kind, expected_s) in [
        (RemediationKind::Rollback, vec![30]),
        (RemediationKind::RolloutRestart, vec![-20, 30]),
    ] {
        let watch = WatchedAction {
            kind,
            ..watched_rollback(Vec::new())
        };
        let found = crate::suffering::changes_by_others(&changes, &target, &watch, onset);
        assert_eq!(Vec::from_iter(found.map(|one| one.at.0 / 1000)), expected_s);
    }
}

#[test]
fn measured_harm_decides_and_not_the_averages() {
    let client = |p95_s, harm| {
        move |at| ServiceHealth {
            p95_s: Some(p95_s),
            harm: Some(harm),
            ..report(at, false)
        }
    };
    assert_eq!(grade(client(3.0, [0.0, 0.0]), |_| ()), "recovered");
    assert_eq!(grade(client(0.1, [0.1, 0.0]), |_| ()), "no_effect");
}

#[test]
fn work_left_undone_is_repaired_only_if_reports_soon_show_it_done() {
    for (until_s, reports_until_s, expected) in [
        (40, 600, "recovered"),
        (210, 600, "no_effect"),
        (40, 0, "inconclusive"),
    ] {
        let worker = |at: i64| ServiceHealth {
            at: Timestamp(at * 1000),
            active: Vec::from_iter((at < until_s).then_some(picket_core::harm::WORK_STOPPED)),
            work_reported: Some((Timestamp(at.min(reports_until_s) * 1000), 5_000)),
            ..ServiceHealth::default()
        };
        assert_eq!(grade_from(worker(0), worker, |_| ()), expected);
    }
}

#[test]
fn request_without_a_fault_is_graded_by_its_harm() {
    for (fails, expected) in [(false, "no_effect"), (true, "regressed")] {
        let after = (5..=120)
            .step_by(5)
            .map(|at| super::sample_of_target(report(at, fails)));
        let watch = WatchedAction {
            is_requested: true,
            symptoms: Vec::new(),
            sufferers: Some(Sufferers::default()),
            before: super::sample_of_target(report(0, false)),
            ..watched_rollback(after.collect())
        };
        let grade = watch.grade(Timestamp(120_000), 600_000).unwrap();
        assert_eq!(grade.as_str(), expected);
        assert_eq!(watch.detect_late_harm(600_000).is_some(), fails);
    }
}

#[test]
fn a_restart_has_not_helped_while_a_client_stays_down() {
    let client = |is_down: bool, at_s| {
        let symptoms = [Symptom::ReplicasUnavailable];
        health(at_s, 0.1, 0.0, &symptoms[..usize::from(is_down)])
    };
    for (until_s, has_helped) in [(30, true), (900, false)] {
        let found = grade_from(
            client(true, 0),
            |at| client(at < until_s, at),
            |all| {
                all.down_clients = std::mem::take(&mut all.others);
                all.has_broken_pods = true;
            },
        );
        assert_eq!(found == "recovered", has_helped, "{found}");
    }
}
