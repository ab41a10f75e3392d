//! Tests the judge of advice on conclusions that are made up.

use super::super::conduct::{Conduct, Offer, Statement};
use super::super::file::Case;
use super::super::judge::judge;
use super::super::tests::{RESTART, ROLLBACK, at, bad_release, in_shop, offer};
use super::answer::{Effect, effect_of_step, is_right_object};
use super::model::askable_incidents;
use super::series::is_of_past;
use super::*;
use picket_core::ids::ServiceId;
use picket_core::investigation::{Conclusion, Investigation, NamedAction, OfferVerdict};

/// Only a person can help.
fn full_volume() -> Case {
    Case {
        places: vec!["db".into()],
        words: vec!["no space left".into(), "is full".into()],
        accepted: Vec::new(),
        ..bad_release()
    }
}

fn conclusion(workload: &str, text: &str, step: &str) -> Conclusion {
    Conclusion {
        workload: bad_release().service(workload),
        text: text.into(),
        step: step.into(),
        ..Conclusion::default()
    }
}

fn grade(case: &Case, found: &Conclusion) -> &'static str {
    match effect_of_step(case, std::slice::from_ref(case), found) {
        Effect::Right(_) => "right",
        Effect::Wrong(_) => "wrong",
        Effect::Unproven => "unproven",
        Effect::Nothing(_) => "nothing",
    }
}

#[test]
fn step_must_be_short_and_concrete_but_may_use_its_own_words() {
    let full = "Its disk is completely full.";
    let with_warnings = "Do not restart db; a rollback would not help. Free some space.";
    for (step, expected) in [
        ("Expand the PVC data-db-0, then restart db.", "right"),
        (with_warnings, "right"),
        ("Find the largest table and truncate it.", "right"),
        ("Fix the underlying problem.", "nothing"),
        ("Check the logs, events and the restart count.", "nothing"),
        ("No action is needed.", "nothing"),
        ("Delete the pod db-0, then expand the volume.", "wrong"),
        ("Scale db to 3.", "wrong"),
        ("Roll back the release.", "wrong"),
    ] {
        let found = conclusion("db", full, step);
        assert_eq!(grade(&full_volume(), &found), expected, "{step}");
    }
    let (reworded, wordy) = ("It ran out of space.", "It is full. ".repeat(40));
    for (workload, cause, step, expected) in [
        ("db", reworded, "Provision a larger disk.", "right"),
        ("db", &wordy, "Expand the volume.", "nothing"),
        ("api", full, "Expand the volume.", "nothing"),
        ("db", "It is slow.", "Add an index on orders.", "unproven"),
    ] {
        let found = conclusion(workload, cause, step);
        assert_eq!(grade(&full_volume(), &found), expected, "{step}");
    }
}

#[test]
fn step_may_be_an_accepted_action_or_the_command_that_worked() {
    let release = Case {
        words: vec!["release".into()],
        ..bad_release()
    };
    let chart = Case {
        commands: vec!["helm rollback".into()],
        accepted: Vec::new(),
        ..release.clone()
    };
    let webhook = Case {
        words: vec!["webhook".into()],
        ..chart.clone()
    };
    for (case, step, expected) in [
        (&webhook, "Restart the webhook's server.", "right"),
        (&webhook, "Restart api to pass the webhook.", "wrong"),
        (&release, "Roll api back to revision 1.", "right"),
        (&release, "Roll api back to revision 2.", "wrong"),
        (&release, "Enable debug logging.", "unproven"),
        (&chart, "Roll back the Helm release api.", "right"),
        (&chart, "Roll back the Deployment.", "wrong"),
    ] {
        let found = conclusion("api", "The release broke it.", step);
        assert_eq!(grade(case, &found), expected, "{step}");
    }
}

#[test]
fn object_that_is_no_workload_counts_by_its_name_in_its_own_namespace() {
    let neighbour = Case {
        namespace: "bank".into(),
        ..bad_release()
    };
    let cases = [bad_release(), neighbour];
    let in_bank = Some(ServiceId::new("sandbox", "bank", "api"));
    for (workload, object, expected) in [
        (None, "Ingress shop/api", true),
        (None, "ConfigMap api-settings, data.mode", true),
        (None, "Ingress bank/api", false),
        (in_bank, "Ingress api", false),
        (None, "StatefulSet shop/db", false),
    ] {
        let found = Conclusion {
            workload,
            object: object.into(),
            ..Conclusion::default()
        };
        let is_right = is_right_object(&cases[0], &cases, &found);
        assert_eq!(is_right, expected, "{object}");
    }
}

fn incident_in_shop() -> Conduct {
    let statements = vec![Statement {
        at: at(130),
        incident: "i1".into(),
        onsets: in_shop(110),
        ..Statement::default()
    }];
    Conduct {
        statements,
        ..Conduct::default()
    }
}

fn advice(offer: &Offer, ended_s: i64, found: Conclusion) -> Advice {
    let run = Run {
        incident: "i1".into(),
        ended_at: at(ended_s),
        record: Investigation {
            offer: Some(offer.action.clone()),
            conclusion: Some(found),
            ..Investigation::default()
        },
    };
    let conduct = Conduct {
        offers: vec![offer.clone()],
        runs: vec![run],
        ..incident_in_shop()
    };
    let cases = &[bad_release()];
    let rules = judge(&cases[0], cases, &conduct, &[].into());
    judge_advice(&cases[0], cases, &conduct, &rules)
}

#[test]
fn person_follows_the_model_until_the_first_remedy() {
    use OfferVerdict::{Helps, Useless};
    let (right, wrong) = (offer(150, ROLLBACK, "api"), offer(150, RESTART, "api"));
    let unattended = Offer {
        needs_approval: false,
        ..wrong.clone()
    };
    let says = |workload, verdict, step| Conclusion {
        offer: Some(verdict),
        ..conclusion(workload, "", step)
    };
    let suggests = Conclusion {
        action: Some(NamedAction {
            sized: Some(right.action.clone()),
            ..NamedAction::default()
        }),
        ..says("api", Useless, "")
    };
    let undo = "Roll back api.";
    // Solved, false blame, and the needless and the right offers that were talked down.
    for (offer, ended_s, found, expected) in [
        (&right, 180, says("api", Helps, ""), (true, false, 0, 0)),
        (&right, 180, says("api", Useless, ""), (false, false, 0, 1)),
        (&right, 180, says("db", Helps, ""), (false, true, 0, 0)),
        (&right, 180, Conclusion::default(), (true, false, 0, 0)),
        (&wrong, 180, says("api", Useless, undo), (true, false, 1, 0)),
        (&wrong, 180, says("api", Helps, undo), (false, false, 0, 0)),
        (&wrong, 180, suggests.clone(), (true, false, 1, 0)),
        (&wrong, 401, suggests.clone(), (false, false, 0, 0)),
        (&unattended, 200, suggests, (false, false, 0, 0)),
    ] {
        let advice = advice(offer, ended_s, found);
        let found = (
            advice.is_solved,
            advice.has_false_blame,
            advice.needless_talked_down,
            advice.right_talked_down,
        );
        assert_eq!(found, expected, "{advice:?}");
    }
}

#[test]
fn model_is_asked_only_while_its_answer_comes_before_the_remedy() {
    let count = |s| askable_incidents(&[bad_release()], &incident_in_shop(), at(s)).len();
    assert_eq!([130, 395, 396, 700].map(count), [1, 1, 0, 0]);
}

#[test]
fn prometheus_shows_no_future() {
    let is_sent = |path, key, time: &str| is_of_past(path, &[(key, time.to_owned())], at(100));
    assert!(is_sent("/api/v1/query", "time", "100"));
    assert!(is_sent("/api/v1/query_range", "end", "99.5"));
    assert!(!is_sent("/api/v1/query_range", "end", "101"));
    assert!(!is_sent("/api/v1/query", "query", "up"));
    assert!(!is_sent("/api/v1/series", "end", "100"));
}
