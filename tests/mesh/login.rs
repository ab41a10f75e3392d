//! Tests the command line of a user who has only the dashboard's address.

use crate::cached_packages::PYTHON_SDK;
use crate::json::text;
use crate::signed_in_run::{PASSWORD, SignedInRun, signed_in_config};
use picket_core::access::Role;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::AgentKind;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_sign_in::{FIRST_ADMIN_LINK_FILE, api};
use picket_test_kit::{Run as _, assert_has, assert_lacks, picket, program_path};
use reqwest::Method;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

/// Publishes one incident and one finding in each of the namespaces `shop` and `bank`.
async fn publish_records_of_two_teams(run: &SignedInRun) {
    let (cluster, agent, now) = ("east".into(), AgentKind::Sre, run.wiring.clock.now());
    let mut findings = Vec::new();
    for team in ["shop", "bank"] {
        let text = include_str!("../fixtures/stored/incident.json").replace("shop", team);
        let mut record: IncidentRecord = serde_json::from_str(&text).unwrap();
        record.incident.id = format!("inc-{team}").into();
        (record.incident.opened_at, record.incident.updated_at) = (now, now);
        run.publish(&record).await;
        findings.push(json!({
            "id": format!("f-{team}"), "agent": agent, "check": "single-replica", "controls": [],
            "subject": format!("{team}/Deployment/cart"), "severity": "low", "summary": "cart has one pod",
            "cluster": "east", "first_seen": now, "updated_at": now,
        }));
    }
    let topic = format!("{}0", FindingRecord::topic_prefix(&cluster, agent));
    let value = serde_json::to_vec(&findings).unwrap();
    run.bus.put(&topic, value).await.unwrap();
}

async fn assert_teams_are_apart(run: &SignedInRun) {
    publish_records_of_two_teams(run).await;
    let admin = |line: &str| run.as_user("admin", line);
    let lee = |line: &str| run.as_user("lee", line);
    for id in ["inc-shop", "inc-bank"] {
        admin("incident ls --since 1d").eventually_prints(id);
    }
    for list in ["incident ls", "incident ls --since 1d", "finding ls --all"] {
        admin(list).arg("--json").prints("bank");
        assert_lacks(&lee(list).arg("--json").prints("shop"), &["bank"]);
    }
    lee("incident show inc-bank").fails("no incident");
    lee("finding show f-bank").fails("no finding");
    lee("user ls").fails("may not manage");
    admin("ask any incidents").prints("inc-bank");
    let answer = lee("ask --json any incidents").prints("inc-shop");
    assert_lacks(&answer, &["bank"]);
    lee("savings").succeeds();
    lee("incident judge inc-shop --correct").succeeds();
}

/// Calls tools of `picket mcp` with the official Python client.
pub fn call_tools(run: &SignedInRun, token: &str, calls: &[(&str, Value)]) -> Value {
    let mut client = Command::new(PYTHON_SDK.install().unwrap().join("bin/python"));
    client
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .arg("tests/python/mcp_client.py")
        .arg(program_path("picket"))
        .envs([("PICKET_URL", &*run.url), ("PICKET_TOKEN", token)]);
    for (name, arguments) in calls {
        client.arg(name).arg(arguments.to_string());
    }
    client.json()
}

/// Lets the official Python client read through `picket mcp`, and returns the token that it used.
async fn assert_assistant_only_reads(run: &SignedInRun) -> String {
    run.as_user("lee", "mcp").fails("can change things");
    let mut create = run.as_user("lee", "token create assistant --read-only");
    let token = create.succeeds();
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
    let mut stop = run.as_user("script", "stop");
    stop.envs(variables).fails("read-only");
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
    let admin = |line: &str| run.as_user("admin", line);
    let first_link = run.read(&format!("sign-in/data/sign_in/{FIRST_ADMIN_LINK_FILE}"));
    run.set_password(&first_link).await;
    run.log_in("admin");
    let saved = run.path("admin/picket/login.json");
    let mode = saved.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let link = admin("user add lee").succeeds();
    admin("role grant approver user:lee --namespaces shop").succeeds();
    run.set_password(&link).await;
    run.log_in("lee");
    assert_teams_are_apart(&run).await;
    let assistant = assert_assistant_only_reads(&run).await;
    admin("db status").fails("pass --config");

    let token = admin("token create ci").succeeds().trim().to_owned();
    let script = |line: &str| {
        let mut command = run.as_user("script", line);
        command.envs([("PICKET_URL", &run.url), ("PICKET_TOKEN", &token)]);
        command
    };
    script("stop --json").succeeds();
    script("resume").fails("refused");
    run.picket("token revoke ci").succeeds();
    script("phase show").fails("token is not valid");
    assert_eq!(run.operator.status().await.unwrap().stop.by, "service:ci");
    let activity = run.operator.activity(0).await.unwrap();
    let judged = activity.iter().find(|one| one.kind == "adjudicate");
    assert_eq!(judged.unwrap().by, "user:lee");

    let session: Value = serde_json::from_slice(&std::fs::read(&saved).unwrap()).unwrap();
    let session = text(&session["token"]);
    admin("logout").succeeds();
    assert!(!saved.exists());
    let request = run.request(Method::GET, api::SESSION).bearer_auth(session);
    assert_eq!(request.send().await.unwrap().status(), 401);

    let logs = run.logs(usize::MAX);
    assert_has(&logs, &[FIRST_ADMIN_LINK_FILE]);
    assert_lacks(&logs, &[PASSWORD, &assistant, &token, session]);
    let codes = [&first_link, &link].map(|link| link.trim().split_once('#').unwrap().1);
    assert_lacks(&logs, &codes);
}

#[test]
fn login_refuses_plain_http_to_another_machine() {
    picket("login http://picket.invalid").fails("must start with https://");
}
