//! Who may use which route, and what each caller sees.

use super::pages::{get_as, post_as, publish_team, wait_for};
use super::*;
use fake::mesh::user;
use fake::scenes::{binding, change_access};
use picket_core::access::{AccessChange, Role, SecondAdmin};
use picket_core::coordination::Answer;
use picket_core::ids::Principal;
use picket_core::limits::LimitRule;
use picket_dashboard_api::routes::{self, ROUTES, Route};
use picket_dashboard_server::wire::CommandResult;
use serde_json::json;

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

/// Starts a dashboard with sign-in, with the records of the teams `shop` and `treasury`.
pub async fn start_with_teams() -> RunningDashboard {
    add_teams(fake::start_dashboard_with_sign_in().await).await
}

pub async fn add_teams(running: RunningDashboard) -> RunningDashboard {
    let mut all = Role::ALL
        .map(|role| binding(&format!("user:{role}"), role, &[]))
        .to_vec();
    all.extend([
        binding("service:bot", Role::Admin, &[]),
        binding("user:second", Role::Admin, &[]),
        binding("user:reader", Role::Admin, &[]),
        binding("user:shopper", Role::Admin, &["shop"]),
        binding("user:clerk", Role::Operator, &["shop"]),
        binding("user:outsider", Role::Admin, &["elsewhere"]),
    ]);
    for binding in all {
        change_access(&running, AccessChange::GrantRole { binding }).await;
    }
    publish_team(&running, 1, "shop", "cart").await;
    publish_team(&running, 2, "treasury", "vault-ledger").await;
    running.mesh.record().await;
    wait_for(&running, "admin", "/api/findings", "f-2").await;
    wait_for(&running, "admin", "/api/snapshot", "inc-2").await;
    running
}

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
    let (id, command) = (format!("cap-for-{name}"), Command::Restrict { rule });
    assert_eq!(
        running.mesh.submit_as(user("operator"), &id, command).await,
        Answer::Done
    );
    let state = running.mesh.rules.clone_state();
    let mut view = state.policy_view(&state.access_of(&Principal::Dashboard));
    view.restrictions.pop().unwrap().id
}

/// The same for a mute.
async fn add_mute(running: &RunningDashboard, name: &str) -> String {
    let place = json!({ "namespaces": "shop", "workloads": name });
    let step = json!({ "step": "mute", "pages": { "workloads": place }, "duration_ms": 600_000, "why": "a test" });
    let step = serde_json::from_value(step).unwrap();
    let (id, command) = (format!("mute-for-{name}"), Command::Steer { step });
    assert_eq!(
        running.mesh.submit_as(user("operator"), &id, command).await,
        Answer::Done
    );
    let mut status = running.mesh.rules.clone_state().status();
    status.steering.mutes.pop().unwrap().id
}

/// The same for a page setting.
async fn add_page_setting(running: &RunningDashboard, name: &str) -> String {
    let incident = json!({ "id": "inc-1", "service": "east/shop/cart", "agent": "sre" });
    let rule = json!({ "signs": [{ "alert": name }], "stake": "fault", "pages": "never" });
    let step = json!({ "step": "judge_page", "incident": incident, "is_needed": false, "change": { "save": rule }, "why": "" });
    let step = serde_json::from_value(step).unwrap();
    let (id, command) = (format!("setting-for-{name}"), Command::Steer { step });
    assert_eq!(
        running.mesh.submit_as(user("operator"), &id, command).await,
        Answer::Done
    );
    let mut status = running.mesh.rules.clone_state().status();
    status.steering.page_settings.pop().unwrap().id
}

/// Sends a request that is valid for the route. Of a stream, it returns the first event.
pub async fn call(
    running: &RunningDashboard,
    name: &str,
    route: &Route,
    team: u32,
) -> (u16, String) {
    let version = running.mesh.rules.clone_state().policy().version;
    let path = match *route {
        routes::END_RESTRICTION => route.of(&add_cap(running, name).await),
        routes::UNMUTE => route.of(&add_mute(running, name).await),
        routes::END_PAGE_SETTING => route.of(&add_page_setting(running, name).await),
        _ => path_of(route, team),
    };
    let path = format!("{path}?from={version}&to={version}&service=east/shop/cart");
    if [routes::EVENTS, routes::LIVE].contains(route) {
        let (request, cookie) = (format!("GET {path}"), format!("cookie: session={name}\r\n"));
        let mut reader = BufReader::new(connect_and_send(running, &request, &cookie, "").await);
        let mut line = String::new();
        reader.read_line(&mut line).await.unwrap();
        return match line.split(' ').nth(1).unwrap().parse().unwrap() {
            200 => (200, EventStreamReader(reader).next().await.2),
            status => (status, line),
        };
    }
    if !route.is_post {
        return get_as(running, name, &path).await;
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
        wait_for(running, "admin", &path_of(&routes::INCIDENT, team), &shown).await;
        body["started_at_ms"] = json!(started_at_ms);
    }
    if *route == routes::APPROVE {
        // An earlier call may have published a warning, which an approval must name.
        let (_, shown) = get_as(running, "admin", &path_of(&routes::ENTRY, team)).await;
        body["seen"] = serde_json::from_str::<serde_json::Value>(&shown).unwrap()["version"].take();
    }
    body["wanted"] = json!({ "kind": "restart" });
    post_as(running, name, &path, &body).await
}

#[tokio::test]
async fn audit_has_refusals_and_changes_that_need_no_command() {
    let running = start_with_teams().await;
    for (name, route) in [("viewer", routes::APPROVE), ("operator", routes::ACCEPT)] {
        call(&running, name, &route, 1).await;
    }
    let state = running.mesh.rules.clone_state();
    let records = state.activity(0, &state.access_of(&Principal::Dashboard));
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
        let (status, text) = call(&running, "reader", route, 1).await;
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
            let (status, text) = call(&running, name, route, 1).await;
            let sent = running.mesh.take_sent();
            if role < route.role {
                assert_eq!((status, sent.len()), (403, 0), "{name} {route:?}: {text}");
                for (number, command) in commands.iter().enumerate() {
                    let id =
                        picket_core::action::Digest::of(format!("{route:?}{number}").as_bytes());
                    let answer = running
                        .mesh
                        .submit_as(user(name), &id.0, Command::clone(command))
                        .await;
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
        assert_eq!(
            call(&running, "stranger", route, 1).await.0,
            401,
            "{route:?}"
        );
        let request = format!(
            "{} {}",
            if route.is_post { "POST" } else { "GET" },
            path_of(route, 1)
        );
        assert_eq!(
            send_request(&running, &request, COMMAND_HEADERS, "{}")
                .await
                .0,
            401,
            "{route:?}"
        );
        if FOR_PEOPLE.contains(route) {
            assert_eq!(call(&running, "bot", route, 1).await.0, 403, "{route:?}");
        }
        if route.is_post && ![routes::STOP, routes::CALL_TOOL, routes::ASK].contains(route) {
            let (status, text) = call(&running, "outsider", route, 1).await;
            assert!(matches!(status, 403 | 404), "{route:?}: {status} {text}");
        }
        assert_eq!(running.mesh.take_sent(), [], "{route:?}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn no_route_shows_a_team_the_workloads_of_another() {
    let running = start_with_teams().await;
    // The shop's incident spreads to the other team.
    let other = picket_core::ids::ServiceId::new("east", "treasury", "vault-ledger");
    let mut record = samples::with_diagnosis(
        samples::undiagnosed_incident("inc-1", "cart"),
        "vault-ledger slowed because cart was killed for memory.",
    );
    record.incident.services.push(other.clone());
    record
        .incident
        .subgraph
        .push((other.clone(), record.incident.service.clone()));
    record.incident.anomalies[2].service = other;
    record.decision = Some("waiting for the action on east/treasury/vault-ledger".to_owned());
    record.diagnosis.as_mut().unwrap().evidence[0].text = "vault-ledger-7f fails".to_owned();
    let entry = samples::entry_for_incident("act-3", &record, EntryState::Shadowed, Severity::Two);
    running.coordinator.put(entry);
    samples::publish_incident(&running.bus, &record).await;
    running.mesh.record().await;
    wait_for(
        &running,
        "admin",
        "/api/incidents/inc-1",
        "vault-ledger slowed",
    )
    .await;
    wait_for(&running, "admin", "/api/snapshot", "vault-ledger-7f").await;
    let mut shown_to_admin = Vec::new();
    for route in ROUTES.iter().filter(|route| !route.is_post) {
        for team in [1, 2] {
            let (_, text) = call(&running, "shopper", route, team).await;
            assert!(
                !text.contains("vault") && !text.contains("treasury"),
                "{route:?}: {text}"
            );
        }
        if call(&running, "admin", route, 2).await.1.contains("vault") {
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
        assert!(
            shown_to_admin.contains(&route),
            "the test has no data for {route:?}"
        );
    }
    for list in ["incidents", "entries", "findings", "audit"] {
        let (_, text) = get_as(&running, "shopper", &format!("/api/{list}?q=vault")).await;
        assert!(text.contains(r#""items":[],"next":null"#), "{list}: {text}");
    }
    let (_, text) = get_as(&running, "shopper", "/api/overview").await;
    let counts = &serde_json::from_str::<serde_json::Value>(&text).unwrap()["status"]["counts"];
    let counted = ["incidents_open", "approvals", "risks"].map(|name| counts[name].as_u64());
    assert_eq!(counted, [Some(1); 3]);
    running.shut_down().await;
}

#[tokio::test]
async fn stream_and_session_end_when_the_role_is_revoked() {
    let running = start_with_teams().await;
    let stream =
        connect_and_send(&running, "GET /api/live", "cookie: session=viewer\r\n", "").await;
    let mut events = EventStreamReader(BufReader::new(stream));
    assert_eq!(events.next().await.0, "status");
    let binding = binding("user:viewer", Role::Viewer, &[]);
    change_access(&running, AccessChange::RevokeRole { binding }).await;
    let ended = async { while events.next().await.0 != "ended" {} };
    tokio::time::timeout(Duration::from_secs(20), ended)
        .await
        .unwrap();
    assert_eq!(get_as(&running, "viewer", "/api/me").await.0, 401);
    running.shut_down().await;
}

#[tokio::test]
async fn second_admin_is_sent_to_confirm_at_sign_in() {
    let running = start_with_teams().await;
    let required = SecondAdmin {
        grant_role: true,
        ..SecondAdmin::default()
    };
    change_access(&running, AccessChange::SetSecondAdmin { required }).await;
    let (status, text) = call(&running, "admin", &routes::BIND, 1).await;
    assert!(status == 200 && text.contains("second admin"), "{text}");
    let text = wait_for(&running, "second", "/api/approvals", "user:new").await;
    let request = &serde_json::from_str::<serde_json::Value>(&text).unwrap()["requests"][0];
    let (id, digest) = (
        request["id"].as_str().unwrap(),
        request["digest"].as_str().unwrap(),
    );
    let body = json!({ "request_id": "confirm-1", "digest": digest });
    let (status, text) = post_as(&running, "second", &routes::APPROVE_REQUEST.of(id), &body).await;
    let result: CommandResult = serde_json::from_str(&text).unwrap();
    let link = format!("/auth/confirm?request={id}&digest={digest}&next=%2Fapprovals");
    assert_eq!((status, result.confirm_at), (403, Some(link)));
    running.shut_down().await;
}

#[tokio::test]
async fn every_post_refuses_other_sites_and_oversized_bodies_and_no_page_can_be_framed() {
    let running = start_with_teams().await;
    let plain = "content-type: application/json\r\ncookie: session=admin\r\n";
    let oversized = json!({ "why": "x".repeat(140_000) }).to_string();
    for route in ROUTES.iter().filter(|route| route.is_post) {
        let request = format!("POST {}", path_of(route, 1));
        for more in [
            "",
            "x-picket: 1\r\norigin: http://other.example\r\n",
            "x-picket: 1\r\nsec-fetch-site: cross-site\r\n",
        ] {
            let (status, _) =
                send_request(&running, &request, &format!("{plain}{more}"), "{}").await;
            assert_eq!(status, 403, "{request} {more}");
        }
        // The server may close the connection before it has read the body.
        let mut stream = TcpStream::connect(running.address).await.unwrap();
        let (host, length) = (running.address, oversized.len());
        let text = format!(
            "{request} HTTP/1.1\r\nhost: {host}\r\ncontent-length: {length}\r\nx-picket: 1\r\n{plain}\r\n{oversized}"
        );
        _ = stream.write_all(text.as_bytes()).await;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).await.unwrap();
        assert!(line.contains(" 413 "), "{request}: {line}");
    }
    assert_eq!(running.mesh.take_sent(), []);
    for path in ["/", "/approvals", "/api/me"] {
        let (_, text) = send_request(&running, &format!("GET {path}"), "", "").await;
        assert!(
            text.contains("frame-ancestors 'none'") && text.contains("x-frame-options: DENY"),
            "{text}"
        );
    }
    let (status, text) = send_request(&running, "POST /auth/sign-in", "", "").await;
    assert!(
        status == 200 && text.ends_with("sign-in got POST"),
        "{text}"
    );
    assert!(
        text.contains("form-action 'self'") && text.contains("x-frame-options: DENY"),
        "{text}"
    );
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
    assert!(!warns(
        |config| config.sign_in = Some(std::sync::Arc::new(fake::mesh::FakeSignIn))
    ));
}
