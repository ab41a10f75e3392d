//! Compares the responses of the simulated API server with those of a real one.
//!
//! `recorded/answers.json` contains the real responses. With `PICKET_TEST_KUBECONFIG=FILE`, the
//! test first records them again in a temporary namespace.

use crate::requests::{self, NAMESPACE, TestRequest};
use axum::http::Request;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Api, DeleteParams};
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::{ApiTokens, router_with_admin};
use picket_loadtest::parameters::SimParameters;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

const KUBECONFIG_VARIABLE: &str = "PICKET_TEST_KUBECONFIG";

/// One request and its answer.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
struct Exchange {
    what: String,
    code: u16,
    /// The response body, or one value per line for a watch.
    answers: Vec<Value>,
}

async fn send_request(
    client: &kube::Client,
    case: &TestRequest,
    versions: &[String],
    next: &str,
) -> (Exchange, Vec<Value>) {
    let path = case
        .path
        .replace("{first}", versions.first().map_or("", String::as_str))
        .replace("{next}", next);
    let body = if case.body.is_null() {
        Vec::new()
    } else {
        case.body.to_string().into_bytes()
    };
    let request = Request::builder()
        .method(case.method)
        .uri(path)
        .header("content-type", case.content_type)
        .header("accept", case.accept);
    let response = client
        .send(request.body(body.into()).unwrap())
        .await
        .unwrap();
    let code = response.status().as_u16();
    let text = response.into_body().collect_bytes().await.unwrap();
    let lines = serde_json::Deserializer::from_slice(&text).into_iter::<Value>();
    let raw: Vec<Value> = lines
        .map(|line| line.unwrap_or_else(|_| json!(String::from_utf8_lossy(&text))))
        .collect();
    (
        Exchange {
            what: case.what.to_owned(),
            code,
            answers: raw.iter().cloned().map(mask_varying_fields).collect(),
        },
        raw,
    )
}

/// Sends the requests in order. Later requests use versions from earlier responses.
async fn send_requests(client: &kube::Client) -> Vec<Exchange> {
    let (mut versions, mut next, mut exchanges) = (Vec::new(), String::new(), Vec::new());
    for case in requests::all_requests() {
        let (exchange, raw) = send_request(client, &case, &versions, &next).await;
        let text = |pointer: &str| {
            raw.first()
                .and_then(|answer| answer.pointer(pointer))
                .and_then(Value::as_str)
                .map(ToOwned::to_owned)
        };
        versions.extend(text("/metadata/resourceVersion"));
        next = text("/metadata/continue").unwrap_or(next);
        exchanges.push(exchange);
    }
    exchanges
}

/// Masks the fields that differ between runs.
fn mask_varying_fields(mut answer: Value) -> Value {
    match &mut answer {
        Value::Object(fields) => {
            fields.retain(|name, _| name != "managedFields");
            for (name, value) in fields.iter_mut() {
                *value = match (name.as_str(), value.take()) {
                    ("uid" | "resourceVersion" | "continue", Value::String(text))
                        if !text.is_empty() =>
                    {
                        json!("*")
                    }
                    (
                        "creationTimestamp" | "lastTransitionTime" | "lastUpdateTime"
                        | "deletionTimestamp",
                        Value::String(_),
                    ) => json!("*"),
                    (_, value) => mask_varying_fields(value),
                };
            }
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| *item = mask_varying_fields(item.take())),
        _ => {}
    }
    answer
}

/// Collects differences from the recorded response. The simulated one may omit fields that only a
/// real server sets.
fn collect_differences(at: &str, simulated: &Value, recorded: &Value, found: &mut Vec<String>) {
    match (simulated, recorded) {
        (Value::Object(simulated), Value::Object(recorded)) => {
            for (name, value) in simulated {
                collect_differences(
                    &format!("{at}/{name}"),
                    value,
                    recorded.get(name).unwrap_or(&Value::Null),
                    found,
                );
            }
        }
        (Value::Array(simulated), Value::Array(recorded)) if simulated.len() == recorded.len() => {
            for (index, (simulated, recorded)) in simulated.iter().zip(recorded).enumerate() {
                collect_differences(&format!("{at}/{index}"), simulated, recorded, found);
            }
        }
        (simulated, recorded) if simulated == recorded => {}
        _ => found.push(format!(
            "{at}: {simulated}, but a real server returns {recorded}"
        )),
    }
}

fn recording_path() -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded/answers.json")
}

async fn record_real_responses(kubeconfig: &str) {
    picket_tls::install();
    let read = kube::config::Kubeconfig::read_from(kubeconfig).unwrap();
    let config = kube::Config::from_custom_kubeconfig(read, &Default::default())
        .await
        .unwrap();
    let client = kube::Client::try_from(config).unwrap();
    let exchanges = send_requests(&client).await;
    Api::<Namespace>::all(client)
        .delete(NAMESPACE, &DeleteParams::default())
        .await
        .unwrap();
    std::fs::write(
        recording_path(),
        serde_json::to_string_pretty(&exchanges).unwrap() + "\n",
    )
    .unwrap();
}

#[tokio::test]
async fn responses_match_recording() {
    if let Ok(kubeconfig) = std::env::var(KUBECONFIG_VARIABLE) {
        record_real_responses(&kubeconfig).await;
    }
    let recorded: Vec<Exchange> =
        serde_json::from_slice(&std::fs::read(recording_path()).unwrap()).unwrap();
    let cluster = SimCluster::new(
        "east",
        1,
        Timestamp(1_700_000_000_000),
        SimParameters::default(),
    );
    let tokens = ApiTokens {
        read: "reads".into(),
        write: "writes".into(),
    };
    let router = router_with_admin(Arc::new(Mutex::new(cluster)), tokens, "admin".into());
    let signed_in =
        axum::middleware::map_request(|mut request: Request<axum::body::Body>| async move {
            request.headers_mut().insert(
                "authorization",
                axum::http::HeaderValue::from_static("Bearer admin"),
            );
            request
        });
    let simulated = send_requests(&kube::Client::new(router.layer(signed_in), "default")).await;
    let mut found = Vec::new();
    assert_eq!(
        simulated.len(),
        recorded.len(),
        "the requests have changed; record the responses again"
    );
    for (simulated, recorded) in simulated.iter().zip(&recorded) {
        let of = |exchange: &Exchange| json!({"code": exchange.code, "answers": exchange.answers});
        collect_differences(&recorded.what, &of(simulated), &of(recorded), &mut found);
    }
    assert!(
        found.is_empty(),
        "{} differences:\n{}",
        found.len(),
        found.join("\n")
    );
}
