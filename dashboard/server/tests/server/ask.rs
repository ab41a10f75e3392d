//! Questions, tools, investigations and post-mortems, as the users of two teams see them.

use crate::client::Reply;
use crate::fake::teams::{add_teams, start_with_teams};
use crate::fake::{self, RunningDashboard, samples};
use futures::future::BoxFuture;
use picket_core::access::{Activity, Target};
use picket_core::ids::ServiceId;
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_dashboard_api::ask::Answer;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::routes;
use picket_dashboard_server::QuestionModel;
use picket_investigation::{Scope, Sources, call_tool};
use picket_store::RecordBatch;
use picket_test_kit::{assert_has, assert_lacks};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::Semaphore;

async fn ask(running: &RunningDashboard, user: &str, question: &str) -> Answer {
    let body = json!({ "question": question });
    let user = running.user(user);
    user.post(routes::ASK.path, &body).await.json()
}

async fn search(running: &RunningDashboard, user: &str, question: &str) -> String {
    let found = ask(running, user, question).await.found;
    found.into_iter().map(|step| step.text).collect()
}

#[tokio::test]
async fn tools_and_searches_have_the_scope_of_the_caller() {
    let running = start_with_teams().await;
    let (path, id) = (routes::CALL_TOOL.of("incident"), json!({ "id": "inc-2" }));
    for (user, sees) in [("viewer", true), ("shopper", false)] {
        let Reply { status, text, .. } = running.user(user).post(&path, &id).await;
        assert_eq!((status, text.contains("treasury")), (200, sees), "{text}");
        assert_eq!(text.contains(r#""is_error":false"#), sees, "{text}");
        let found = search(&running, user, "why did vault-ledger fail?").await;
        assert_eq!(found.contains("inc-2"), sees, "{found}");
    }
    let too_long = "x".repeat(1_001);
    for (path, body, status) in [
        (routes::CALL_TOOL.of("delete"), json!({}), 404),
        (path, json!([]), 422),
        (routes::ASK.of(""), json!({ "question": " " }), 400),
        (routes::ASK.of(""), json!({ "question": too_long }), 400),
    ] {
        running.user("viewer").command(&path, &body, status).await;
    }
    running.shut_down().await;
}

/// Answers with the list of incidents, gives up, or waits for the test, as the question says.
struct ScriptedModel {
    started: Semaphore,
    released: Semaphore,
}

impl QuestionModel for ScriptedModel {
    fn answer<'a>(
        &'a self,
        sources: &'a dyn Sources,
        scope: &'a Scope,
        question: &'a str,
    ) -> BoxFuture<'a, Investigation> {
        Box::pin(async move {
            if question == "give up" {
                return Investigation {
                    end: InvestigationEnd::OutOfCalls,
                    ..Investigation::default()
                };
            }
            if question == "wait" {
                self.started.add_permits(1);
                drop(self.released.acquire().await);
            }
            let listed = call_tool(sources, scope, "incidents", &json!({})).await;
            samples::investigation(&listed.unwrap().text())
        })
    }
}

async fn start_with_model() -> (RunningDashboard, Arc<ScriptedModel>) {
    let model = Arc::new(ScriptedModel {
        started: Semaphore::new(0),
        released: Semaphore::new(0),
    });
    let running = fake::start(fake::require_sign_in, Some(model.clone())).await;
    (add_teams(running).await, model)
}

#[tokio::test]
async fn a_model_answers_within_the_scope_and_a_search_stands_in_for_it() {
    let (running, model) = start_with_model().await;
    let answer = ask(&running, "shopper", "what happened?").await;
    let text = answer.investigation.unwrap().conclusion;
    assert!(text.contains("inc-1") && !text.contains("inc-2"), "{text}");
    assert_eq!((answer.found.len(), answer.notice.as_str()), (0, ""));

    let answer = ask(&running, "shopper", "give up").await;
    assert!(answer.notice.contains("no answer"), "{answer:?}");
    assert!(answer.investigation.unwrap().ending.contains("calls"));

    let third = async {
        drop(model.started.acquire_many(2).await);
        let answer = ask(&running, "approver", "cart").await;
        model.released.add_permits(2);
        answer
    };
    let waiting = || ask(&running, "approver", "wait");
    let (first, _, third) = tokio::join!(waiting(), waiting(), third);
    assert!(first.investigation.is_some() && third.investigation.is_none());
    assert!(third.notice.contains("busy") && !third.found.is_empty());
    running.shut_down().await;
}

#[tokio::test]
async fn a_viewer_gets_a_search_and_never_the_model() {
    let (running, model) = start_with_model().await;
    model.released.add_permits(2);
    let answer = ask(&running, "viewer", "cart").await;
    assert!(answer.investigation.is_none() && !answer.found.is_empty());
    assert!(answer.notice.contains("role approver"), "{answer:?}");
    for (user, calls) in [("viewer", 0), ("approver", 1)] {
        ask(&running, user, "wait").await;
        assert_eq!(model.started.available_permits(), calls, "{user}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn a_post_mortem_is_found_once_confirmed_and_only_by_those_who_see_its_incident() {
    let running = start_with_teams().await;
    let [shopper, viewer] = running.users(["shopper", "viewer"]);
    let mut record = samples::diagnosed_incident("inc-1", "cart", "");
    let diagnosis = record.diagnosis.as_mut().unwrap();
    diagnosis.evidence[0].text = "cart logs <img src=x>\n# ![a](b)".into();
    diagnosis.evidence[0].about = Some(record.incident.service.clone());
    diagnosis.details.quoted = Some(Default::default());
    let other = ServiceId::new("east", "treasury", "vault-ledger");
    record.incident.services.push(other);
    record.investigation = Some(Box::new(samples::investigation("the neighbour leaks")));
    running.publish_incident(&record).await;
    let page = routes::INCIDENT.of("inc-1");
    viewer.wait_for(&page, "the neighbour leaks").await;
    assert_lacks(&shopper.get(&page).await.text, &["neighbour"]);

    let export = routes::POST_MORTEM.of("inc-1");
    let draft = running.user("admin").get(&export).await.text;
    let is_text = draft.contains(r"cart logs \<img src=x\> \# !\[a\](b)");
    assert!(is_text && !draft.contains("neighbour"), "{draft}");
    let found = search(&running, "shopper", "timeline").await;
    assert_lacks(&found, &["Timeline"]);

    let confirm = routes::CONFIRM_POST_MORTEM.of("inc-1");
    let own = format!("{draft}A zeppelin sale filled the cache.\n");
    let body = json!({ "text": format!("{own}The zeppelin slowed vault-ledger.\n") });
    running.user("approver").command(&confirm, &body, 200).await;
    let exported = shopper.get(&export).await;
    assert_eq!((exported.status, &exported.text), (200, &own));
    assert_has(&shopper.get(&page).await.text, &["user:approver"]);
    for (user, sale, vault) in [
        ("viewer", true, true),
        ("shopper", true, false),
        ("outsider", false, false),
    ] {
        let found = search(&running, user, "was there a zeppelin?").await;
        let shown = (found.contains("filled the"), found.contains("vault"));
        assert_eq!(shown, (sale, vault), "{user}: {found}");
    }
    for (user, text, status) in [("shopper", own.as_str(), 403), ("admin", " ", 400)] {
        let body = json!({ "text": text });
        running.user(user).command(&confirm, &body, status).await;
    }
    running.shut_down().await;
}

#[tokio::test]
async fn a_post_mortem_keeps_ordinary_words_and_its_author_sees_what_was_masked() {
    let running = start_with_teams().await;
    let viewer = running.user("viewer");
    let record = samples::undiagnosed_incident("inc-1", "cart");
    running.publish_incident(&record).await;
    let page = routes::INCIDENT.of("inc-1");
    viewer.wait_for(&page, "Diagnosing").await;
    let prose = "The zeppelin password was rotated on Friday, and the password is now in Vault.\n\
                 We lacked basic monitoring. Bearer tokens expire, so we pin to version 3.\n\
                 First pass: restart the pods. The API key was leaked.\n";
    let body = json!({ "text": format!("{prose}We had set DB_PASSWORD=hunter2 by hand.\n") });
    let confirm = routes::CONFIRM_POST_MORTEM.of("inc-1");
    let answer = running.user("approver").post(&confirm, &body).await.text;
    let masked = "We had set DB_PASSWORD=[redacted: secret] by hand.";
    let stored = viewer.get(&routes::POST_MORTEM.of("inc-1")).await.text;
    assert_eq!(stored, format!("{prose}{masked}\n"));
    assert_has(&answer, &[masked]);
    assert_lacks(&answer, &["Friday"]);
    let found = search(&running, "viewer", "was there a zeppelin?").await;
    assert_has(&found, &["password was rotated"]);
    running.shut_down().await;
}

#[tokio::test]
async fn timeline_post_mortem_and_export_name_the_people() {
    let running = start_with_teams().await;
    let [clerk, admin] = running.users(["clerk", "admin"]);
    let page = routes::INCIDENT.of("inc-1");
    let export = routes::POST_MORTEM.of("inc-1");
    for (user, incident) in [("clerk", "inc-1"), ("admin", "")] {
        let body = json!({
            "request_id": format!("mute-of-{user}"), "incident": incident,
            "service": "east/shop/cart", "duration": "1h", "why": "a sale",
        });
        let user = running.user(user);
        user.command(routes::MUTE.path, &body, 200).await;
    }
    let reply = clerk.wait_for(&page, "user:admin muted").await;
    let shown: IncidentDetail = reply.json();
    assert_eq!(shown.steering.mutes.len(), 2);
    for mute in &shown.steering.mutes {
        let body = json!({ "request_id": mute.id });
        let end = routes::UNMUTE.of(&mute.id);
        admin.command(&end, &body, 200).await;
    }
    clerk.wait_for(&page, r#""mutes":[]"#).await;
    let outdated = json!({ "correct": true, "diagnosed": "an earlier cause" });
    let wrong = json!({ "correct": false, "cause": "memory_leak" });
    for (user, mut body, status) in [
        ("admin", outdated, 409),
        ("approver", wrong, 200),
        ("operator", json!({ "correct": true }), 409),
    ] {
        body["request_id"] = json!(format!("verdict-of-{user}"));
        let judge = routes::JUDGE.of("inc-1");
        running.user(user).command(&judge, &body, status).await;
    }

    // The scripted ledger records no approval.
    let mut activity = running.activity();
    let last = activity.last().unwrap().clone();
    activity.push(Activity {
        number: last.number + 1,
        kind: "approve".to_owned(),
        subject: "act-1".to_owned(),
        target: Target::service(&samples::service_id("cart")),
        ..last
    });
    running.store(RecordBatch::from_activity(&activity)).await;
    let draft = admin.wait_for(&export, "The real cause: memory leak").await;
    for words in [
        "user:clerk muted its pages",
        "user:admin muted its pages",
        "user:admin ended a mute",
        "user:approver approved",
    ] {
        assert_has(&draft.text, &[words]);
    }
    let csv = clerk.get(routes::AUDIT_CSV.path).await.text;
    let approval = csv.lines().find(|line| line.contains(",approve,")).unwrap();
    let (_, change) = approval.split_once(",east/shop/cart,").unwrap();
    assert!(change.contains(&shown.entries[0].action), "{approval}");
    running.shut_down().await;
}

#[tokio::test]
async fn a_role_for_a_misspelt_namespace_is_given_with_a_warning() {
    let running = start_with_teams().await;
    let admin = running.user("admin");
    let listed = admin.wait_for(routes::ACCESS.path, "`elsewhere`").await;
    assert_lacks(&listed.text, &["`shop`"]);
    let binding = json!({ "subject": "user:new", "role": "viewer", "namespaces": ["Shop"] });
    let body = json!({ "request_id": "misspelt", "binding": binding });
    let reply = admin.post(routes::BIND.path, &body).await;
    reply.assert(200, "`Shop` matches no");
    running.shut_down().await;
}
