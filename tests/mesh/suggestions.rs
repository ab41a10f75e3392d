//! Tests both ways to a suggestion: an assistant's token, and Picket's own investigation.

use crate::login::call_tools;
use crate::mesh_run::FIRST_FAULT_AFTER_S;
use crate::scripted::ScriptedServers;
use crate::signed_in_run::{SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::config::Config;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use picket_core::requested::ActionRequest;
use picket_core::suggested::SuggestionRequest;
use picket_dashboard_api::routes;
use picket_test_kit::{Run as _, assert_has, assert_lacks, free_address};
use reqwest::Method;
use serde_json::{Value, json};

fn config_with_model(servers: &ScriptedServers) -> Config {
    let mut config = signed_in_config();
    let diagnostics = json!({
        "llm_provider": "openai",
        "model": "gpt-4o",
        "models": servers.model_settings(),
    });
    config.diagnostics = serde_json::from_value(diagnostics).unwrap();
    config.orchestration.chatops.slack_webhook = servers.slack_url();
    config
}

async fn allow_suggestions(run: &SignedInRun) {
    let cookie = run.add_local_user("ada", Role::Admin).await;
    let version = run.operator.policy_view().await.unwrap().policy.version;
    let body = json!({ "request_id": "allow-once", "allow": true, "version": version });
    let request = run.request(Method::POST, routes::ALLOW_SUGGESTIONS.path);
    let answer = request.header("cookie", cookie).json(&body).send().await;
    answer.unwrap().error_for_status().unwrap();
}

async fn wait_for_suggestion(run: &SignedInRun, owner: &str) -> LedgerEntry {
    let waits = |entry: &LedgerEntry| {
        let by = entry.suggestion.as_ref().map(|found| &*found.by.owner);
        entry.state == EntryState::AwaitingApproval && by == Some(owner)
    };
    run.entry(&format!("a suggestion of {owner}"), &waits).await
}

fn text(answers: &Value, place: usize) -> &str {
    answers["results"][place]["text"].as_str().unwrap()
}

/// Returns the suggestion of an assistant of kim, who is an operator of the offer's namespace.
async fn suggest_as_assistant(run: &SignedInRun, offer: &LedgerEntry) -> (String, LedgerEntry) {
    let service = &offer.work.action().service;
    run.add_local_user("kim", Role::Viewer).await;
    run.log_in("kim");
    let mut create = run.as_user("kim", "token create assistant --suggest");
    create.fails("needs the role operator");
    let mut grant = run.picket("role grant operator user:kim --namespaces");
    grant.arg(&*service.namespace).succeeds();
    let token = create.succeeds().trim().to_owned();

    let named = json!({ "service": service });
    let is_possible = async || {
        let answers = call_tools(run, &token, &[("actions", named.clone())]);
        text(&answers, 0).contains("restart: possible")
    };
    run.until("the observer attests harm", is_possible).await;
    let scale = |value: &str| {
        let reason = "Too few pods, see https://evil.example";
        let mut arguments =
            json!({ "service": service, "action": "add_replicas", "reason": reason });
        arguments["value"] = json!(value);
        ("suggest", arguments)
    };
    let calls = [("workload", named), scale("1"), scale(""), scale("")];
    let answers = call_tools(run, &token, &calls);
    let expected = ["killed for memory", "only raise", "Its id is", "still open"];
    for (place, words) in expected.into_iter().enumerate() {
        assert!(text(&answers, place).contains(words), "{answers:#}");
    }
    let entry = wait_for_suggestion(run, "user:kim").await;
    let reason = &entry.suggestion.as_ref().unwrap().reason;
    assert_eq!(reason, "Too few pods, see [link removed]");
    let diff = &entry.preview.as_ref().unwrap().diff;
    assert!(diff.contains("+/spec/replicas: "), "{diff}");
    (token, entry)
}

async fn assert_only_a_person_approves(run: &SignedInRun, token: &str, entry: &LedgerEntry) {
    let stop_epoch = run.operator.status().await.unwrap().stop.epoch;
    let approval =
        json!({ "request_id": "by-a-model", "digest": entry.digest, "stop_epoch": stop_epoch });
    // Without the tool, a suggestion would lack Picket's objections.
    let unreviewed = SuggestionRequest::unreviewed(ActionRequest {
        action: entry.work.action().clone(),
        incident: None,
        why: String::new(),
    });
    let unreviewed = json!({ "id": "unreviewed", "command": unreviewed.into_command() });
    for (path, body) in [
        (routes::APPROVE.of(entry.id.as_str()), approval),
        ("/api/cli/v1/submit".to_owned(), unreviewed),
    ] {
        let request = run.request(Method::POST, &path).bearer_auth(token);
        let answer = request.json(&body).send().await.unwrap();
        assert_eq!(answer.status(), 403, "{path}");
    }
    let approve = format!("approve {}", entry.id);
    run.as_user("kim", &approve).fails("once you confirm it");
    assert_eq!(wait_for_suggestion(run, "user:kim").await.approved_by, None);
}

async fn assert_the_model_warns_against(
    offer: &LedgerEntry,
    run: &SignedInRun,
    servers: &ScriptedServers,
) {
    let read_slack = async || {
        let slack = servers.slack_messages().await.join("\n");
        slack.contains("it will not help").then_some(slack)
    };
    let slack = run.until("the warning reaches Slack", read_slack).await;
    assert_lacks(&slack, &["evil", "delete ns"]);

    let mut config = run.wiring.config.clone();
    config.mesh.nats_url = format!("nats://{}", free_address());
    run.write(
        "no-bus/picket.yaml",
        serde_saphyr::to_string(&config).unwrap(),
    );
    for (folder, warning) in [(".", "it will not help"), ("no-bus", "may have warned")] {
        let mut approve = run.picket(&format!("approve {} --json", offer.id));
        let unseen = approve.current_dir(run.path(folder)).fails("not approved");
        assert_has(&unseen.stderr, &[warning]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, python"]
async fn an_assistant_suggests_and_only_people_approve() {
    let run = SignedInRun::start(signed_in_config()).await;
    allow_suggestions(&run).await;
    run.start_oom_fault(FIRST_FAULT_AFTER_S).await;
    let offer = run.wait_for_approval_request().await;
    let (token, suggested) = suggest_as_assistant(&run, &offer).await;
    assert_only_a_person_approves(&run, &token, &suggested).await;
    let call = ("suggestion", json!({ "id": suggested.id }));
    let answers = call_tools(&run, &token, &[call]);
    assert_has(text(&answers, 0), &[&suggested.work.action().sentence()]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn one_model_warns_against_an_offer_and_suggests_another_action() {
    let servers = ScriptedServers::start().await;
    let run = SignedInRun::start(config_with_model(&servers)).await;
    run.start_apart("notifier", "notifier");
    allow_suggestions(&run).await;
    run.start_oom_fault(FIRST_FAULT_AFTER_S).await;
    let offer = run.wait_for_approval_request().await;
    let own = wait_for_suggestion(&run, "agent:sre").await;
    assert_the_model_warns_against(&offer, &run, &servers).await;

    run.picket(&format!("approve {} --json", own.id)).succeeds();
    let mut entries = run.operator.entries(50).await.unwrap().into_iter();
    let ended = entries.find(|entry| entry.id == offer.id).unwrap();
    assert_eq!(ended.state, EntryState::Cancelled);
    let records = run.operator.status().await.unwrap().suggestions.records;
    let of_model = records.iter().find(|record| &*record.by.name == "gpt-4o");
    assert_eq!(of_model.unwrap().approved, 1);
}
