//! Tests the command line of a user who has only the dashboard's address.

use crate::cached_packages::PYTHON_SDK;
use crate::run::{assert_fails, picket, run_successfully};
use crate::signed_in_run::{HUB, PASSWORD, SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::finding::{Finding, FindingSeverity};
use picket_core::finding_record::FindingRecord;
use picket_core::ids::AgentKind;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_sign_in::{FIRST_ADMIN_LINK_FILE, api};
use reqwest::Method;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

/// Returns a command on the machine of `user`, which has no configuration and no certificate.
pub fn command(run: &SignedInRun, user: &str, line: &str) -> Command {
    let mut command = picket();
    command
        .env_remove("PICKET_CONFIG")
        .env_remove("PICKET_URL")
        .env_remove("PICKET_TOKEN")
        .env("XDG_CONFIG_HOME", run.path(user))
        .env("XDG_CACHE_HOME", run.path(user))
        .args(line.split(' '));
    command
}

pub fn print(run: &SignedInRun, user: &str, line: &str) -> String {
    run_successfully(&mut command(run, user, line))
}

/// Uses a one-time link, and returns its code.
async fn set_password(run: &SignedInRun, link: &str) -> String {
    let (_, code) = link.trim().split_once('#').unwrap();
    let form = format!("code={code}&password={PASSWORD}&repeated={PASSWORD}");
    let request = run.request(Method::POST, api::SET_PASSWORD).body(form);
    let answer = request.send().await.unwrap();
    assert_eq!(answer.status(), 303, "{}", run.output_text());
    code.to_owned()
}

pub fn log_in(run: &SignedInRun, user: &str) {
    run.write("password", PASSWORD);
    let password = std::fs::File::open(run.path("password")).unwrap();
    let line = format!("login {} --user {user}", run.url);
    let printed = run_successfully(command(run, user, &line).stdin(password));
    assert!(printed.contains(&format!("as {user} until")), "{printed}");
}

/// Publishes one incident and one finding in each of the namespaces `shop` and `bank`.
async fn publish_records_of_two_teams(run: &SignedInRun) {
    let (cluster, agent, now) = ("east".into(), AgentKind::Sre, run.wiring.clock.now());
    let mut findings = Vec::new();
    for team in ["shop", "bank"] {
        let text = include_str!("../fixtures/stored/incident.json").replace("shop", team);
        let mut record: IncidentRecord = serde_json::from_str(&text).unwrap();
        record.incident.id = format!("inc-{team}").into();
        (record.incident.opened_at, record.incident.updated_at) = (now, now);
        let topic = IncidentRecord::topic(&record.incident.id);
        let value = serde_json::to_vec(&record).unwrap();
        run.bus.put(&topic, value).await.unwrap();
        findings.push(FindingRecord {
            finding: Finding {
                id: format!("f-{team}"),
                agent,
                check: "single-replica".to_owned(),
                controls: Vec::new(),
                subject: format!("{team}/Deployment/cart"),
                container: None,
                severity: FindingSeverity::Low,
                summary: "cart has one pod".to_owned(),
                fix: None,
                evidence: Vec::new(),
                monthly_saving_usd: None,
                paths: Vec::new(),
                patch: None,
                rank: None,
                chain: Vec::new(),
                is_system: false,
                part_of: None,
                brief_fix: None,
                command: None,
                idle_pods: None,
                exception: None,
            },
            cluster: "east".into(),
            first_seen: now,
            updated_at: now,
            gone_at: None,
            accepted: None,
            episode: None,
            progress: None,
        });
    }
    let topic = format!("{}0", FindingRecord::topic_prefix(&cluster, agent));
    let value = serde_json::to_vec(&findings).unwrap();
    run.bus.put(&topic, value).await.unwrap();
}

async fn assert_teams_are_apart(run: &SignedInRun) {
    publish_records_of_two_teams(run).await;
    run.wait_until("the store has both incidents", async || {
        let listed = command(run, "admin", "incident ls --since 1d")
            .output()
            .ok()?;
        let listed = String::from_utf8(listed.stdout).ok()?;
        (listed.contains("inc-shop") && listed.contains("inc-bank")).then_some(())
    })
    .await;
    for list in ["incident ls", "incident ls --since 1d", "finding ls --all"] {
        let line = format!("{list} --json");
        assert!(print(run, "admin", &line).contains("bank"), "{list}");
        let shown = print(run, "lee", &line);
        assert!(shown.contains("shop") && !shown.contains("bank"), "{shown}");
    }
    assert_fails(
        &mut command(run, "lee", "incident show inc-bank"),
        "no incident",
    );
    assert_fails(
        &mut command(run, "lee", "finding show f-bank"),
        "no finding",
    );
    assert_fails(&mut command(run, "lee", "user ls"), "may not manage");
    assert!(print(run, "admin", "ask any incidents").contains("inc-bank"));
    let answer = print(run, "lee", "ask --json any incidents");
    assert!(
        answer.contains("inc-shop") && !answer.contains("bank"),
        "{answer}"
    );
    print(run, "lee", "savings");
    print(run, "lee", "incident judge inc-shop --correct");
}

/// Calls tools of `picket mcp` with the official Python client.
pub fn call_tools(run: &SignedInRun, token: &str, calls: &[(&str, Value)]) -> Value {
    let mut client = Command::new(PYTHON_SDK.install().unwrap().join("bin/python"));
    client
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/python/mcp_client.py"
        ))
        .arg(picket().get_program())
        .envs([("PICKET_URL", &*run.url), ("PICKET_TOKEN", token)]);
    for (name, arguments) in calls {
        client.arg(name).arg(arguments.to_string());
    }
    serde_json::from_str(&run_successfully(&mut client)).unwrap()
}

/// Lets the official Python client read through `picket mcp`, and returns the token that it used.
async fn assert_assistant_only_reads(run: &SignedInRun) -> String {
    assert_fails(&mut command(run, "lee", "mcp"), "can change things");
    let token = print(run, "lee", "token create assistant --read-only");
    let variables = [("PICKET_URL", &*run.url), ("PICKET_TOKEN", token.trim())];
    let calls = ["inc-shop", "inc-bank"].map(|id| ("incident", json!({ "id": id })));
    let answers = call_tools(run, token.trim(), &calls);
    let tools = picket_investigation::Reach::Present
        .tools()
        .map(|tool| tool.name);
    assert_eq!(answers["tools"], Value::from_iter(tools));
    let (own, foreign) = (&answers["results"][0], &answers["results"][1]);
    assert_eq!(own["is_error"], false, "{own}");
    assert!(own["text"].as_str().unwrap().contains("shop/"), "{own}");
    assert_eq!(foreign["is_error"], true, "{foreign}");
    assert_fails(command(run, "script", "stop").envs(variables), "read-only");
    let accept = run.request(Method::POST, "/api/cli/accept-incident");
    let accept = accept.bearer_auth(token.trim());
    let refusal = accept.send().await.unwrap().text().await.unwrap();
    assert!(refusal.contains("read-only"), "{refusal}");
    token.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, python"]
async fn command_line_works_through_the_dashboard_alone() {
    let run = SignedInRun::start(signed_in_config()).await;
    run.grant("service:ci", Role::Operator).await;
    let file = run.path("sign-in/data/sign_in").join(FIRST_ADMIN_LINK_FILE);
    let first_link = std::fs::read_to_string(file).unwrap();
    let mut secrets = vec![PASSWORD.to_owned(), set_password(&run, &first_link).await];
    log_in(&run, "admin");
    let saved = run.path("admin/picket/login.json");
    assert_eq!(
        saved.metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );

    let link = print(&run, "admin", "user add lee");
    print(
        &run,
        "admin",
        "role grant approver user:lee --namespaces shop",
    );
    secrets.push(set_password(&run, &link).await);
    log_in(&run, "lee");
    assert_teams_are_apart(&run).await;
    secrets.push(assert_assistant_only_reads(&run).await);
    assert_fails(&mut command(&run, "admin", "db status"), "pass --config");

    let token = print(&run, "admin", "token create ci").trim().to_owned();
    let script = |line: &str| {
        let mut command = command(&run, "script", line);
        command
            .env("PICKET_URL", &run.url)
            .env("PICKET_TOKEN", &token);
        command
    };
    run_successfully(&mut script("stop --json"));
    assert_fails(&mut script("resume"), "refused");
    run_successfully(&mut run.command(HUB, &["token", "revoke", "ci"]));
    assert_fails(&mut script("phase show"), "token is not valid");
    assert_eq!(run.operator.status().await.unwrap().stop.by, "service:ci");
    let activity = run.operator.activity(0).await.unwrap();
    let judged = activity.iter().find(|one| one.kind == "adjudicate");
    assert_eq!(judged.unwrap().by, "user:lee");

    let session: Value = serde_json::from_slice(&std::fs::read(&saved).unwrap()).unwrap();
    let session = session["token"].as_str().unwrap().to_owned();
    print(&run, "admin", "logout");
    assert!(!saved.exists());
    let request = run.request(Method::GET, api::SESSION).bearer_auth(&session);
    assert_eq!(request.send().await.unwrap().status(), 401);

    secrets.extend([token, session]);
    let mut logs = String::new();
    for role in ["sign-in", "dashboard", HUB] {
        for log in std::fs::read_dir(run.path(role).join("logs")).unwrap() {
            logs += &std::fs::read_to_string(log.unwrap().path()).unwrap();
        }
    }
    assert!(logs.contains(FIRST_ADMIN_LINK_FILE), "{logs}");
    assert!(!secrets.iter().any(|secret| logs.contains(secret.as_str())));
}

#[test]
fn login_refuses_plain_http_to_another_machine() {
    let mut login = picket();
    login.args(["login", "http://picket.invalid"]);
    assert_fails(&mut login, "must start with https://");
}
