//! Who may use which route, and what each caller sees.

use crate::client::{COMMAND_HEADERS, Reply, WAIT_TIMEOUT};
use crate::fake::mesh::user;
use crate::fake::scenes::{binding, change_access, submit};
use crate::fake::teams::start_with_teams;
use crate::fake::{self, RunningDashboard, samples};
use picket_core::access::{AccessChange, Role, SecondAdmin};
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::severity::Severity;
use picket_core::steering::Steering;
use picket_dashboard_api::routes::{self, ROUTES, Route};
use picket_dashboard_server::Mesh as _;
use picket_dashboard_server::wire::CommandResult;
use picket_test_kit::assert_has;
use serde_json::{Value, json};

/// One user for each role, the highest first.
const USERS: [(&str, routes::Role); 4] = [
    ("admin", routes::Role::Admin),
    ("operator", routes::Role::Operator),
    ("approver", routes::Role::Approver),
    ("viewer", routes::Role::Viewer),
];
/// A service token cannot use these, whatever its role.
const FOR_PEOPLE: [Route; 15] = [
    routes::MARK_CONCLUSION,
    routes::APPROVE_PLAYBOOK,
    routes::RESUME_PLAYBOOK,
    routes::ASK_AGAIN,
    routes::REQUEST_ACTION,
    routes::REVIEW_ACTION,
    routes::QUERY_ACTION,
    routes::CONFIRM_POST_MORTEM,
    routes::APPROVE,
    routes::DENY,
    routes::JUDGE,
    routes::RESUME,
    routes::RESET_BREAKER,
    routes::GRANT_ASSIST,
    routes::APPROVE_REQUEST,
];

/// Returns the route's path for the records of a team.
fn path_of(route: &Route, team: u32) -> String {
    let id = match route.path.split('/').nth(2) {
        Some("incidents") => format!("inc-{team}"),
        Some("entries") => format!("act-{team}"),
        Some("findings") => format!("f-{team}"),
        Some("clusters") => "east".to_owned(),
        Some("agents") => "sre".to_owned(),
        Some("tools") => "incidents".to_owned(),
        _ => "req-1".to_owned(),
    };
    route.of(&id)
}

/// Has the operator add a cap that `name` can then try to end, and returns its id.
async fn add_cap(running: &RunningDashboard, name: &str) -> String {
    let rule = json!({ "cap": { "namespace": "shop", "workloads": name, "at_most": "assist" } });
    let rule = serde_json::from_value(rule).unwrap();
    submit(running, user("operator"), Command::Restrict { rule }).await;
    let mut view = running.mesh.policy_view().await.unwrap();
    view.restrictions.pop().unwrap().id
}

async fn steer(running: &RunningDashboard, step: Value) -> Steering {
    let step = serde_json::from_value(step).unwrap();
    submit(running, user("operator"), Command::Steer { step }).await;
    running.mesh.rules.clone_state().status().steering
}

/// The same for a mute.
async fn add_mute(running: &RunningDashboard, name: &str) -> String {
    let place = json!({ "namespaces": "shop", "workloads": name });
    let step = json!({ "step": "mute", "pages": { "workloads": place }, "duration_ms": 600_000, "why": "a test" });
    steer(running, step).await.mutes.pop().unwrap().id
}

/// The same for a page setting.
async fn add_page_setting(running: &RunningDashboard, name: &str) -> String {
    let incident = json!({ "id": "inc-1", "service": "east/shop/cart", "agent": "sre" });
    let rule = json!({ "signs": [{ "alert": name }], "stake": "fault", "pages": "never" });
    let step = json!({ "step": "judge_page", "incident": incident, "is_needed": false, "change": { "save": rule }, "why": "" });
    steer(running, step).await.page_settings.pop().unwrap().id
}

/// Sends a request that is valid for the route. Of a stream, it returns the first event.
pub async fn call(running: &RunningDashboard, name: &str, route: &Route, team: u32) -> Reply {
    let [caller, admin] = running.users([name, "admin"]);
    let version = running.mesh.rules.clone_state().policy().version;
    let path = match *route {
        routes::END_RESTRICTION => route.of(&add_cap(running, name).await),
        routes::UNMUTE => route.of(&add_mute(running, name).await),
        routes::END_PAGE_SETTING => route.of(&add_page_setting(running, name).await),
        _ => path_of(route, team),
    };
    let path = format!("{path}?from={version}&to={version}&service=east/shop/cart");
    if [routes::EVENTS, routes::LIVE].contains(route) {
        let (status, mut events) = caller.open(&format!("GET {path}"), "", "").await;
        let text = match status {
            200 => events.next().await.data,
            _ => String::new(),
        };
        let head = String::new();
        return Reply { status, head, text };
    }
    if !route.is_post {
        return caller.get(&path).await;
    }
    let entry = running.coordinator.entry(&format!("act-{team}"));
    let cap = json!({ "namespace": "shop", "at_most": "assist" });
    let switches = json!({ "loosen_policy": false, "grant_role": false, "raise_phase": false });
    let mut body = json!({
        "request_id": format!("request-of-{name}"), "digest": entry.digest, "why": "a test",
        "resolution": "settled", "correct": true, "phase": "observe",
        "until_ms": fake::now().0 + 60_000, "version": version, "comment": "a test",
        "form": { "limits": { "cooldown_ms": 3_600_000 } }, "required": switches,
        "cap": cap,
        "ids": [format!("f-{team}")], "question": "cart", "text": "a test", "binding": { "subject": "user:new", "role": "viewer" },
    });
    body["service"] = json!("east/shop/cart");
    body["playbook"] = json!("restart-cart");
    body["duration"] = json!("1h");
    body["kind"] = json!("restart");
    if *route == routes::MARK_CONCLUSION {
        let found = fake::scenes::warning_against(&entry, "a test", "shop");
        fake::scenes::publish_investigation(running, &found).await;
        let started_at_ms = found.investigation.started_at.0;
        let shown = format!(r#""started_at_ms":{started_at_ms}"#);
        let page = path_of(&routes::INCIDENT, team);
        admin.wait_for(&page, &shown).await;
        body["started_at_ms"] = json!(started_at_ms);
    }
    if *route == routes::APPROVE {
        // An earlier call may have published a warning, which an approval must name.
        let mut shown: Value = admin.read(&path_of(&routes::ENTRY, team)).await;
        body["seen"] = shown["version"].take();
    }
    body["wanted"] = json!({ "kind": "restart" });
    caller.post(&path, &body).await
}

#[tokio::test]
async fn audit_has_refusals_and_changes_that_need_no_command() {
    let running = start_with_teams().await;
    for (name, route) in [("viewer", routes::APPROVE), ("operator", routes::ACCEPT)] {
        call(&running, name, &route, 1).await;
    }
    let records = running.activity();
    let records = records.iter().filter(|one| one.by.starts_with("user:"));
    let records: Vec<_> = records
        .map(|one| format!("{} {} {}", one.by, one.kind, one.result))
        .collect();
    assert_eq!(
        records,
        [
            "user:viewer approve refused",
            "user:operator accept_finding done"
        ]
    );
}

#[tokio::test]
async fn read_only_token_of_an_admin_is_refused_at_exactly_the_routes_that_write() {
    let running = start_with_teams().await;
    for route in ROUTES {
        let Reply { status, text, .. } = call(&running, "reader", route, 1).await;
        assert_eq!(status == 403, route.is_write, "{route:?}: {text}");
        assert_eq!(running.mesh.take_sent().len(), 0, "{route:?}");
    }
}

#[tokio::test]
async fn every_route_is_refused_below_its_role_by_the_dashboard_and_by_the_coordinator() {
    let running = start_with_teams().await;
    for route in ROUTES {
        let mut commands = Vec::new();
        for (name, role) in USERS {
            let Reply { status, text, .. } = call(&running, name, route, 1).await;
            let sent = running.mesh.take_sent();
            if role < route.role {
                assert_eq!((status, sent.len()), (403, 0), "{name} {route:?}: {text}");
                for (number, command) in commands.iter().enumerate() {
                    let id = Digest::of(format!("{route:?}{number}").as_bytes()).0;
                    let again = Command::clone(command);
                    let answer = running.mesh.submit_as(user(name), &id, again).await;
                    let is_refused = matches!(&answer, Answer::Refused { violations }
                        if violations[0].rule == LimitRule::Role);
                    assert!(is_refused, "{name} {command:?}: {answer:?}");
                }
                continue;
            }
            // The coordinator may refuse the command for a reason other than the role.
            let is_served = status == 200 || text.contains("The coordinator refused");
            assert!(is_served, "{name} {route:?}: {status} {text}");
            assert!(sent.iter().all(|(who, _)| *who == user(name)), "{sent:?}");
            commands.extend(sent.into_iter().map(|(_, command)| command));
        }
        let has_no_command = [
            routes::ACCEPT,
            routes::ACCEPT_MANY,
            routes::CONFIRM_POST_MORTEM,
            routes::MARK_CONCLUSION,
        ];
        assert_eq!(
            commands.is_empty(),
            !route.is_write || has_no_command.contains(route),
            "{route:?}"
        );
        let stranger = call(&running, "stranger", route, 1).await;
        assert_eq!(stranger.status, 401, "{route:?}");
        let method = if route.is_post { "POST" } else { "GET" };
        let request = format!("{method} {}", path_of(route, 1));
        let visitor = running.visitor();
        let reply = visitor.send(&request, COMMAND_HEADERS, "{}").await;
        assert_eq!(reply.status, 401, "{route:?}");
        if FOR_PEOPLE.contains(route) {
            let of_bot = call(&running, "bot", route, 1).await;
            assert_eq!(of_bot.status, 403, "{route:?}");
        }
        if route.is_post && ![routes::STOP, routes::CALL_TOOL, routes::ASK].contains(route) {
            let Reply { status, text, .. } = call(&running, "outsider", route, 1).await;
            assert!(matches!(status, 403 | 404), "{route:?}: {status} {text}");
        }
        assert_eq!(running.mesh.take_sent(), [], "{route:?}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn no_route_shows_a_team_the_workloads_of_another() {
    let running = start_with_teams().await;
    let [shopper, admin] = running.users(["shopper", "admin"]);
    // The shop's incident spreads to the other team.
    let other = picket_core::ids::ServiceId::new("east", "treasury", "vault-ledger");
    let mut record = samples::diagnosed_incident(
        "inc-1",
        "cart",
        "vault-ledger slowed because cart was killed for memory.",
    );
    record.incident.services.push(other.clone());
    let call_of_cart = (other.clone(), record.incident.service.clone());
    record.incident.subgraph.push(call_of_cart);
    record.incident.anomalies[2].service = other;
    record.decision = Some("waiting for the action on east/treasury/vault-ledger".to_owned());
    record.diagnosis.as_mut().unwrap().evidence[0].text = "vault-ledger-7f fails".to_owned();
    let entry = samples::entry_for_incident("act-3", &record, EntryState::Shadowed, Severity::Two);
    running.put_entry(entry);
    running.publish_incident(&record).await;
    running.mesh.record().await;
    admin
        .wait_for("/api/incidents/inc-1", "vault-ledger slowed")
        .await;
    admin.wait_for("/api/snapshot", "vault-ledger-7f").await;
    let mut shown_to_admin = Vec::new();
    for route in ROUTES.iter().filter(|route| !route.is_post) {
        for team in [1, 2] {
            let text = call(&running, "shopper", route, team).await.text;
            let is_shown = text.contains("vault") || text.contains("treasury");
            assert!(!is_shown, "{route:?}: {text}");
        }
        let text = call(&running, "admin", route, 2).await.text;
        if text.contains("vault") {
            shown_to_admin.push(*route);
        }
    }
    for route in [
        routes::SNAPSHOT,
        routes::EVENTS,
        routes::OVERVIEW,
        routes::INCIDENTS,
        routes::INCIDENT,
        routes::POST_MORTEM,
        routes::ENTRIES,
        routes::APPROVALS,
        routes::FINDINGS,
        routes::CLUSTERS,
        routes::SERVICES,
        routes::AGENT,
        routes::SHADOW_CSV,
        routes::AUDIT,
        routes::AUDIT_CSV,
        routes::AUDIT_JSONL,
    ] {
        assert!(shown_to_admin.contains(&route), "no data for {route:?}");
    }
    for list in ["incidents", "entries", "findings", "audit"] {
        let text = shopper.get(&format!("/api/{list}?q=vault")).await.text;
        assert!(text.contains(r#""items":[],"next":null"#), "{list}: {text}");
    }
    let overview: Value = shopper.read("/api/overview").await;
    let counts = &overview["status"]["counts"];
    let counted = ["incidents_open", "approvals", "risks"].map(|name| counts[name].as_u64());
    assert_eq!(counted, [Some(1); 3]);
    running.shut_down().await;
}

#[tokio::test]
async fn stream_and_session_end_when_the_role_is_revoked() {
    let running = start_with_teams().await;
    let viewer = running.user("viewer");
    let (_, mut events) = viewer.open("GET /api/live", "", "").await;
    assert_eq!(events.next().await.name, "status");
    let binding = binding("user:viewer", Role::Viewer, &[]);
    change_access(&running, AccessChange::RevokeRole { binding }).await;
    let ended = async { while events.next().await.name != "ended" {} };
    tokio::time::timeout(WAIT_TIMEOUT, ended).await.unwrap();
    assert_eq!(viewer.get("/api/me").await.status, 401);
    running.shut_down().await;
}

#[tokio::test]
async fn second_admin_is_sent_to_confirm_at_sign_in() {
    let running = start_with_teams().await;
    let second = running.user("second");
    let required = SecondAdmin {
        grant_role: true,
        ..SecondAdmin::default()
    };
    change_access(&running, AccessChange::SetSecondAdmin { required }).await;
    let bound = call(&running, "admin", &routes::BIND, 1).await;
    bound.assert(200, "second admin");
    let approvals: Value = second.wait_for("/api/approvals", "user:new").await.json();
    let [id, digest] = ["id", "digest"].map(|key| approvals["requests"][0][key].as_str().unwrap());
    let body = json!({ "request_id": "confirm-1", "digest": digest });
    let Reply { status, text, .. } = second.post(&routes::APPROVE_REQUEST.of(id), &body).await;
    let result: CommandResult = serde_json::from_str(&text).unwrap();
    let link = format!("/auth/confirm?request={id}&digest={digest}&next=%2Fapprovals");
    assert_eq!((status, result.confirm_at), (403, Some(link)));
    running.shut_down().await;
}

#[tokio::test]
async fn every_post_refuses_other_sites_and_oversized_bodies_and_no_page_can_be_framed() {
    let running = start_with_teams().await;
    let (admin, visitor) = (running.user("admin"), running.visitor());
    let oversized = json!({ "why": "x".repeat(140_000) }).to_string();
    for route in ROUTES.iter().filter(|route| route.is_post) {
        let request = format!("POST {}", path_of(route, 1));
        for more in [
            "",
            "x-picket: 1\r\norigin: http://other.example\r\n",
            "x-picket: 1\r\nsec-fetch-site: cross-site\r\n",
        ] {
            let headers = format!("content-type: application/json\r\n{more}");
            let reply = admin.send(&request, &headers, "{}").await;
            assert_eq!(reply.status, 403, "{request} {more}");
        }
        let (status, _) = admin.open(&request, COMMAND_HEADERS, &oversized).await;
        assert_eq!(status, 413, "{request}");
    }
    assert_eq!(running.mesh.take_sent(), []);
    let no_frame = "x-frame-options: DENY";
    for path in ["/", "/approvals", "/api/me"] {
        let head = visitor.get(path).await.head;
        assert_has(&head, &["frame-ancestors 'none'", no_frame]);
    }
    let reply = visitor.send("POST /auth/sign-in", "", "").await;
    assert_eq!((reply.status, &*reply.text), (200, "sign-in got POST"));
    assert_has(&reply.head, &["form-action 'self'", no_frame]);
    running.shut_down().await;
}

#[test]
fn warns_of_an_exposed_dashboard_unless_users_sign_in_or_a_proxy_authenticates() {
    use picket_dashboard_server::DashboardConfig;
    let warns = |change: fn(&mut DashboardConfig)| {
        let mut config = DashboardConfig {
            hosts: vec!["picket.example:8080".to_owned()],
            ..DashboardConfig::default()
        };
        change(&mut config);
        config.exposure_warning().is_some()
    };
    assert!(warns(|_| {}));
    assert!(warns(|config| {
        config.hosts = vec!["localhost:9090".to_owned()];
        config.listen = ([0, 0, 0, 0], 8080).into();
    }));
    assert!(!warns(|config| config.hosts.clear()));
    assert!(!warns(|config| config.proxy_authenticates = true));
    assert!(!warns(fake::require_sign_in));
}
