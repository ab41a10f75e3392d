//! Questions, tools, investigations and post-mortems, as the users of two teams see them.

use super::pages::{get_as, post_as, wait_for};
use super::roles::{add_teams, start_with_teams};
use super::*;
use futures::future::BoxFuture;
use picket_core::access::{Activity, Target};
use picket_core::ids::{Principal, ServiceId};
use picket_core::investigation::{Investigation, InvestigationEnd};
use picket_dashboard_api::ask::Answer;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::routes;
use picket_dashboard_server::QuestionModel;
use picket_investigation::{Scope, Sources, call_tool};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::Semaphore;

async fn ask(running: &RunningDashboard, user: &str, question: &str) -> Answer {
    let body = json!({ "question": question });
    let (status, text) = post_as(running, user, routes::ASK.path, &body).await;
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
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
        let (status, text) = post_as(&running, user, &path, &id).await;
        assert_eq!((status, text.contains("treasury")), (200, sees), "{text}");
        assert_eq!(text.contains(r#""is_error":false"#), sees, "{text}");
        let found = search(&running, user, "why did vault-ledger fail?").await;
        assert_eq!(found.contains("inc-2"), sees, "{found}");
    }
    for (path, body, status) in [
        (routes::CALL_TOOL.of("delete"), json!({}), 404),
        (path, json!([]), 422),
        (routes::ASK.of(""), json!({ "question": " " }), 400),
        (
            routes::ASK.of(""),
            json!({ "question": "x".repeat(1_001) }),
            400,
        ),
    ] {
        assert_eq!(post_as(&running, "viewer", &path, &body).await.0, status);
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

#[tokio::test]
async fn a_model_answers_within_the_scope_and_a_search_stands_in_for_it() {
    let model = Arc::new(ScriptedModel {
        started: Semaphore::new(0),
        released: Semaphore::new(0),
    });
    let running = add_teams(fake::start_dashboard_with_model(model.clone()).await).await;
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
    let model = Arc::new(ScriptedModel {
        started: Semaphore::new(0),
        released: Semaphore::new(2),
    });
    let running = add_teams(fake::start_dashboard_with_model(model.clone()).await).await;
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
    let mut record = samples::with_diagnosis(samples::undiagnosed_incident("inc-1", "cart"), "");
    record.diagnosis.as_mut().unwrap().evidence[0].text = "cart logs <img src=x>\n# ![a](b)".into();
    let other = ServiceId::new("east", "treasury", "vault-ledger");
    record.incident.services.push(other);
    record.investigation = Some(Box::new(samples::investigation("the neighbour leaks")));
    samples::publish_incident(&running.bus, &record).await;
    let page = routes::INCIDENT.of("inc-1");
    wait_for(&running, "viewer", &page, "the neighbour leaks").await;
    assert!(
        !get_as(&running, "shopper", &page)
            .await
            .1
            .contains("neighbour")
    );

    let export = routes::POST_MORTEM.of("inc-1");
    let (_, draft) = get_as(&running, "admin", &export).await;
    let is_text = draft.contains(r"cart logs \<img src=x\> \# !\[a\](b)");
    assert!(is_text && !draft.contains("neighbour"), "{draft}");
    assert!(
        !search(&running, "shopper", "timeline")
            .await
            .contains("Timeline")
    );

    let confirm = routes::CONFIRM_POST_MORTEM.of("inc-1");
    let own = format!("{draft}A zeppelin sale filled the cache.\n");
    let body = json!({ "text": format!("{own}The zeppelin slowed vault-ledger.\n") });
    assert_eq!(post_as(&running, "approver", &confirm, &body).await.0, 200);
    assert_eq!(
        get_as(&running, "shopper", &export).await,
        (200, own.clone())
    );
    assert!(
        get_as(&running, "shopper", &page)
            .await
            .1
            .contains("user:approver")
    );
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
        assert_eq!(post_as(&running, user, &confirm, &body).await.0, status);
    }
    running.shut_down().await;
}

#[tokio::test]
async fn a_post_mortem_keeps_ordinary_words_and_its_author_sees_what_was_masked() {
    let running = start_with_teams().await;
    samples::publish_incident(
        &running.bus,
        &samples::undiagnosed_incident("inc-1", "cart"),
    )
    .await;
    let page = routes::INCIDENT.of("inc-1");
    wait_for(&running, "viewer", &page, "Diagnosing").await;
    let prose = "The zeppelin password was rotated on Friday, and the password is now in Vault.\n\
                 We lacked basic monitoring. Bearer tokens expire, so we pin to version 3.\n\
                 First pass: restart the pods. The API key was leaked.\n";
    let body = json!({ "text": format!("{prose}We had set DB_PASSWORD=hunter2 by hand.\n") });
    let confirm = routes::CONFIRM_POST_MORTEM.of("inc-1");
    let (_, answer) = post_as(&running, "approver", &confirm, &body).await;
    let masked = "We had set DB_PASSWORD=[redacted: secret] by hand.";
    let (_, stored) = get_as(&running, "viewer", &routes::POST_MORTEM.of("inc-1")).await;
    assert_eq!(stored, format!("{prose}{masked}\n"));
    assert!(
        answer.contains(masked) && !answer.contains("Friday"),
        "{answer}"
    );
    let found = search(&running, "viewer", "was there a zeppelin?").await;
    assert!(found.contains("password was rotated"), "{found}");
    running.shut_down().await;
}

#[tokio::test]
async fn timeline_post_mortem_and_export_name_the_people() {
    let running = start_with_teams().await;
    let (page, export) = (
        routes::INCIDENT.of("inc-1"),
        routes::POST_MORTEM.of("inc-1"),
    );
    for (user, incident) in [("clerk", "inc-1"), ("admin", "")] {
        let body = json!({
            "request_id": format!("mute-of-{user}"), "incident": incident,
            "service": "east/shop/cart", "duration": "1h", "why": "a sale",
        });
        assert_eq!(
            post_as(&running, user, routes::MUTE.path, &body).await.0,
            200
        );
    }
    let text = wait_for(&running, "clerk", &page, "user:admin muted").await;
    let shown: IncidentDetail = serde_json::from_str(&text).unwrap();
    assert_eq!(shown.steering.mutes.len(), 2);
    for mute in &shown.steering.mutes {
        let body = json!({ "request_id": mute.id });
        let end = routes::UNMUTE.of(&mute.id);
        assert_eq!(post_as(&running, "admin", &end, &body).await.0, 200);
    }
    wait_for(&running, "clerk", &page, r#""mutes":[]"#).await;
    for (user, mut body, status) in [
        (
            "admin",
            json!({ "correct": true, "diagnosed": "an earlier cause" }),
            409,
        ),
        (
            "approver",
            json!({ "correct": false, "cause": "memory_leak" }),
            200,
        ),
        ("operator", json!({ "correct": true }), 409),
    ] {
        body["request_id"] = json!(format!("verdict-of-{user}"));
        let answer = post_as(&running, user, &routes::JUDGE.of("inc-1"), &body).await;
        assert_eq!(answer.0, status, "{answer:?}");
    }

    // The scripted ledger records no approval.
    let state = running.mesh.rules.clone_state();
    let mut activity = state.activity(0, &state.access_of(&Principal::Dashboard));
    let last = activity.last().unwrap().clone();
    activity.push(Activity {
        number: last.number + 1,
        kind: "approve".to_owned(),
        subject: "act-1".to_owned(),
        target: Target::service(&samples::service_id("cart")),
        ..last
    });
    let batch = picket_store::RecordBatch::from_activity(&activity);
    running.store.write(batch).await.unwrap();
    let draft = wait_for(&running, "admin", &export, "The real cause: memory leak").await;
    for words in [
        "user:clerk muted its pages",
        "user:admin muted its pages",
        "user:admin ended a mute",
        "user:approver approved",
    ] {
        assert!(draft.contains(words), "{words}: {draft}");
    }
    let (_, csv) = get_as(&running, "clerk", routes::AUDIT_CSV.path).await;
    let approval = csv.lines().find(|line| line.contains(",approve,")).unwrap();
    let (_, change) = approval.split_once(",east/shop/cart,").unwrap();
    assert!(change.contains(&shown.entries[0].action), "{approval}");
    running.shut_down().await;
}

#[tokio::test]
async fn a_role_for_a_misspelt_namespace_is_given_with_a_warning() {
    let running = start_with_teams().await;
    let listed = wait_for(&running, "admin", routes::ACCESS.path, "`elsewhere`").await;
    assert!(!listed.contains("`shop`"), "{listed}");
    let binding = json!({ "subject": "user:new", "role": "viewer", "namespaces": ["Shop"] });
    let body = json!({ "request_id": "misspelt", "binding": binding });
    let (status, text) = post_as(&running, "admin", routes::BIND.path, &body).await;
    assert!(
        status == 200 && text.contains("`Shop` matches no"),
        "{text}"
    );
    running.shut_down().await;
}
