//! When the runs of a CronJob are urgent, although Kubernetes deletes most of them.

use super::cluster::*;
use picket_inventory::{Impact, Kind};
use serde_json::{Value, json};

const HOUR_S: i64 = 3600;

fn hourly(name: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name, "creationTimestamp": ago(100 * HOUR_S)},
        "spec": {"schedule": "0 * * * *"}})
}

impl TestCluster {
    /// Adds a run that began `age_s` ago. One that has ended took a minute.
    fn add_run(&mut self, cron_job: &str, age_s: i64, end: &str) {
        let name = format!("{cron_job}-{age_s}");
        let ended = |kind| json!({"conditions": [{"type": kind, "status": "True", "lastTransitionTime": ago(age_s - 60)}]});
        let (status, phase, state) = match end {
            "succeed" => (
                ended("Complete"),
                "Succeeded",
                terminated_state(0, "Completed", age_s - 60),
            ),
            "fail" => (
                ended("Failed"),
                "Failed",
                terminated_state(3, "Error", age_s - 60),
            ),
            "stuck" => (
                json!({"active": 1}),
                "Pending",
                json!({"waiting": {"reason": "ImagePullBackOff"}}),
            ),
            _ => (json!({"active": 1}), "Running", running(age_s)),
        };
        let mut of_pod = json!({"phase": phase, "containerStatuses": [{"name": "app", "ready": end == "run", "state": state}]});
        if end == "run" {
            of_pod["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        }
        self.put(Kind::Pod, &owned(&name, ("Job", &name), age_s, of_pod));
        self.put(
            Kind::Job,
            &owned(&name, ("CronJob", cron_job), age_s, status),
        );
    }

    fn delete_run(&mut self, age_s: i64) {
        for kind in [Kind::Pod, Kind::Job] {
            self.remove(kind, &format!("sync-{age_s}"));
        }
    }

    fn impact(&self) -> Option<Impact> {
        self.problems().first().map(|problem| problem.impact)
    }
}

/// Returns a cluster with hourly runs, of which the last began two minutes ago.
fn after(cron_job: &Value, ends: &[&str], keeps_jobs: bool) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.put(Kind::CronJob, cron_job);
    for (index, end) in ends.iter().enumerate() {
        let age_s = 120 + (ends.len() - 1 - index) as i64 * HOUR_S;
        cluster.add_run("sync", age_s, end);
        if !keeps_jobs && *end != "run" {
            cluster.delete_run(age_s);
        }
    }
    cluster
}

#[test]
fn two_failures_in_a_row_are_urgent_until_the_next_success() {
    let (usual, mut first_tier, mut suspended) = (hourly("sync"), hourly("sync"), hourly("sync"));
    first_tier["metadata"]["labels"] = json!({"picket.dev/tier": "1"});
    suspended["spec"]["suspend"] = json!(true);
    let cases: [(&Value, &[&str], Option<Impact>); 9] = [
        (&usual, &["succeed", "fail"], Some(Impact::AtRisk)),
        (&usual, &["succeed", "fail", "run"], Some(Impact::AtRisk)),
        (&usual, &["fail", "succeed", "fail"], Some(Impact::AtRisk)),
        (&usual, &["fail", "fail", "fail"], Some(Impact::Degraded)),
        (&usual, &["succeed", "fail", "fail"], Some(Impact::Degraded)),
        (
            &usual,
            &["succeed", "fail", "fail", "fail", "run"],
            Some(Impact::Degraded),
        ),
        (&usual, &["succeed", "fail", "fail", "succeed"], None),
        (&first_tier, &["succeed", "fail"], Some(Impact::Down)),
        (&suspended, &["succeed", "fail", "fail"], None),
    ];
    for (cron_job, ends, impact) in cases {
        for keeps_jobs in [true, false] {
            let cluster = after(cron_job, ends, keeps_jobs);
            assert_eq!(cluster.impact(), impact, "{ends:?} {keeps_jobs}");
            for problem in cluster.problems() {
                assert!(problem.summary.ends_with("exit code 3"), "{problem:?}");
            }
        }
    }
}

#[test]
fn a_cron_job_that_has_never_succeeded_is_urgent_after_two_failures_or_if_it_is_stuck() {
    for (ends, impact) in [
        (&["run"][..], None),
        (&["fail"], Some(Impact::AtRisk)),
        (&["fail", "fail"], Some(Impact::Degraded)),
        (&["stuck"], Some(Impact::AtRisk)),
        (&["stuck", "stuck"], Some(Impact::Degraded)),
    ] {
        let mut new = hourly("sync");
        new["metadata"]["creationTimestamp"] = json!(ago(ends.len() as i64 * HOUR_S - 600));
        assert_eq!(after(&new, ends, true).impact(), impact, "{ends:?}");
    }
}

#[test]
fn a_run_in_the_hour_that_summer_time_skips_is_neither_overdue_nor_a_failure() {
    for (started, active, now, is_urgent) in [
        ("28T01:30", 0, "29T12:00", false),
        ("30T00:30", 1, "30T00:31", false),
        ("28T01:30", 0, "30T04:00", true),
    ] {
        let time = |text: &str| format!("2026-03-{text}:00Z");
        let mut nightly = hourly("sync");
        nightly["metadata"]["labels"] = json!({"picket.dev/tier": "1"});
        nightly["spec"] = json!({"schedule": "30 2 * * *", "timeZone": "Europe/Berlin"});
        nightly["status"] = json!({"lastScheduleTime": time(started),
            "lastSuccessfulTime": time("28T01:31"), "active": vec![json!({}); active]});
        let now: jiff::Timestamp = time(now).parse().unwrap();
        let now = picket_core::time::Timestamp(now.as_millisecond());
        let problems = crate::problem::find_all_problems(&after(&nightly, &[], true).0, now);
        assert_eq!(!problems.is_empty(), is_urgent, "{problems:?}");
    }
}

#[test]
fn the_schedule_shows_the_failures_that_picket_has_not_seen() {
    for (runs, ends, impact) in [
        (1, &["fail"][..], Some(Impact::AtRisk)),
        (2, &["fail"], Some(Impact::Degraded)),
        (2, &["fail", "run"], Some(Impact::AtRisk)),
        (2, &["run"], None),
        (2, &[], Some(Impact::Degraded)),
        (3, &["run"], Some(Impact::Degraded)),
    ] {
        let mut cron_job = hourly("sync");
        cron_job["status"] =
            json!({"lastScheduleTime": ago(120), "lastSuccessfulTime": ago(60 + runs * HOUR_S)});
        assert_eq!(
            after(&cron_job, ends, true).impact(),
            impact,
            "{runs} {ends:?}"
        );
    }
}

#[test]
fn a_run_is_overdue_if_it_does_not_start() {
    for (success_s, stuck_s, impact) in [
        (HOUR_S + 600, None, None),
        (2 * HOUR_S + 600, None, Some(Impact::Degraded)),
        (HOUR_S + 600, Some(600), Some(Impact::AtRisk)),
        (2 * HOUR_S + 600, Some(HOUR_S + 600), Some(Impact::Degraded)),
    ] {
        let mut cluster = after(&hourly("sync"), &[], true);
        cluster.add_run("sync", success_s, "succeed");
        if let Some(age_s) = stuck_s {
            cluster.add_run("sync", age_s, "stuck");
        }
        assert_eq!(cluster.impact(), impact, "{success_s} {stuck_s:?}");
    }
}

#[test]
fn runs_that_pile_up_are_urgent_and_those_that_overlap_steadily_are_not() {
    // One run starts each minute. The last success is given by its start and its end.
    for (unfinished, success_s, keeps_job, is_pile) in [
        (4, Some((300, 290)), true, false),
        (6, Some((420, 410)), true, true),
        (12, Some((780, 30)), true, false),
        (12, Some((780, 30)), false, false),
        (12, Some((780, 770)), false, true),
        (12, Some((20, 15)), true, true),
        (8, None, false, false),
        (12, None, false, true),
    ] {
        let mut cron_job = hourly("sync");
        cron_job["spec"]["schedule"] = json!("* * * * *");
        cron_job["metadata"]["creationTimestamp"] =
            json!(ago(success_s.map_or(60 * unfinished, |_| HOUR_S)));
        cron_job["status"] = json!({"lastSuccessfulTime": success_s.map(|(_, end)| ago(end))});
        let mut cluster = after(&cron_job, &[], true);
        if let Some((start, end)) = success_s.filter(|_| keeps_job) {
            let status = json!({"conditions": [{"type": "Complete", "status": "True", "lastTransitionTime": ago(end)}]});
            cluster.put(
                Kind::Job,
                &owned("sync-done", ("CronJob", "sync"), start, status),
            );
        }
        for run in 0..unfinished {
            cluster.add_run("sync", 30 + 60 * run, "run");
        }
        let expected = if is_pile {
            "sync JobNotFinishing Degraded"
        } else {
            ""
        };
        assert_eq!(
            cluster.headlines(),
            expected,
            "{unfinished} {success_s:?} {keeps_job}"
        );
    }
}

#[test]
fn three_runs_that_a_sidecar_keeps_are_a_pile() {
    let mut cron_job = hourly("sync");
    cron_job["spec"]["schedule"] = json!("* * * * *");
    cron_job["metadata"]["creationTimestamp"] = json!(ago(160));
    let mut cluster = after(&cron_job, &[], true);
    for (age_s, impact) in [
        (150, Impact::AtRisk),
        (90, Impact::AtRisk),
        (30, Impact::Degraded),
    ] {
        cluster.add_run("sync", age_s, "run");
        let done = json!({"name": "app", "state": terminated_state(0, "Completed", age_s - 5)});
        let sidecar = json!({"name": "proxy", "state": running(age_s)});
        let status = json!({"phase": "Running", "containerStatuses": [done, sidecar]});
        let name = format!("sync-{age_s}");
        cluster.put(Kind::Pod, &owned(&name, ("Job", &name), age_s, status));
        assert_eq!(cluster.impact(), Some(impact), "{age_s}");
    }
}

#[test]
fn the_command_names_no_run_that_is_gone_or_will_be_soon() {
    for (schedule, keeps_jobs, command) in [
        ("0 * * * *", true, "logs sync-120 -c app"),
        ("0 * * * *", false, "describe -n shop cronjob/sync"),
        ("*/5 * * * *", true, "get jobs,pods"),
    ] {
        let mut cron_job = hourly("sync");
        cron_job["spec"]["schedule"] = json!(schedule);
        let step = after(&cron_job, &["fail"], keeps_jobs)
            .problems()
            .remove(0)
            .next_step;
        assert!(step.ends_with(command), "{step}");
    }
}

#[test]
fn a_success_outdates_the_failed_jobs_before_it() {
    let case =
        include_str!("../../../../../tests/fixtures/cases/72-alerts-about-old-jobs/runs.json");
    let runs: std::collections::BTreeMap<&str, Vec<&str>> = serde_json::from_str(case).unwrap();
    let mut cluster = TestCluster::new();
    for (name, ends) in runs {
        cluster.put(Kind::CronJob, &hourly(name));
        for (age_s, end) in [900, 700, 500, 300].into_iter().zip(ends) {
            cluster.add_run(name, age_s, end);
        }
    }
    assert_eq!(cluster.headlines(), "cleanup JobFailed AtRisk");
    let names = cluster.0.workload_names(&"east".into()).into_iter();
    let outdated: Vec<_> = names.flat_map(|names| names.outdated_jobs).collect();
    assert_eq!(outdated, ["export-500", "export-700", "export-900"]);
}
