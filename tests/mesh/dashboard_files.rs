//! Tests that, with sign-in on, the files of the dashboard's process are not enough to approve an
//! action.

use crate::mesh_run::FIRST_FAULT_AFTER_S;
use crate::scripted::{ScriptedServers, http};
use crate::signed_in_run::{PASSWORD, SignedInRun, signed_in_config};
use ed25519_dalek::SigningKey;
use picket::setup::wiring::Wiring;
use picket_adapters::clock::wall_clock;
use picket_chatops::slack::signature;
use picket_coordinator::pki;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::access::token::TokenClaims;
use picket_core::access::{AccessChange, Binding, Role};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::Principal;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::secret::Secret;
use picket_sign_in::api::{self, NewUser, Session};
use picket_sign_in::client::SignInClient;
use picket_test_kit::{Run as _, files_below, free_address};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

const DASHBOARD: &str = "dashboard";
const SLACK_SIGNING_SECRET: &str = "signing-secret-of-the-test-app";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn files_of_the_dashboard_approve_nothing() {
    let servers = ScriptedServers::start().await;
    let mut config = signed_in_config();
    config.orchestration.chatops.two_persons_for_severity = vec![1, 2, 3, 4];
    config.orchestration.chatops.channels_file = "channels.yaml".to_owned();
    let run = SignedInRun::start(config).await;
    let buttons = start_notifier(&run, &servers).await;
    let mut cookies = Vec::new();
    for name in ["kim", "lee"] {
        cookies.push(run.add_local_user(name, Role::Admin).await);
    }
    run.start_oom_fault(FIRST_FAULT_AFTER_S).await;
    let entry = run.wait_for_approval_request().await;
    for cookie in &cookies {
        let request = run.request(Method::GET, &format!("/api/entries/{}", entry.id));
        let answer = request.header("cookie", cookie.as_str()).send().await;
        assert_eq!(answer.unwrap().status(), StatusCode::OK);
    }

    assert_folder_has_no_secret_of_others(&run, &cookies);
    let files = Wiring::load(&run.path("dashboard/picket.yaml")).unwrap();
    assert_coordinator_refuses(&files, &entry).await;
    assert_other_ways_are_closed(&run, &files, &entry).await;
    let untouched = read_entry(&run, &entry).await;
    assert_eq!(untouched.state, EntryState::AwaitingApproval);
    assert_eq!(
        (untouched.first_approved_by, untouched.approved_by),
        (None, None)
    );

    assert_two_sessions_give_one_approval(&run, &files, &entry, &cookies).await;

    // The entry could be approved all along, by those who may.
    click_approve_in_slack(&run, &servers, &buttons).await;
    let approved_by = run.until("the second approval counts", async || {
        read_entry(&run, &entry).await.approved_by
    });
    assert_eq!(approved_by.await, "chat:ann");
    // The recorder serves the store, of which the dashboard has no file.
    run.picket("db status").prints("recorder/data");
}

/// Starts a notifier for which Ann may approve, and returns its address for button clicks.
async fn start_notifier(run: &SignedInRun, servers: &ScriptedServers) -> String {
    let listen = free_address();
    run.write("notifier/signing-secret", SLACK_SIGNING_SECRET);
    let channels = json!({ "slack": {
        "webhook": servers.slack_url(),
        "response_origin": servers.url(),
        "signing_secret_file": run.path("notifier/signing-secret"),
        "listen": listen,
        "people": [{ "slack": "U1ANN", "person": "ann", "role": "approver" }],
    }});
    run.write("notifier/channels.yaml", format!("{channels:#}"));
    run.grant("chat", Role::Approver).await;
    run.start_apart("notifier", "notifier");
    listen
}

async fn read_entry(run: &SignedInRun, entry: &LedgerEntry) -> LedgerEntry {
    let mut entries = run.operator.entries(100).await.unwrap().into_iter();
    entries.find(|one| one.id == entry.id).unwrap()
}

/// Nobody sets STOP in this test, so its epoch is that of a new group.
fn approval_of(entry: &LedgerEntry) -> Command {
    Command::Approve {
        entry: entry.id.clone(),
        digest: entry.digest.clone(),
        stop_epoch: 0,
    }
}

fn assert_folder_has_no_secret_of_others(run: &SignedInRun, cookies: &[String]) {
    let mut secrets = vec![PASSWORD.to_owned(), SLACK_SIGNING_SECRET.to_owned()];
    let value_of = |cookie: &String| cookie.split_once('=').unwrap().1.to_owned();
    secrets.extend(cookies.iter().map(value_of));
    let mut keys = files_below(&run.path("pki"));
    keys.retain(|file| {
        file.extension() == Some("key".as_ref()) && !file.ends_with("dashboard.key")
    });
    assert!(keys.iter().any(|file| file.ends_with("human-operator.key")));
    secrets.extend(keys.iter().map(|key| std::fs::read_to_string(key).unwrap()));
    let files = files_below(&run.path(DASHBOARD));
    assert!(files.iter().any(|file| file.ends_with("dashboard.key")));
    for file in files {
        let text = String::from_utf8_lossy(&std::fs::read(&file).unwrap()).into_owned();
        let is_secret = secrets.iter().any(|secret| text.contains(secret.as_str()));
        assert!(!is_secret, "{} holds a secret", file.display());
    }
    let state = files_below(&run.path("dashboard/data"));
    assert!(state.is_empty(), "the dashboard keeps state: {state:?}");
}

/// An outage is no refusal, and fails the test.
async fn assert_refused(client: &CoordinatorClient, command: Command, how: &str) {
    let answer = client.submit_once(command).await;
    let is_refused = matches!(
        answer,
        Ok(Answer::Refused { .. }) | Err(PortError::Refused { .. })
    );
    assert!(is_refused, "{how}: {answer:?}");
}

fn with_token(client: &CoordinatorClient, token: String) -> CoordinatorClient {
    client.on_behalf_of(OnBehalfOf::Token {
        token: Secret::new(token),
        confirmation: None,
    })
}

async fn assert_coordinator_refuses(files: &Wiring, entry: &LedgerEntry) {
    let own = files.coordinator_client(&Principal::Dashboard).unwrap();
    assert_eq!(own.status().await.unwrap().stop.epoch, 0);
    let claims = TokenClaims {
        name: "kim".to_owned(),
        person: true,
        groups: Default::default(),
        expires_at: wall_clock().plus_ms(60_000),
    };
    let public = pki::read_token_verifying_key(files.pki_dir()).unwrap();
    let token = claims.sign(&SigningKey::from_bytes(public.as_bytes()));
    let binding = Binding::everywhere("user:eve".parse().unwrap(), Role::Admin);
    let name = "eve".to_owned();
    let commands = [
        approval_of(entry),
        Command::from(AccessChange::GrantRole { binding }),
        Command::from(AccessChange::GrantFirstAdmin { name }),
    ];
    for (how, client) in [
        ("in its own name", own.clone()),
        ("with a token of its own", with_token(&own, token.unwrap())),
        (
            "for a chat user",
            own.on_behalf_of(OnBehalfOf::Chat("ann".to_owned())),
        ),
    ] {
        for command in &commands {
            assert_refused(&client, command.clone(), how).await;
        }
    }
}

/// Tries the command line, the dashboard's own route, and the sign-in process.
async fn assert_other_ways_are_closed(run: &SignedInRun, files: &Wiring, entry: &LedgerEntry) {
    let mut approve = run.picket(&format!("approve {}", entry.id));
    approve.current_dir(run.path(DASHBOARD)).fails("");

    let body = json!({ "request_id": "r1", "digest": entry.digest, "stop_epoch": 0 });
    let request = run.request(Method::POST, &format!("/api/entries/{}/approve", entry.id));
    let answer = request.json(&body).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::UNAUTHORIZED);

    let new_password = NewUser {
        name: "kim".to_owned(),
        groups: Vec::new(),
        reset: true,
    };
    let request = sign_in_client(files).request(Method::POST, api::USERS);
    let request = request.header("x-picket", "1").json(&new_password);
    let answer = request.send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::UNAUTHORIZED);
}

fn sign_in_client(files: &Wiring) -> SignInClient {
    let identity = TlsIdentity::read(files.pki_dir(), &Principal::Dashboard).unwrap();
    let tls = identity.client_config().unwrap();
    SignInClient::new(&files.config.sign_in.address, tls).unwrap()
}

/// The dashboard's process sees the cookies and tokens of its users, although no file holds them.
async fn assert_two_sessions_give_one_approval(
    run: &SignedInRun,
    files: &Wiring,
    entry: &LedgerEntry,
    cookies: &[String],
) {
    let own = files.coordinator_client(&Principal::Dashboard).unwrap();
    let mut answers = Vec::new();
    for cookie in cookies {
        let request = sign_in_client(files).request(Method::GET, api::SESSION);
        let answer = request.header("cookie", cookie.as_str()).send().await;
        let session: Session = answer.unwrap().json().await.unwrap();
        let user = with_token(&own, session.token);
        answers.push(user.submit_once(approval_of(entry)).await.unwrap());
    }
    let Answer::Refused { violations } = &answers[1] else {
        panic!("{answers:?}");
    };
    assert_eq!(violations[0].rule, LimitRule::Unconfirmed);

    let (id, digest) = (&entry.id, &entry.digest);
    let path = format!("{}?entry={id}&digest={digest}", api::CONFIRM);
    let request = run.request(Method::POST, &path).body("name=lee");
    let answer = request.header("cookie", cookies[1].as_str()).send().await;
    assert_eq!(answer.unwrap().status(), StatusCode::UNAUTHORIZED);

    let now = read_entry(run, entry).await;
    assert_eq!(now.state, EntryState::AwaitingApproval);
    assert_eq!(now.first_approved_by.as_deref(), Some("user:kim"));
}

fn find_approve_button(message: &str) -> Option<Value> {
    let message: Value = serde_json::from_str(message).ok()?;
    let blocks = message["blocks"].as_array()?.iter();
    let mut elements = blocks
        .filter_map(|one| one["elements"].as_array())
        .flatten();
    let button = elements.find(|one| one["action_id"] == "picket_approve")?;
    Some(button["value"].clone())
}

async fn click_approve_in_slack(run: &SignedInRun, servers: &ScriptedServers, buttons: &str) {
    let button = run.until("Slack has the question", async || {
        let messages = servers.slack_messages().await;
        messages.iter().find_map(|one| find_approve_button(one))
    });
    let (button, now_s) = (button.await, (wall_clock().0 / 1000).to_string());
    let payload = json!({
        "type": "block_actions",
        "user": { "id": "U1ANN" },
        "response_url": servers.slack_url(),
        "actions": [{
            "action_id": "picket_approve",
            "value": button,
            "action_ts": format!("{now_s}.000100"),
        }],
    });
    let body = format!("payload={}", api::encode(&payload.to_string()));
    let signed = signature::sign(&Secret::new(SLACK_SIGNING_SECRET), &now_s, body.as_bytes());
    let request = http()
        .post(format!("http://{buttons}/slack/interactions"))
        .header("x-slack-request-timestamp", now_s)
        .header("x-slack-signature", signed)
        .body(body);
    assert_eq!(request.send().await.unwrap().status(), StatusCode::OK);
}
