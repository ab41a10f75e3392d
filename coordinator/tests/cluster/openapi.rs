//! Tests that the OpenAPI document matches the API.

use crate::group::{Commands as _, TestCluster, east_actuator, http_client, human};
use crate::watch::{post_facts_and_enable_autonomy, propose};
use picket_coordinator::api::client_routes::openapi_document;
use picket_core::coordination::{Command, Decision, Request};
use picket_core::scope::Scope;
use serde_json::{Value, json};

/// Validates a value against the schema at the JSON pointer `pointer` in the OpenAPI document.
fn assert_matches_schema(document: &Value, pointer: &str, value: &Value) {
    let mut schema = document
        .pointer(pointer)
        .unwrap_or_else(|| panic!("no {pointer} in the document"))
        .clone();
    assert!(
        schema.as_object().is_some_and(|s| !s.is_empty()),
        "{pointer} allows anything"
    );
    schema["components"] = document["components"].clone();
    if let Err(wrong) = validate(schema, value) {
        panic!("{pointer}: {wrong} in {value:#}");
    }
}

fn validate(schema: Value, value: &Value) -> Result<(), String> {
    const LOCATION: &str = "urn:picket:schema";
    let mut schemas = boon::Schemas::new();
    let mut compiler = boon::Compiler::new();
    compiler.add_resource(LOCATION, schema).unwrap();
    let index = compiler.compile(LOCATION, &mut schemas).unwrap();
    schemas
        .validate(value, index)
        .map_err(|wrong| format!("{wrong:#}"))
}

fn response_schema_pointer(path: &str, method: &str, status: u16) -> String {
    format!(
        "/paths/{}/{method}/responses/{status}/content/application~1json/schema",
        path.replace('/', "~1")
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn serves_openapi_document_and_all_its_paths() {
    let group = TestCluster::start().await;
    let http = http_client(&group.pki_dir(), &human());
    let base = format!("https://{}", group.addresses[&1]);
    let served: Value = http
        .get(format!("{base}/openapi.json"))
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap();
    assert_eq!(served, openapi_document());
    assert_eq!(served["openapi"], "3.1.0");
    let paths = served["paths"].as_object().unwrap();
    assert!(paths.len() >= 7);
    for (path, methods) in paths {
        let url = format!("{base}{}", path.replace("{entry}", "act-1"));
        for method in ["get", "post", "put", "delete"] {
            let asked = http
                .request(method.to_uppercase().parse().unwrap(), &url)
                .send()
                .await
                .unwrap();
            let described = methods.get(method).is_some();
            assert_eq!(
                asked.status().as_u16() == 405,
                !described,
                "{method} {path}: {}",
                asked.status()
            );
            assert_ne!(asked.status().as_u16(), 404, "{method} {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_match_their_schemas() {
    let group = TestCluster::start().await;
    let now = post_facts_and_enable_autonomy(&group).await;
    let decision = propose(&group, now).await;
    let Decision::Permitted { permit } = &decision else {
        panic!("{decision:?}")
    };
    let document = openapi_document();
    let checked = async |request: reqwest::RequestBuilder, path: &str, method: &str, status| {
        let answer = request.send().await.unwrap();
        assert_eq!(answer.status().as_u16(), status, "{}", answer.url());
        let value: Value = answer.json().await.unwrap();
        let pointer = response_schema_pointer(path, method, status);
        assert_matches_schema(&document, &pointer, &value);
        value
    };
    let http = http_client(&group.pki_dir(), &east_actuator());
    let human = http_client(&group.pki_dir(), &human());
    let get = async |path: &str, query: &str, status: u16| {
        // A cluster's roles may not read the policy.
        let is_policy = path.starts_with("/v1/policy") || path == "/v1/workloads";
        let client = if is_policy { &human } else { &http };
        let target = path.replace("{entry}", permit.body.entry.as_str()) + query;
        checked(client.get(group.url(1, &target)), path, "get", status).await
    };
    let status = get("/v1/status", "", 200).await;
    assert_eq!(status["leases"].as_array().unwrap().len(), 1);
    let entries = get("/v1/entries", "?settled_max=10", 200).await;
    assert_eq!(entries.as_array().unwrap().len(), 1);
    let page = get("/v1/watch", "?revision=0", 200).await;
    assert!(!page["changes"].as_array().unwrap().is_empty());
    get("/v1/permits/{entry}", "", 200).await;
    let versions = get("/v1/policy/versions", "", 200).await;
    assert_eq!(versions[0]["policy"]["version"], 0);
    let admin = group.human_client(&[1]);
    let in_force = admin.policy().await.unwrap();
    let mut policy = in_force.clone();
    policy.version += 1;
    policy.caps = serde_json::from_str(r#"[{"workloads": "db", "at_most": "assist"}]"#).unwrap();
    let save = policy.into_command(&in_force);
    admin.expect_done("save", save).await;
    let policy = get("/v1/policy", "", 200).await;
    assert_eq!(policy["caps"][0]["workloads"][0], "db");
    assert_eq!(get("/v1/policy", "?selectors=true", 200).await, policy);
    get("/v1/policy/view", "", 200).await;
    get("/v1/workloads", "", 200).await;
    get("/v1/notes", "", 403).await;
    assert!(admin.notes().await.unwrap().kept.is_empty());
    get("/v1/request-check", "", 400).await;
    get("/v1/policy/versions", "", 200).await;
    let agent = group.client(&"agent:sre".parse().unwrap(), &[1]);
    assert_eq!(agent.policy().await.unwrap().caps.len(), 1);
    for (query, remedies) in [("", 2), ("?changes=true", 3)] {
        let agents = get("/v1/agents", query, 200).await;
        assert_eq!(agents[0]["name"], "sre");
        let listed = agents[0]["causes"]["bad_change"].as_array().unwrap();
        assert_eq!(listed.len(), remedies);
    }
    let submit = async |body: Value, status: u16| {
        let request = http.post(group.url(1, "/v1/submit")).json(&body);
        checked(request, "/v1/submit", "post", status).await
    };
    let acquire = Command::AcquireLease {
        scopes: vec![Scope::Namespace("east".into(), "other".into())],
        ttl_ms: 60_000,
    };
    for (id, command, answer) in [
        ("register", Command::Register, "epoch"),
        ("acquire", acquire.clone(), "leased"),
        ("acquire again", acquire, "refused"),
        ("stop", Command::Stop { keep_undos: false }, "refused"),
    ] {
        let request = serde_json::to_value(Request {
            request_id: id.into(),
            command,
        })
        .unwrap();
        assert_matches_schema(
            &document,
            "/paths/~1v1~1submit/post/requestBody/content/application~1json/schema",
            &request,
        );
        assert_eq!(submit(request, 200).await["answer"], answer, "{id}");
    }
    submit(
        json!({ "request_id": "r", "command": { "command": "fly" } }),
        400,
    )
    .await;
}

#[test]
fn schema_rejects_invalid_requests() {
    let document = openapi_document();
    let schema =
        json!({ "$ref": "#/components/schemas/Request", "components": document["components"] });
    let is_valid = |value: &Value| validate(schema.clone(), value).is_ok();
    let request = |command: Value| json!({ "request_id": "r", "command": command });
    assert!(is_valid(&request(
        json!({ "command": "acquire_lease", "scopes": ["ext:a/b"], "ttl_ms": 5 })
    )));
    for wrong in [
        json!({ "command": "fly" }),
        json!({ "command": "acquire_lease", "scopes": ["ext:a/b"] }),
        json!({ "command": "acquire_lease", "scopes": "ext:a/b", "ttl_ms": 5 }),
        json!("tick"),
    ] {
        assert!(!is_valid(&request(wrong.clone())), "{wrong}");
    }
}
