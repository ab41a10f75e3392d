//! Tests both ways to a suggestion: an assistant's token, and Picket's own investigation.

use crate::login::{call_tools, command, log_in, print};
use crate::run::{assert_fails, run_successfully};
use crate::scripted::ScriptedServers;
use crate::signed_in_run::{HUB, SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::config::Config;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::Principal;
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use picket_core::requested::ActionRequest;
use picket_core::suggested::SuggestionRequest;
use picket_dashboard_api::routes;
use reqwest::Method;
use serde_json::{Value, json};
use std::net::SocketAddr;

fn config_with_model(scripted: SocketAddr) -> Config {
    let mut config = signed_in_config();
    let diagnostics = json!({
        "llm_provider": "openai",
        "model": "gpt-4o",
        "models": { "openai": { "base_url": format!("http://{scripted}/v1") } },
    });
    config.diagnostics = serde_json::from_value(diagnostics).unwrap();
    config.orchestration.chatops.slack_webhook = format!("http://{scripted}/slack");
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
    run.wait_until(&format!("a suggestion of {owner} waits"), async || {
        let mut entries = run.operator.entries(0).await.ok()?.into_iter();
        entries.find(|entry| {
            let by = entry.suggestion.as_ref().map(|found| &*found.by.owner);
            entry.state == EntryState::AwaitingApproval && by == Some(owner)
        })
    })
    .await
}

fn text(answers: &Value, place: usize) -> &str {
    answers["results"][place]["text"].as_str().unwrap()
}

/// Returns the suggestion of an assistant of kim, who is an operator of the offer's namespace.
async fn suggest_as_assistant(run: &SignedInRun, offer: &LedgerEntry) -> (String, LedgerEntry) {
    let service = &offer.work.action().service;
    run.add_local_user("kim", Role::Viewer).await;
    log_in(run, "kim");
    let create = "token create assistant --suggest";
    assert_fails(&mut command(run, "kim", create), "needs the role operator");
    let grant = ["role", "grant", "operator", "user:kim", "--namespaces"];
    run_successfully(run.command(HUB, &grant).arg(&*service.namespace));
    let token = print(run, "kim", create).trim().to_owned();

    let named = json!({ "service": service });
    run.wait_until("the observer attests the harm", async || {
        let answers = call_tools(run, &token, &[("actions", named.clone())]);
        text(&answers, 0)
            .contains("restart: possible")
            .then_some(())
    })
    .await;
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
    assert_fails(&mut command(run, "kim", &approve), "once you confirm it");
    assert_eq!(wait_for_suggestion(run, "user:kim").await.approved_by, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, python"]
async fn an_assistant_suggests_and_only_people_approve() {
    let mut run = SignedInRun::start(signed_in_config()).await;
    allow_suggestions(&run).await;
    run.start_oom_fault(20.0).await;
    let offer = run.wait_for_approval_request().await;
    let (token, suggested) = suggest_as_assistant(&run, &offer).await;
    assert_only_a_person_approves(&run, &token, &suggested).await;
    let id = &suggested.id;
    let answers = call_tools(&run, &token, &[("suggestion", json!({ "id": id }))]);
    let sentence = suggested.work.action().sentence();
    assert!(text(&answers, 0).contains(&sentence), "{answers:#}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn one_model_warns_against_an_offer_and_suggests_another_action() {
    let (servers, scripted) = ScriptedServers::start().await;
    let mut run = SignedInRun::start(config_with_model(scripted)).await;
    run.start_apart(&Principal::Notifier, "notifier");
    allow_suggestions(&run).await;
    run.start_oom_fault(20.0).await;
    let offer = run.wait_for_approval_request().await;
    let own = wait_for_suggestion(&run, "agent:sre").await;
    let slack = run
        .wait_until("the warning reaches Slack", async || {
            let slack = servers.lock_state().slack.join("\n");
            slack.contains("it will not help").then_some(slack)
        })
        .await;
    assert!(
        !slack.contains("evil") && !slack.contains("delete ns"),
        "{slack}"
    );

    let mut config = picket::setup::config_file::load(&run.path(HUB).join("picket.yaml")).unwrap();
    config.mesh.nats_url = format!("nats://127.0.0.1:{}", crate::run::free_port());
    run.write(
        "no-bus/picket.yaml",
        &serde_saphyr::to_string(&config).unwrap(),
    );
    for (folder, warning) in [(HUB, "it will not help"), ("no-bus", "may have warned")] {
        let unseen = run
            .command(folder, &["approve", offer.id.as_str(), "--json"])
            .output();
        let errors = String::from_utf8(unseen.unwrap().stderr).unwrap();
        assert!(
            errors.contains(warning) && errors.contains("not approved"),
            "{errors}"
        );
    }

    run_successfully(&mut run.command(HUB, &["approve", own.id.as_str(), "--json"]));
    let mut entries = run.operator.entries(50).await.unwrap().into_iter();
    let ended = entries.find(|entry| entry.id == offer.id).unwrap();
    assert_eq!(ended.state, EntryState::Cancelled);
    let records = run.operator.status().await.unwrap().suggestions.records;
    assert_eq!((&*records[0].by.name, records[0].approved), ("gpt-4o", 1));
}
