//! Harm without a catalogued cause: what is offered, and what speaks against it.

use super::comparisons::{FAILING, TIMING_OUT, WELL, failing, offer, pod};
use super::*;
use picket_core::action::RemediationKind::{Rollback, RolloutRestart, Scale};
use picket_core::clues::RequestCounts;
use picket_core::decided::Question;
use picket_core::harm::WORK_STOPPED;
use picket_core::log_patterns::{LogPattern, NewLogPatterns};
use picket_core::store_state::{StoreState, StoreTrouble};
use picket_core::wiring::{ClientJob, Wiring};

const NO_DESCRIPTORS: &str = "OSError: [Errno 24] Too many open files";
const READ_ONLY: &str = "cannot execute INSERT in a read-only transaction";

impl IncidentScene {
    fn wired(self, service: &str, edit: impl FnOnce(&mut Wiring)) -> Self {
        self.edit_readings(service, |r| edit(r.wiring.get_or_insert_default()))
    }

    fn logging(self, text: &str) -> Self {
        self.logging_in("pricing", text)
    }

    fn logging_in(self, service: &str, text: &str) -> Self {
        let (first_at, now) = (timestamp_at_second(600), self.context.now);
        let pattern = LogPattern {
            text: text.into(),
            is_error: true,
            count: 50,
            first_at,
            last_at: now,
        };
        let logs = NewLogPatterns {
            read_at: now,
            patterns: vec![pattern],
            is_partial: false,
        };
        self.edit_clues(service, |clues| clues.logs = Some(logs))
    }

    fn with_store(self, trouble: StoreTrouble) -> Self {
        let now = self.context.now;
        let state = StoreState {
            answered_at: Some(now),
            troubles: vec![(trouble, now)],
        };
        self.edit_clues("db", |clues| clues.store = Some(state))
    }

    fn after_useless_offer(mut self) -> Self {
        let action = self.diagnose().verdict.remedy().unwrap().1.clone();
        self.context.mitigations.tried.push(action);
        self
    }
}

fn broken() -> IncidentScene {
    answering(FAILING)
}

fn answering(requests: RequestCounts) -> IncidentScene {
    failing(800, &[pod("a", 0, WELL, requests)])
        .wired("pricing", |w| {
            w.running_since = Some(timestamp_at_second(0))
        })
        .wired("db", |w| {
            (w.is_stateful, w.has_lasting_volume) = (true, true)
        })
}

#[test]
fn runbook_of_the_error_decides_between_an_offer_and_an_explanation() {
    broken()
        .logging(NO_DESCRIPTORS)
        .assert_offers("pricing", RolloutRestart);
    let denied = broken()
        .logging("permission denied for table items")
        .diagnose();
    assert_eq!(denied.verdict.remedy(), None);
    let found = denied.details.assessment.unwrap();
    assert_eq!(
        (found.place, found.log_patterns.len()),
        (service_id("db"), 1)
    );
    assert!(found.meaning.unwrap().contains("privilege"));
    assert!(found.check.is_some() && !found.rejected.is_empty());
}

#[test]
fn an_error_that_has_ended_is_not_quoted() {
    for (last_second, is_quoted) in [(795, true), (570, false)] {
        let scene = broken()
            .logging(NO_DESCRIPTORS)
            .edit_clues("pricing", |clues| {
                let error = &mut clues.logs.as_mut().unwrap().patterns[0];
                error.first_at = timestamp_at_second(500);
                error.last_at = timestamp_at_second(last_second);
            });
        let found = scene.diagnose().details.assessment.unwrap_or_default();
        assert_eq!(
            (found.error.is_some(), found.meaning.is_some()),
            (is_quoted, is_quoted)
        );
    }
}

#[test]
fn work_that_stops_amid_a_shared_outage_gets_no_restart() {
    for (is_amid, expected) in [(false, offer("pricing", RolloutRestart)), (true, None)] {
        let scene = broken()
            .logging(NO_DESCRIPTORS)
            .with_lasting_harm()
            .edit_last_anomaly(|a| a.symptom = WORK_STOPPED)
            .edit_clues("pricing", |c| c.is_amid_shared_outage = is_amid);
        assert_eq!(scene.remedy(), expected);
    }
}

#[test]
fn offer_says_what_could_not_be_checked() {
    let found = answering(TIMING_OUT).diagnose().details.assessment.unwrap();
    assert!(
        found.unchecked[0].contains("has not read its logs"),
        "{found:?}"
    );
}

#[test]
fn no_restart_follows_fresh_pods_or_an_action_without_a_result() {
    let scene = || broken().logging(NO_DESCRIPTORS);
    let fresh = scene().wired("pricing", |w| {
        w.running_since = Some(timestamp_at_second(650))
    });
    assert_eq!(fresh.remedy(), None);
    for (at, expected) in [(790, None), (650, offer("pricing", RolloutRestart))] {
        let mut acted = scene().with_rollout("cart", at);
        acted.context.changes[0].kind = ChangeKind::PicketRollback;
        assert_eq!(acted.remedy(), expected);
    }
}

#[test]
fn stateless_end_comes_first_and_one_more_candidate_follows() {
    let first = broken().logging(READ_ONLY);
    first.assert_offers("pricing", RolloutRestart);
    first
        .after_useless_offer()
        .assert_offers("db", RolloutRestart);
    let released = broken().logging(READ_ONLY).with_rollout("db", 590);
    released.assert_offers("db", Rollback);
    assert_eq!(
        released
            .after_useless_offer()
            .after_useless_offer()
            .remedy(),
        None
    );
}

#[test]
fn data_is_not_erased_on_a_guess_or_in_silence() {
    let scene = || {
        broken()
            .logging(READ_ONLY)
            .wired("db", |w| w.has_lasting_volume = false)
    };
    assert_eq!(scene().after_useless_offer().remedy(), None);
    let scene = scene().with_store(StoreTrouble::ReadOnly);
    let found = scene.diagnose();
    assert!(found.details.assessment.unwrap().costs[0].contains("erases the data of db"));
}

#[test]
fn lock_is_blamed_on_another_client_only_if_one_stands_out() {
    let uses_db = |w: &mut Wiring| w.hinted_callees = [service_id("db")].into();
    let scene = broken()
        .with_store(StoreTrouble::Locked)
        .wired("mail", uses_db);
    scene.assert_offers("mail", RolloutRestart);
    assert_eq!(scene.wired("billing", uses_db).remedy(), None);
}

#[test]
fn demand_gets_replicas_unless_the_database_struggles() {
    let scene = broken()
        .with_symptom("pricing", Symptom::LatencyHigh, 600)
        .with_symptom("pricing", Symptom::TrafficHigh, 600)
        .edit_readings("pricing", |r| r.request_rate = Some(400.0));
    scene.assert_offers("pricing", Scale);
    assert_eq!(scene.with_store(StoreTrouble::Full).remedy(), None);
}

#[test]
fn no_log_lets_the_callee_of_a_release_be_restarted_without_approval() {
    for caller in ["cart", "web"] {
        let scene = failing(800, &[pod("a", 0, WELL, WELL), pod("b", 0, WELL, FAILING)])
            .with_symptom(caller, Symptom::ErrorRateHigh, 601)
            .with_rollout(caller, 590);
        scene.assert_offers(caller, Rollback);
        let misled = scene.logging(NO_DESCRIPTORS).remedy();
        assert!(misled.is_none_or(|(.., needs_approval)| needs_approval));
    }
}

#[test]
fn caller_with_an_old_secret_is_restarted_instead_of_the_server_that_refuses_it() {
    let scene = |error| {
        let changed = Some(("key".into(), timestamp_at_second(590)));
        (broken().logging(error))
            .with_symptom("cart", Symptom::ErrorRateHigh, 601)
            .edit_clues("cart", |clues| clues.changed_secret = changed)
    };
    let refused = scene("password authentication failed for user cart");
    refused.assert_offers("cart", RolloutRestart);
    scene(NO_DESCRIPTORS).assert_offers("pricing", RolloutRestart);
}

#[test]
fn error_of_a_silent_stores_exporter_does_not_blame_the_client() {
    let scene = broken()
        .logging("TimeoutError: timed out")
        .logging_in("db", "use of closed network connection");
    scene.assert_offers("db", RolloutRestart);
}

#[test]
fn silent_database_is_next_if_a_restart_does_not_refill_its_clients_pool() {
    let scene = broken()
        .logging("PoolError: connection pool exhausted")
        .edit_clues("pricing", |clues| {
            clues.calls = [(service_id("db"), TIMING_OUT)].into()
        });
    scene.assert_offers("pricing", RolloutRestart);
    scene
        .after_useless_offer()
        .assert_offers("db", RolloutRestart);
}

pub(super) fn rules_of(scene: &IncidentScene, question: Question) -> Vec<String> {
    let decided = scene.diagnose().details.decided.into_iter();
    let own = decided.filter(|decided| decided.question == question);
    own.map(|decided| decided.rule).collect()
}

#[test]
fn diagnosis_names_the_rules_that_decided() {
    let scene = broken().logging("permission denied for table items");
    assert_eq!(rules_of(&scene, Question::Blame), ["only_callee"]);
    assert_eq!(rules_of(&scene, Question::Offer), ["may_be_stuck"]);
    assert_eq!(
        rules_of(&scene, Question::Veto),
        ["runbook_advises_against"]
    );
}

#[test]
fn caller_keeps_its_pods_while_a_dependency_that_failed_first_is_down() {
    let released = || broken().with_rollout("pricing", 590);
    let restartable = || broken().logging(NO_DESCRIPTORS);
    for (scene, kind) in [
        (&released as &dyn Fn() -> _, Rollback),
        (&restartable, RolloutRestart),
    ] {
        let with_outage = |second| {
            scene().edit_clues("db", |clues| {
                clues.down_since = Some(timestamp_at_second(second))
            })
        };
        assert_eq!(with_outage(595).remedy(), None);
        assert!(
            rules_of(&with_outage(595), Question::Veto).contains(&"dependency_failed_first".into())
        );
        for unrelated in [-3_000, 750] {
            assert_eq!(
                with_outage(unrelated).remedy().map(|step| step.1),
                Some(kind)
            );
        }
    }
}

#[test]
fn restart_is_not_guessed_for_a_program_that_answers_or_after_a_job() {
    answering(TIMING_OUT).assert_offers("pricing", RolloutRestart);
    assert_eq!(rules_of(&broken(), Question::Veto), ["answers_with_errors"]);
    for (status, expected) in [(503, None), (504, offer("pricing", RolloutRestart))] {
        let probed = answering(TIMING_OUT).edit_readings("pricing", |known| {
            let pods = known
                .api
                .get_or_insert_default()
                .pods
                .get_or_insert_default();
            pods.probe_status = Some(status);
        });
        assert_eq!(probed.remedy(), expected);
    }
    let after_job = broken().wired("pricing", |wiring| {
        wiring.jobs.push(ClientJob {
            name: "import".into(),
            started_at: timestamp_at_second(595),
            ended_at: None,
        });
    });
    assert_eq!(
        rules_of(&after_job, Question::Veto),
        ["job_began_with_harm"]
    );
}

#[test]
fn several_errors_that_outnumber_the_requests_are_no_reason_for_a_step() {
    for (count, expected) in [(50, offer("pricing", RolloutRestart)), (50_000, None)] {
        let scene = broken()
            .logging(NO_DESCRIPTORS)
            .edit_clues("pricing", |clues| {
                let patterns = &mut clues.logs.as_mut().unwrap().patterns;
                patterns[0].count = count;
                let text = "the cache is cold".into();
                patterns.push(LogPattern {
                    text,
                    ..patterns[0].clone()
                });
            });
        assert_eq!(scene.remedy(), expected);
    }
}

#[test]
fn restart_is_not_guessed_for_a_program_that_may_wait_for_a_call() {
    let calling_mail = || {
        answering(TIMING_OUT).wired("pricing", |w| {
            w.hinted_callees = [service_id("mail")].into()
        })
    };
    assert_eq!(
        rules_of(&calling_mail(), Question::Veto),
        ["may_wait_for_callee"]
    );
    let answered = calling_mail().edit_clues("mail", |c| c.pods = vec![pod("m", 0, WELL, WELL)]);
    answered.assert_offers("pricing", RolloutRestart);

    for (callees_unknown, expected) in [(false, offer("pricing", RolloutRestart)), (true, None)] {
        let beside_release = answering(TIMING_OUT)
            .with_rollout("mail", 590)
            .edit_clues("pricing", |c| c.callees_unknown = callees_unknown);
        assert_eq!(beside_release.remedy(), expected);
    }
}

#[test]
fn no_restart_is_offered_if_the_error_points_to_an_unknown_party() {
    let one_pod_fails = failing(800, &[pod("a", 0, WELL, WELL), pod("b", 0, WELL, FAILING)]);
    for (scene, error) in [
        (answering(TIMING_OUT), "TimeoutError: timed out"),
        (broken(), "FATAL: sorry, too many clients already"),
        (
            one_pod_fails,
            "ValueError: invalid literal for int() with base 10",
        ),
    ] {
        let mut scene = scene.logging(error);
        scene.context.graph = Arc::default();
        assert_eq!(scene.remedy(), None, "{error}");
        let vetoes = rules_of(&scene, Question::Veto);
        assert!(vetoes.contains(&"error_points_elsewhere".into()), "{error}");
    }
}

#[test]
fn release_that_served_well_is_not_blamed_for_an_unseen_store() {
    let scene = broken().with_rollout("pricing", 100);
    assert!(rules_of(&scene, Question::Veto).contains(&"store_may_have_changed".into()));
    let seen = scene.edit_clues("pricing", |c| c.calls = [(service_id("db"), WELL)].into());
    seen.assert_offers("pricing", Rollback);
}

#[test]
fn rollback_is_not_offered_for_pickets_own_change() {
    let released = broken().logging(READ_ONLY).with_rollout("db", 590);
    let repaired = released.edit_readings("db", |known| {
        known.last_writes.template_by = Some("picket".into());
    });
    assert_ne!(repaired.remedy(), offer("db", Rollback));
}

#[test]
fn release_that_served_well_is_not_blamed_for_a_failed_call() {
    let mut scene = broken().with_rollout("pricing", 100);
    scene.context.graph = Arc::default();
    scene.assert_offers("pricing", Rollback);
    let calling = scene.logging("Request to api:8080 failed with status code 500");
    assert_eq!(calling.remedy(), None);
}

#[test]
fn error_is_no_reason_for_a_restart_while_no_request_fails() {
    let late = RequestCounts {
        failed: 0.0,
        ..TIMING_OUT
    };
    let scene = answering(late)
        .logging(NO_DESCRIPTORS)
        .edit_last_anomaly(|a| {
            (a.symptom, a.value, a.expected) = (Symptom::LatencyHigh, 2_000.0, 20.0);
        });
    assert!(rules_of(&scene, Question::Veto).contains(&"error_fails_no_request".into()));
}
