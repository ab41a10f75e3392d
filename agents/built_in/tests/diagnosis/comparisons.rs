//! Faults of running systems, which only a comparison shows.

use super::mitigations::rules_of;
use super::*;
use picket_core::action::RemediationKind::{self, Rollback, RolloutRestart};
use picket_core::anomaly::SHARED_FAULT;
use picket_core::clues::{Clues, ErrorKind, PodRequests, RequestCounts, SeenError};
use picket_core::decided::Question;
use picket_core::pods::WorkloadPods;
use picket_diagnosis::self_healing::has_lasting_severe_harm;

const fn requests(failed: f64, ms: f64) -> RequestCounts {
    RequestCounts {
        all: 30.0,
        failed,
        total_ms: 30.0 * ms,
    }
}

pub(super) const WELL: RequestCounts = requests(0.0, 20.0);
pub(super) const FAILING: RequestCounts = requests(30.0, 20.0);
pub(super) const TIMING_OUT: RequestCounts = requests(30.0, 2_000.0);

pub(super) fn pod(
    name: &str,
    started_s: i64,
    first: RequestCounts,
    recent: RequestCounts,
) -> PodRequests {
    PodRequests {
        name: name.into(),
        first_at: timestamp_at_second(started_s),
        first,
        recent,
        ..PodRequests::default()
    }
}

impl IncidentScene {
    pub(super) fn edit_clues(self, service: &str, edit: impl FnOnce(&mut Clues)) -> Self {
        self.edit_readings(service, |r| edit(r.clues.get_or_insert_default()))
    }

    pub(super) fn with_error(self, service: &str, kind: ErrorKind, text: &str) -> Self {
        let error = SeenError {
            kind,
            text: text.into(),
            first_at: timestamp_at_second(600),
            last_at: self.context.now,
        };
        self.edit_clues(service, |clues| clues.errors.push(error))
    }

    fn with_pods(self, service: &str, ready: u32, hangs_s: Option<i64>) -> Self {
        let mut pods = WorkloadPods::default();
        (pods.desired, pods.current.total, pods.current.ready) = (2, 2, ready);
        pods.current.hangs_since = hangs_s.map(timestamp_at_second);
        self.edit_readings(service, |r| r.pods = Some(pods))
    }

    #[track_caller]
    pub(super) fn assert_offers(&self, service: &str, kind: RemediationKind) {
        assert_eq!(self.remedy(), offer(service, kind));
    }

    fn remediation(&self) -> Option<Remediation> {
        let verdict = self.diagnose().verdict;
        Some(verdict.remedy()?.1.remediation.clone())
    }

    /// Returns the target and the kind of the remedy, and whether its cause is in doubt.
    pub(super) fn remedy(&self) -> Option<(String, RemediationKind, bool)> {
        let verdict = self.diagnose().verdict;
        let (_, action) = verdict.remedy()?;
        let is_offer = verdict.certain_cause().is_none();
        Some((action.service.name.clone(), action.kind(), is_offer))
    }
}

pub(super) fn offer(
    service: &str,
    kind: RemediationKind,
) -> Option<(String, RemediationKind, bool)> {
    Some((service.into(), kind, true))
}

/// `pricing` has failed requests since second 600.
pub(super) fn failing(now: i64, pods: &[PodRequests]) -> IncidentScene {
    IncidentScene::new(now)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 600)
        .degraded_since("pricing", 600)
        .edit_clues("pricing", |clues| clues.pods = pods.to_vec())
}

/// `db` has no telemetry.
fn with_calls_to_db(scene: IncidentScene, calls: RequestCounts) -> IncidentScene {
    scene
        .with_pods("db", 2, None)
        .with_failing_calls("pricing", "db", 600)
        .edit_readings("db", |r| r.request_rate = None)
        .edit_clues("pricing", |clues| {
            clues.calls = [(service_id("db"), calls)].into()
        })
}

#[test]
fn one_failing_pod_is_restarted_unless_its_node_is_the_difference() {
    let mut pods =
        [("a", WELL), ("b", WELL), ("c", FAILING)].map(|(name, now)| pod(name, 0, WELL, now));
    assert_eq!(failing(630, &pods).remedy(), None);
    let scene = failing(650, &pods);
    assert_eq!(
        scene.remedy(),
        Some(("pricing".into(), RolloutRestart, false))
    );
    assert!(scene.diagnose().sentence.contains("pod c: 30 of 30 failed"));
    let mut some = [pods[0].clone(), pod("c", 0, WELL, requests(10.0, 20.0))];
    failing(650, &some).assert_offers("pricing", RolloutRestart);
    some[0].failed_at = Some(timestamp_at_second(610));
    assert_eq!(failing(650, &some).remedy(), None, "the errors come and go");
    pods[1].recent = FAILING;
    (pods[1].node, pods[2].node) = (Some("two".into()), Some("two".into()));
    assert_eq!(failing(650, &pods).remedy(), None);
}

#[test]
fn hanging_dependency_is_blamed_instead_of_a_release_that_began_well() {
    let scene = |now, first, calls| {
        let scene = failing(now, &[pod("a", 530, first, TIMING_OUT)]).with_rollout("pricing", 525);
        with_calls_to_db(scene, calls)
    };
    assert_eq!(scene(660, WELL, TIMING_OUT).remedy(), None);
    scene(680, WELL, TIMING_OUT).assert_offers("db", RolloutRestart);
    scene(680, TIMING_OUT, TIMING_OUT).assert_offers("pricing", Rollback);
    assert_eq!(
        scene(680, WELL, FAILING).remedy(),
        None,
        "it answers, with errors"
    );
    let starved =
        scene(680, WELL, TIMING_OUT).edit_clues("pricing", |c| c.is_amid_shared_outage = true);
    assert_eq!(starved.remedy(), None);
    let without_dns = scene(680, WELL, TIMING_OUT).with_error("pricing", ErrorKind::Lookup, "");
    assert_eq!(without_dns.remedy(), None);
}

#[test]
fn without_traces_a_neighbour_that_stopped_computing_gets_the_restart() {
    let scene = |requests| {
        IncidentScene::new(700)
            .with_symptom("db", Symptom::CpuLow, 590)
            .with_pods("db", 2, None)
            .with_symptom("pricing", Symptom::ErrorRateHigh, 600)
            .edit_clues("db", |c| c.stalled_since = Some(timestamp_at_second(590)))
            .edit_clues("pricing", |clues| {
                (clues.pods, clues.callees_unknown) = (vec![pod("a", 0, WELL, requests)], true)
            })
    };
    scene(TIMING_OUT).assert_offers("db", RolloutRestart);
    assert_eq!(scene(FAILING).remedy(), None);
}

#[test]
fn release_is_rolled_back_without_approval_only_if_nothing_else_explains_it() {
    let release = |pods: &[_]| failing(680, pods).with_rollout("pricing", 580);
    let (bad, old) = (pod("new", 590, FAILING, FAILING), |now| {
        pod("old", 0, WELL, now)
    });
    let scene = release(&[bad.clone(), old(RequestCounts::default())]);
    assert_eq!(scene.remedy(), Some(("pricing".into(), Rollback, false)));
    for doubtful in [
        scene.edit_clues("pricing", |clues| clues.is_amid_shared_fault = true),
        release(&[bad, old(FAILING)]),
        release(&[pod("new", 585, WELL, FAILING)]),
    ] {
        doubtful.assert_offers("pricing", Rollback);
    }
}

#[test]
fn late_failure_gets_an_offer_but_never_of_a_revision_that_was_taken_out() {
    let target = |taken_out: &[&str]| {
        let scene = failing(680, &[pod("a", 305, WELL, FAILING)]).edit_readings("pricing", |r| {
            let history = &mut r.circumstances.history;
            history.revisions = vec![
                revision(3, "c", 300),
                revision(2, "b", -900),
                revision(1, "a", -9_000),
            ];
            history.taken_out = taken_out
                .iter()
                .map(|t| TemplateId::from_template(t))
                .collect();
        });
        assert!(scene.remedy().is_none_or(|(.., is_offer)| is_offer));
        scene.remediation()
    };
    let to = |to_revision| Some(Remediation::Rollback { to_revision });
    assert_eq!(
        (target(&[]), target(&["b"]), target(&["a", "b"])),
        (to(2), to(1), None)
    );
}

#[test]
fn harm_does_not_last_once_the_latest_requests_go_well() {
    let lasts = |recent| {
        let scene = failing(780, &[pod("a", 590, FAILING, recent)])
            .edit_clues("pricing", |clues| clues.usual_ms = Some(20.0));
        has_lasting_severe_harm(&service_id("pricing"), &scene.incident(), &scene.context)
    };
    assert!(lasts(FAILING) && !lasts(WELL));
}

#[test]
fn rollback_by_a_person_is_not_taken_back_for_the_harm_before_it() {
    let remedy = |ready_s: Option<i64>| {
        let mut revisions = vec![
            revision(4, "a", -9_000),
            revision(3, "b", 580),
            revision(1, "c", -20_000),
        ];
        for revision in &mut revisions {
            revision.ready_since = ready_s.map(timestamp_at_second);
        }
        failing(780, &[pod("a", 590, FAILING, FAILING)])
            .with_rollout("pricing", 580)
            .edit_readings("pricing", |r| r.circumstances.history.revisions = revisions)
            .remediation()
    };
    assert_eq!((remedy(None), remedy(Some(770))), (None, None));
    // The rollback did the harm. The actuator would refuse the revision that it replaced.
    let older = Remediation::Rollback { to_revision: 1 };
    assert_eq!(remedy(Some(590)), Some(older));
}

#[test]
fn pods_that_hang_get_a_restart_and_advice() {
    let unready =
        || IncidentScene::new(660).with_symptom("index", Symptom::ReplicasUnavailable, 620);
    let scene = unready().with_pods("index", 0, Some(600));
    scene.assert_offers("index", RolloutRestart);
    let why = scene.diagnose().details.assessment.unwrap().why.unwrap();
    assert!(why.contains("Add a liveness probe"), "{why}");
    assert_eq!(unready().with_pods("index", 0, None).remedy(), None);
}

#[test]
fn failed_authentication_after_a_changed_secret_gets_a_restart() {
    let scene = |kind| {
        failing(660, &[pod("a", 0, WELL, FAILING)])
            .with_error("pricing", kind, "")
            .edit_clues("pricing", |c| {
                c.changed_secret = Some(("db".into(), timestamp_at_second(590)))
            })
    };
    scene(ErrorKind::Authentication).assert_offers("pricing", RolloutRestart);
    assert_eq!(scene(ErrorKind::Other).remedy(), None);
    let named = scene(ErrorKind::Other).diagnose().details.changed_secret;
    assert_eq!(named, Some((service_id("pricing"), "db".to_owned())));
}

#[test]
fn slowness_gets_no_remedy_if_it_is_slight_or_nothing_shows_its_cause() {
    let slow = |ms| {
        IncidentScene::new(800)
            .with_symptom("index", Symptom::LatencyHigh, 600)
            .edit_last_anomaly(|a| (a.value, a.expected) = (ms, 80.0))
            .degraded_since("index", 600)
    };
    slow(1_500.0).assert_offers("index", RolloutRestart);
    assert_eq!(slow(167.0).remedy(), None);
    assert_eq!(slow(167.0).with_rollout("index", 590).remedy(), None);
    let logging = |text| slow(1_500.0).with_error("index", ErrorKind::Timeout, text);
    for (error, veto) in [
        (
            "GET https://api.stripe.com/v1: timeout",
            Some("lies_outside"),
        ),
        (
            "java.net.SocketTimeoutException",
            Some("error_points_elsewhere"),
        ),
        ("github.com/jackc/pgx: timeout", None),
        ("db.shop.svc.cluster.local", None),
    ] {
        let vetoes = rules_of(&logging(error), Question::Veto);
        assert_eq!(vetoes.first().map(String::as_str), veto, "{error}");
        assert_eq!(logging(error).remedy().is_none(), veto.is_some(), "{error}");
    }
    let recovered = slow(1_500.0).edit_clues("index", |clues| {
        (clues.pods, clues.usual_ms) = (vec![pod("a", 0, WELL, WELL)], Some(15.0))
    });
    assert_eq!(recovered.remedy(), None);
    assert_eq!(
        failing(800, &[pod("a", 0, WELL, FAILING)]).remedy(),
        None,
        "nothing waits"
    );
    let unmeasured = slow(1_500.0).edit_readings("index", |r| r.cpu_utilization = None);
    assert_eq!(unmeasured.remedy(), None);
}

#[test]
fn victims_of_a_shared_fault_get_nothing() {
    let scene = IncidentScene::new(800)
        .with_symptom("Node/one", SHARED_FAULT, 500)
        .edit_last_anomaly(|a| a.series = "Node one is short of CPU".into())
        .with_symptom("index", Symptom::ErrorRateHigh, 600)
        .with_rollout("index", 590);
    assert_eq!(scene.expect_abstention(), Abstention::LeftToPerson);
    let expected = "Node one is short of CPU. It affects shop/index. Picket proposes nothing for \
                    them. Next: kubectl describe node one";
    assert_eq!(scene.diagnose().sentence, expected);
}

#[test]
fn unknown_cause_comes_with_a_place_an_error_and_a_command() {
    let scene = failing(660, &[pod("a", 0, WELL, FAILING)])
        .with_pods("pricing", 2, None)
        .with_error(
            "pricing",
            ErrorKind::Other,
            "cannot open postgres://app:s3cr3tpass@db/shop",
        );
    let found = scene.diagnose();
    let (text, details) = (found.sentence, found.details);
    assert_eq!(
        details.new_error.unwrap().1,
        "cannot open postgres://[redacted: password]@db/shop"
    );
    assert!(text.ends_with(&details.next_command.unwrap()));
    let start = "The failure begins at pricing (its requests: 30 of 30 failed, mean 20 ms). Next";
    assert!(text.contains(start), "{text}");
    assert!(
        text.ends_with("Next: kubectl -n shop logs deployment/pricing --tail=50"),
        "{text}"
    );
}

#[test]
fn evidence_never_denies_pods_that_the_api_shows_missing() {
    let crashing = IncidentScene::new(660).with_symptom("index", Symptom::CrashLoop, 600);
    let diagnosis = crashing
        .with_rollout("index", 590)
        .with_pods("index", 0, None)
        .diagnose();
    assert!(diagnosis.verdict.certain_cause().is_some());
    let denies = |text: &str| text.contains("does not show: fewer pods");
    assert!(!diagnosis.evidence.iter().any(|one| denies(&one.text)));
}

#[test]
fn a_pod_that_has_read_a_change_and_fails_gets_no_restart() {
    let failure = serde_json::json!({"since": timestamp_at_second(600), "suspects": [{
        "change": {
            "object": {"kind": "ConfigMap", "namespace": "shop", "name": "settings", "uid": "1"},
            "change_type": "edited",
            "at": timestamp_at_second(500),
            "fields": [],
        },
        "workload": service_id("pricing"),
        "why": "its pods mount it",
        "way_back": {"unknown": "Picket does not keep the content"},
    }]});
    let pods = [pod("a", 0, WELL, WELL), pod("b", 0, WELL, FAILING)];
    for (newest_s, expected) in [(0, offer("pricing", RolloutRestart)), (590, None)] {
        let scene = failing(800, &pods)
            .with_pods("pricing", 2, None)
            .edit_readings("pricing", |r| {
                r.failure = serde_json::from_value(failure.clone()).unwrap();
                r.pods.as_mut().unwrap().newest_at = Some(timestamp_at_second(newest_s));
            });
        assert_eq!(scene.remedy(), expected, "{newest_s}");
    }
}
