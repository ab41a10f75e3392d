//! A model's conclusion on the incident's page and the approval's card, and people's marks of it.

use crate::fake::scenes::{publish_investigation, warning_against};
use crate::fake::teams::start_with_teams;
use crate::roles::call;
use picket_core::investigation::{InvestigationEnd, OfferVerdict};
use picket_dashboard_api::approvals::Approvals;
use picket_dashboard_api::ask::ModelRecord;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::routes::{self, ROUTES};
use picket_dashboard_api::wire;
use picket_store::RecordBatch;
use picket_test_kit::{assert_has, assert_lacks};
use serde_json::json;

#[tokio::test]
async fn no_route_shows_a_conclusion_unless_the_reader_sees_all_that_the_model_read() {
    let running = start_with_teams().await;
    let [admin, shopper] = running.users(["admin", "shopper"]);
    let entry = running.coordinator.entry("act-1");
    for (also_read, is_shown) in [("shop", true), ("treasury", false)] {
        let text = format!("A zeppelin is in {also_read}");
        publish_investigation(&running, &warning_against(&entry, &text, also_read)).await;
        running.mesh.record().await;
        admin.wait_for(routes::APPROVALS.path, &text).await;
        let mut showing = Vec::new();
        for route in ROUTES.iter().filter(|route| !route.is_post) {
            let text = call(&running, "shopper", route, 1).await.text;
            showing.extend(text.contains("zeppelin").then_some(*route));
        }
        for route in [
            routes::OVERVIEW,
            routes::INCIDENT,
            routes::ENTRY,
            routes::POST_MORTEM,
        ] {
            assert_eq!(showing.contains(&route), is_shown, "{route:?}");
        }
        assert!(is_shown || showing.is_empty(), "{showing:?}");
    }
    // The shop's team will read what an admin confirms.
    let draft = admin.get(&routes::POST_MORTEM.of("inc-1")).await.text;
    assert_lacks(&draft, &["zeppelin"]);
    let question = json!({ "question": "why did cart fail?" });
    for (path, body) in [
        (routes::CALL_TOOL.of("incident"), json!({ "id": "inc-1" })),
        (routes::ASK.of(""), question),
    ] {
        let text = running.user("clerk").post(&path, &body).await.text;
        assert_has(&text, &["inc-1"]);
        assert_lacks(&text, &["zeppelin"]);
    }
    let found = shopper.get("/api/incidents?q=zeppelin").await.text;
    assert_lacks(&found, &["inc-1"]);
    running.shut_down().await;
}

#[tokio::test]
async fn a_card_says_why_there_is_no_conclusion_and_then_warns() {
    let running = start_with_teams().await;
    let concluded = warning_against(&running.coordinator.entry("act-1"), "It leaks", "shop");
    let mut queued = concluded.clone();
    let run = &mut queued.investigation;
    (run.conclusion, run.offer, run.end) = (None, None, InvestigationEnd::Queued);
    for (found, awaited, warns) in [(queued, "is busy", false), (concluded, "It leaks", true)] {
        publish_investigation(&running, &found).await;
        let admin = running.user("admin");
        let reply = admin.wait_for(routes::APPROVALS.path, awaited).await;
        for entry in reply.json::<Approvals>().entries {
            let warning = entry
                .advice
                .map(|advice| advice.warning.contains("will do harm"));
            assert_eq!(warning, (entry.id == "act-1").then_some(warns));
        }
    }
    running.shut_down().await;
}

#[tokio::test]
async fn an_operator_marks_a_conclusion_that_only_the_store_has_and_changes_the_mark() {
    let running = start_with_teams().await;
    let found = warning_against(&running.coordinator.entry("act-1"), "It leaks", "shop");
    let started_at_ms = found.investigation.started_at.0;
    let batch = RecordBatch::from_investigations(&[found]);
    running.store(batch).await;
    let mark = async |started_at_ms: i64, correct: bool| {
        let body = json!({ "started_at_ms": started_at_ms, "correct": correct });
        let path = routes::MARK_CONCLUSION.of("inc-1");
        running.user("clerk").post(&path, &body).await.status
    };
    let records = async |name: &str| {
        let user = running.user(name);
        user.read::<Vec<ModelRecord>>(routes::CONCLUSIONS.path)
            .await
    };
    assert_eq!(mark(started_at_ms + 1, true).await, 409);
    for correct in [true, false] {
        assert_eq!(mark(started_at_ms, correct).await, 200);
        let page = routes::INCIDENT.of("inc-1");
        let detail: IncidentDetail = running.user("approver").read(&page).await;
        let shown = detail.conclusion_mark.unwrap();
        assert_eq!((shown.correct, shown.by.as_str()), (correct, "user:clerk"));
        assert!(!detail.can_mark_conclusion);
        let expected = ModelRecord {
            model: "scripted".to_owned(),
            conclusions: 1,
            right: correct.into(),
            wrong: (!correct).into(),
        };
        assert_eq!(records("clerk").await, [expected]);
    }
    assert_eq!(records("outsider").await, []);
    // No mark reaches the coordinator, so none counts towards a phase.
    assert_eq!(running.mesh.take_sent(), []);
    running.shut_down().await;
}

#[tokio::test]
async fn an_approval_must_name_the_warning_also_if_its_reasons_are_hidden() {
    for (name, also_read) in [("admin", "shop"), ("shopper", "treasury")] {
        let running = start_with_teams().await;
        let (user, path) = (running.user(name), routes::ENTRY.of("act-1"));
        let approve = async |shown: &wire::Entry, seen: &str| {
            let body = json!({ "request_id": "approve-01", "digest": shown.digest, "seen": seen });
            user.post(&routes::APPROVE.of("act-1"), &body).await
        };
        let mut shown: wire::Entry = user.read(&path).await;
        let mut found = warning_against(&running.coordinator.entry("act-1"), "It leaks", also_read);
        for (verdict, words) in [
            (OfferVerdict::Useless, "will not help"),
            (OfferVerdict::Harms, "will do harm"),
        ] {
            found.investigation.conclusion.as_mut().unwrap().offer = Some(verdict);
            publish_investigation(&running, &found).await;
            let warned = user.wait_for(&path, words).await;
            for seen in [shown.version.as_str(), ""] {
                approve(&shown, seen).await.assert(409, words);
            }
            shown = warned.json();
        }
        assert_eq!(running.mesh.take_sent(), []);
        approve(&shown, &shown.version).await.assert(200, "");
        running.shut_down().await;
    }
}
