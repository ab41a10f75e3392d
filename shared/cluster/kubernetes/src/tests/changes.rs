//! Tests general changes against an API server that lacks their account or policy, or has a webhook.

use super::conformance::TestCluster as _;
use super::conformance::changes::{SECRET, StepFixture, faults};
use super::server_tests::{SimulatedServer, forbidden};
use crate::write::fences::default_fence_ref;
use crate::write::stamp::annotation_value;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use picket_core::preview::DryRun;
use picket_executor_conformance::{ExecutorFixture as _, FixtureSteps as _, assert_refused};
use picket_sealing::KEY_ANNOTATION;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

/// Answers the next patch by the account for general changes.
type NextAnswer = Arc<Mutex<Option<Response>>>;

fn server_answering_for(plural: &'static str) -> (StepFixture<SimulatedServer>, NextAnswer) {
    let next = NextAnswer::default();
    let shared = next.clone();
    let server = SimulatedServer::empty().intercepting(move |request: &Request| {
        let is_meant = request.headers().contains_key("impersonate-user")
            && request.uri().path().contains(plural);
        shared.lock().unwrap().take_if(|_| is_meant)
    });
    let [variable, ..] = faults();
    (StepFixture::new(server, variable), next)
}

fn accepted(object: &Value) -> Response {
    axum::Json(object).into_response()
}

#[tokio::test]
async fn key_is_published_only_with_the_account_and_its_policy() {
    let (fixture, next) = server_answering_for("serviceaccounts");
    let executor = fixture.executor();
    let is_published = || {
        let fence = fixture.world.read(&default_fence_ref()).unwrap();
        annotation_value(&fence, KEY_ANNOTATION).is_some()
    };
    let answers: [fn() -> Response; 2] = [|| forbidden("serviceaccounts"), || accepted(&json!({}))];
    for answer in answers {
        executor.publish_key().await.unwrap();
        assert!(is_published());
        *next.lock().unwrap() = Some(answer());
        assert_refused(&executor.publish_key().await, "changer.enabled=true");
        assert!(!is_published());
        *next.lock().unwrap() = Some(answer());
        assert_refused(&fixture.prepare_action().await, "changer.enabled=true");
    }
}

#[tokio::test]
async fn what_a_webhook_adds_is_checked_and_shown_without_values() {
    let (fixture, next) = server_answering_for("deployments");
    let prepare = async |answer: Response| {
        *next.lock().unwrap() = Some(answer);
        let prepared = fixture.prepare_action().await;
        assert!(!format!("{prepared:?}").contains(SECRET), "{prepared:?}");
        prepared
    };
    let mut object = fixture.world.read(&fixture.at).unwrap();
    object["spec"]["template"]["spec"]["containers"][1]["env"][1]["value"] = json!("hunterGood");
    let plain = DryRun::of(&prepare(accepted(&object)).await.unwrap()).unwrap();

    object["spec"]["template"]["metadata"]["annotations"]["checksum"] = json!(SECRET);
    let annotated = DryRun::of(&prepare(accepted(&object)).await.unwrap()).unwrap();
    assert!(json!(annotated.after).to_string().contains("checksum"));
    assert_eq!(annotated.digest, plain.digest);

    object["spec"]["template"]["spec"]["containers"][0]["args"] = json!([SECRET]);
    let rewritten = DryRun::of(&prepare(accepted(&object)).await.unwrap()).unwrap();
    assert_ne!(rewritten.digest, plain.digest);

    object["spec"]["template"]["spec"]["hostNetwork"] = json!(true);
    assert_refused(&prepare(accepted(&object)).await, "hostNetwork");

    let message = format!("admission webhook \"policy\" denied the request: {SECRET}Good is weak");
    let status = json!({"kind": "Status", "status": "Failure", "code": 400, "message": message});
    let refusal = (StatusCode::BAD_REQUEST, axum::Json(status)).into_response();
    assert_refused(&prepare(refusal).await, "admission webhook");
}
