//! What the routes of the pages answer.

use super::*;
use picket_core::access::{Activity, Target};
use picket_core::anomaly::Symptom;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_curves::{Curve, IncidentCurves};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, Readings};
use picket_core::rules::RuleQuestion;
use picket_core::topics::{PublishedService, service_topic};
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::list::Page;
use picket_dashboard_api::policy::{PolicyPage, PolicyVersion, Preview, Validation};
use picket_dashboard_api::wire::Incident;
use picket_store::{RecordBatch, StoreRequest};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

fn body_of((status, text): (u16, String)) -> (u16, String) {
    (status, text.split_once("\r\n\r\n").unwrap().1.to_owned())
}

/// Returns the status and the body. A dashboard without sign-in ignores the user.
pub async fn get_as(running: &RunningDashboard, user: &str, path: &str) -> (u16, String) {
    let cookie = format!("cookie: session={user}\r\n");
    body_of(send_request(running, &format!("GET {path}"), &cookie, "").await)
}

pub async fn post_as(
    running: &RunningDashboard,
    user: &str,
    path: &str,
    body: &Value,
) -> (u16, String) {
    let headers = format!("{COMMAND_HEADERS}cookie: session={user}\r\n");
    body_of(
        send_request(
            running,
            &format!("POST {path}"),
            &headers,
            &body.to_string(),
        )
        .await,
    )
}

pub fn parse<T: DeserializeOwned>((status, text): (u16, String)) -> T {
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

/// Asks again after each of the server's polls, until the answer has the text.
pub async fn wait_for(running: &RunningDashboard, user: &str, path: &str, wanted: &str) -> String {
    let cookie = format!("cookie: session={user}\r\n");
    let stream = connect_and_send(running, "GET /api/live", &cookie, "").await;
    let mut polls = EventStreamReader(BufReader::new(stream));
    let search = async {
        loop {
            polls.next().await;
            let (_, text) = get_as(running, user, path).await;
            if text.contains(wanted) {
                return text;
            }
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(20), search).await;
    found.unwrap_or_else(|_| panic!("{path} never had {wanted}"))
}

pub async fn publish(running: &RunningDashboard, topic: &str, value: &impl serde::Serialize) {
    running
        .bus
        .put(topic, serde_json::to_vec(value).unwrap())
        .await
        .unwrap();
}

/// Publishes a workload with `inc-N`, `act-N` that awaits approval, `f-N` and a user's command.
pub async fn publish_team(
    running: &RunningDashboard,
    n: u32,
    namespace: &str,
    name: &str,
) -> IncidentRecord {
    let service = ServiceId::new("east", namespace, name);
    let mut record = samples::undiagnosed_incident(&format!("inc-{n}"), name);
    (record.incident.service, record.incident.services) = (service.clone(), vec![service.clone()]);
    let mut record = samples::with_diagnosis(record, &format!("{name} was killed for memory."));
    let id = format!("act-{n}");
    let mut entry =
        samples::entry_for_incident(&id, &record, EntryState::AwaitingApproval, Severity::Two);
    let phase = picket_core::phase::Phase::Assist;
    let asked =
        RuleQuestion::for_proposal(&entry.proposal, entry.severity, phase, 1, None, fake::now());
    entry.asked = Some(Box::new(asked));
    running.coordinator.put(entry);
    record.entry = Some(id.as_str().into());
    samples::publish_incident(&running.bus, &record).await;
    let workload = PublishedService {
        service: service.clone(),
        facts: Some(Default::default()),
        readings: Readings {
            container: Some(name.to_owned()),
            memory_limit_bytes: Some(f64::from(512 << 20)),
            ..Readings::default()
        },
    };
    publish(running, &service_topic(&service), &workload).await;
    let finding = json!([{
        "id": format!("f-{n}"), "agent": "secops", "check": "privileged", "controls": [],
        "subject": format!("{namespace}/Deployment/{name}"), "severity": "high",
        "summary": format!("{name} is privileged"), "cluster": "east",
        "first_seen": fake::now(), "updated_at": fake::now(),
    }]);
    publish(running, &format!("finding.east.secops.{n}"), &finding).await;
    let command = Activity {
        number: n.into(),
        at: fake::now(),
        by: "user:ana".to_owned(),
        kind: "deny".to_owned(),
        subject: id,
        target: Target::service(&service).of_agent(AgentKind::Sre),
        comment: name.to_owned(),
        result: "done".to_owned(),
    };
    running
        .store
        .write(RecordBatch::from_activity(&[command]))
        .await
        .unwrap();
    record
}

#[tokio::test]
async fn savings_have_their_amounts_and_curves_and_follow_the_filter() {
    let running = fake::start_dashboard().await;
    let usage = json!({"container": "app", "resource": "cpu", "request": 2.0, "start": 0, "days": [0.5, null, 0.25]});
    let findings = ["shop", "treasury"].map(|team| {
        json!({
            "id": format!("f-{team}"), "agent": "finops", "check": "over-requested", "controls": [],
            "subject": format!("{team}/Deployment/web"), "severity": "low", "summary": "",
            "cluster": "east", "first_seen": 0, "updated_at": 0,
            "progress": {"currency": "EUR", "found": 3.0, "applied": 2.0, "realised": 1.0, "usage": [usage]},
        })
    });
    publish(&running, "finding.east.finops.0", &findings).await;
    let path = "/api/agents/finops/savings?namespace=shop";
    let text = wait_for(&running, "", path, "f-shop").await;
    let savings: picket_dashboard_api::agents::Savings = serde_json::from_str(&text).unwrap();
    let (total, curve) = (&savings.totals[0], &savings.page.items[0].curves[0]);
    assert_eq!(
        [total.found, total.applied, total.realised],
        [3.0, 2.0, 1.0]
    );
    let points = curve.points.iter().map(|point| (point.at_ms, point.value));
    assert_eq!(Vec::from_iter(points), [(0, 0.5), (2 * 86_400_000, 0.25)]);
    assert_eq!(curve.limit, Some(2.0));
    let nodes = ["Node/a", "Cluster/east"].map(|subject| {
        json!({
            "id": format!("f-{}", subject.len()), "agent": "finops", "check": "spare-nodes", "controls": [],
            "subject": subject, "severity": "low", "summary": "could go", "cluster": "east", "first_seen": 0, "updated_at": 0,
        })
    });
    publish(&running, "finding.east.finops.1", &nodes).await;
    let text = wait_for(&running, "", "/api/agents/finops/savings", "could go").await;
    let savings: picket_dashboard_api::agents::Savings = serde_json::from_str(&text).unwrap();
    assert!(savings.nodes.iter().map(|entry| &entry.node).eq(["", "a"]));
    running.shut_down().await;
}

#[tokio::test]
async fn security_ranks_paths_and_counts_findings_by_namespace_and_time() {
    let running = fake::start_dashboard().await;
    let finding = |id: &str, team: &str, more: serde_json::Value| {
        let mut finding = json!({
            "id": id, "agent": "secops", "check": "any", "controls": [], "severity": "high",
            "subject": format!("{team}/Deployment/web"), "summary": "",
            "cluster": "east", "first_seen": 0, "updated_at": 0,
        });
        finding
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        finding
    };
    let findings = [
        finding(
            "f-lesser",
            "shop",
            json!({"chain": ["internet", "web"], "rank": 1}),
        ),
        finding(
            "f-worst",
            "shop",
            json!({"chain": ["internet", "api"], "rank": 9}),
        ),
        finding(
            "f-gone",
            "shop",
            json!({"chain": ["internet", "old"], "gone_at": 1}),
        ),
        finding("f-plain", "bank", json!({"severity": "low"})),
        finding("f-system", "kube-system", json!({"is_system": true})),
    ];
    publish(&running, "finding.east.secops.0", &findings).await;
    let text = wait_for(&running, "", "/api/agents/secops/security", "f-worst").await;
    let found: picket_dashboard_api::findings::Security = serde_json::from_str(&text).unwrap();
    let paths = found.paths.iter().map(|path| path.id.as_str());
    assert_eq!(Vec::from_iter(paths), ["f-worst", "f-lesser"]);
    let rows = found.namespaces.iter();
    let rows = rows.map(|row| (row.namespace.as_str(), row.high, row.low, row.system));
    let expected = [
        ("shop", 2, 0, 0),
        ("bank", 0, 1, 0),
        ("kube-system", 0, 0, 1),
    ];
    assert_eq!(Vec::from_iter(rows), expected);
    let last = found
        .curves
        .iter()
        .map(|curve| curve.points.last().unwrap().value);
    assert_eq!(Vec::from_iter(last), [2.0, 3.0]);
    running.shut_down().await;
}

#[tokio::test]
async fn incident_has_its_curves_and_the_exact_change_and_can_be_judged() {
    let running = fake::start_dashboard().await;
    let incident = publish_team(&running, 1, "shop", "cart").await.incident;
    let curve = Curve {
        service: incident.service.clone(),
        series: "p95 (ms)".to_owned(),
        symptom: Symptom::LatencyHigh,
        band: Some((0.0, 100.0)),
        step_ms: 5_000,
        points: vec![
            (incident.onset.plus_ms(-5_000), 50.0),
            (incident.onset, 2_000.0),
        ],
    };
    let curves = vec![IncidentCurves {
        incident: incident.id,
        opened_at: incident.opened_at,
        curves: vec![curve],
        blast_radius: vec![(incident.service, 0)],
        ..IncidentCurves::default()
    }];
    running
        .store
        .answer(&StoreRequest::PutCurves { curves })
        .await;
    let text = wait_for(&running, "", "/api/incidents/inc-1", "512Mi").await;
    let detail: IncidentDetail = serde_json::from_str(&text).unwrap();
    let points = detail.curves[0]
        .points
        .iter()
        .map(|point| (point.value, point.is_breach));
    assert_eq!(Vec::from_iter(points), [(0.05, false), (2.0, true)]);
    let change = &detail.entries[0].diff[0];
    assert_eq!(
        [&change.field, &change.before, &change.after],
        ["memory limit", "512Mi", "768Mi"]
    );
    assert_eq!(
        (detail.graph.nodes[0].hops, detail.can_judge),
        (Some(0), true)
    );
    assert!(
        detail.graph.calls_unknown,
        "without a published graph, the blast radius must be unknown"
    );

    wait_for(&running, "", "/api/agents/sre", "inc-1").await;
    let verdict = json!({ "request_id": "judge-001", "correct": false, "cause": "memory_leak" });
    let _: Value = parse(post_as(&running, "", "/api/incidents/inc-1/judge", &verdict).await);
    let sent = running.mesh.take_sent();
    let is_right = matches!(&sent[..], [(_, Command::Adjudicate { adjudication })]
        if adjudication.episode == "east/shop/cart|memory_leak" && !adjudication.correct);
    assert!(is_right, "{sent:?}");
    wait_for(
        &running,
        "",
        "/api/incidents/inc-1",
        r#""correct":false,"by":"human:kim""#,
    )
    .await;
    wait_for(&running, "", "/api/agents/sre", r#""to_judge":[]"#).await;
    running.shut_down().await;
}

#[tokio::test]
async fn a_suspect_is_a_mark_with_its_difference_and_way_back() {
    let running = fake::start_dashboard().await;
    let mut record = samples::undiagnosed_incident("inc-1", "cart");
    let path = json!([{"key": "spec"}, {"key": "hard"}, {"key": "pods"}]);
    let suspect = json!({
        "change": {
            "object": {"kind": "ResourceQuota", "namespace": "shop", "name": "small", "uid": "u"},
            "change_type": "edited", "at": record.incident.onset.plus_ms(-120_000), "manager": "helm",
            "fields": [{"path": path, "before": {"json": "9"}, "after": {"json": "1"}}],
        },
        "workload": record.incident.service, "why": "it admits the pods",
        "way_back": {"command": "kubectl patch"},
    });
    record.suspects = vec![serde_json::from_value(suspect).unwrap()];
    samples::publish_incident(&running.bus, &record).await;
    let text = wait_for(&running, "", "/api/incidents/inc-1", "kubectl patch").await;
    let mark = serde_json::from_str::<IncidentDetail>(&text)
        .unwrap()
        .marks
        .remove(0);
    assert!(mark.words.starts_with("helm changed ResourceQuota small"));
    let change = &mark.suspect.unwrap().diff[0];
    assert_eq!(
        [&change.field, &change.before, &change.after],
        ["hard › pods", "9", "1"]
    );
    running.shut_down().await;
}

#[tokio::test]
async fn list_joins_the_store_and_the_bus_and_says_when_history_is_missing() {
    let running = fake::start_dashboard().await;
    let record = |n: i64| {
        let mut record = samples::undiagnosed_incident(&format!("inc-{n}"), "cart");
        record.incident.opened_at = fake::now().plus_ms((n - 10) * 60_000);
        record
    };
    let stored: Vec<_> = (0..5).map(|n| samples::mark_resolved(record(n))).collect();
    running
        .store
        .write(RecordBatch::from_incidents(&stored))
        .await
        .unwrap();
    samples::publish_incident(&running.bus, &record(5)).await;
    wait_for(&running, "", "/api/snapshot", "inc-5").await;
    let (mut ids, mut after) = (Vec::new(), Some(String::new()));
    while let Some(key) = after {
        let page: Page<Incident> =
            parse(get_as(&running, "", &format!("/api/incidents?limit=2&after={key}")).await);
        ids.extend(page.items.into_iter().map(|incident| incident.id));
        after = page.next;
    }
    assert_eq!(ids, ["inc-5", "inc-4", "inc-3", "inc-2", "inc-1", "inc-0"]);
    let old: IncidentDetail = parse(get_as(&running, "", "/api/incidents/inc-0").await);
    assert!(
        old.curves.is_empty() && old.notice.starts_with("No curves"),
        "{old:?}"
    );
    for bad in [
        "after=x",
        "state=new",
        "severity=9",
        "agent=No+Agent",
        "limit=many",
    ] {
        let (status, text) = get_as(&running, "", &format!("/api/incidents?{bad}")).await;
        assert!(
            status == 400 && text.contains(r#""message":"#),
            "{bad}: {text}"
        );
    }

    running.mesh.is_store_down.store(true, Ordering::SeqCst);
    let page: Page<Incident> = parse(get_as(&running, "", "/api/incidents").await);
    assert!(
        page.items.len() == 1 && page.notice.contains("not running"),
        "{page:?}"
    );
    running.shut_down().await;
}

#[tokio::test]
async fn policy_is_validated_previewed_saved_and_compared() {
    let running = fake::start_dashboard().await;
    publish_team(&running, 1, "shop", "cart").await;
    running.mesh.record().await;
    let page: PolicyPage = parse(get_as(&running, "", "/api/agents/sre/policy").await);
    let post = async |verb: &str, form: &Value| {
        let body = json!({ "form": form, "version": page.version, "comment": "be sure", "request_id": "policy-01" });
        post_as(
            &running,
            "",
            &format!("/api/agents/sre/policy/{verb}"),
            &body,
        )
        .await
    };
    let wrong = json!({
        "limits": { "min_confidence": 0.1 }, "rules": "\npermit(",
        "freezes": [{ "days": ["friday"], "from": "18:00", "until": "8h", "time_zone": "Mars" }],
    });
    let found: Validation = parse(post("validate", &wrong).await);
    for field in ["min_confidence", "rules", "freezes"] {
        assert!(
            found.problems.iter().any(|one| one.field == field),
            "{field}: {found:?}"
        );
    }
    assert_eq!(post("save", &wrong).await.0, 422);

    let strict = json!({ "limits": { "min_confidence": 0.99 } });
    let preview: Preview = parse(post("preview", &strict).await);
    assert_eq!(
        preview.sentence,
        "In the last 14 days this would have refused 1 action."
    );
    assert_eq!(preview.changes[0].entry, "act-1");
    assert_eq!(post("save", &strict).await.0, 200);
    assert_eq!(
        post("save", &strict).await.0,
        409,
        "the edited version is outdated"
    );
    let versions: Vec<PolicyVersion> =
        parse(get_as(&running, "", "/api/agents/sre/policy/versions").await);
    let newest = &versions[0];
    assert_eq!([&newest.by, &newest.comment], ["human:kim", "be sure"]);
    assert_eq!(newest.form.limits.min_confidence, Some(0.99));
    let path = format!(
        "/api/agents/sre/policy/compare?from={}&to={}",
        page.version, newest.version
    );
    let changes: Value = parse(get_as(&running, "", &path).await);
    assert_eq!(
        changes,
        json!([{ "field": "min confidence", "before": "not set", "after": "0.99" }])
    );
    running.shut_down().await;
}

#[tokio::test]
async fn names_with_markup_or_formulas_stay_text() {
    let running = fake::start_dashboard().await;
    let markup = "<img src=x onerror=alert(1)>";
    publish_team(&running, 1, "shop", markup).await;
    for (n, formula) in (2..).zip(["=1+1", " @SUM(A1)", "\t-2+3", "x;=1+1"]) {
        publish_team(&running, n, "shop", formula).await;
    }
    wait_for(&running, "", "/api/snapshot", markup).await;
    let (_, text) = send_request(&running, "GET /api/incidents", "", "").await;
    assert!(
        text.contains("content-type: application/json") && text.contains("nosniff"),
        "{text}"
    );
    let address = picket_dashboard_api::routes::encode(markup);
    let (status, text) = get_as(&running, "", &format!("/incidents/{address}")).await;
    assert!(
        status == 200 && text.contains("<title>") && !text.contains("onerror"),
        "{text}"
    );
    let (_, text) = send_request(&running, "GET /api/audit/export.csv", "", "").await;
    assert!(text.contains("content-disposition: attachment"), "{text}");
    // The store has replaced the tab with a space.
    for cell in [",'=1+1,", ",' @SUM(A1),", ",' -2+3,", ",\"x;=1+1\","] {
        assert!(text.contains(cell), "{cell}: {text}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn first_load_is_under_700_kb_and_the_second_is_cached() {
    let running = fake::start_dashboard().await;
    let mut bytes = 0;
    let files = picket_dashboard_page::FILES.iter().map(|file| file.name);
    for name in files.chain(["api/overview"]) {
        let (request, mut answer) = (format!("GET /{name}"), Vec::new());
        let mut stream =
            connect_and_send(&running, &request, "accept-encoding: br, gzip\r\n", "").await;
        bytes += stream.read_to_end(&mut answer).await.unwrap();
        let head = String::from_utf8_lossy(&answer[..answer.len().min(2_000)]).into_owned();
        assert!(head.contains("content-encoding: gzip"), "{name}: {head}");
        if let Some(tag) = head.lines().find_map(|line| line.strip_prefix("etag: ")) {
            let known = format!("if-none-match: {tag}\r\n");
            assert_eq!(send_request(&running, &request, &known, "").await.0, 304);
        } else {
            assert_eq!(name, "api/overview");
        }
    }
    assert!(bytes < 700_000, "{bytes}");
    for absent in ["/api/nothing", "/favicon.ico"] {
        assert_eq!(get_as(&running, "", absent).await.0, 404);
    }
    running.shut_down().await;
}

#[tokio::test]
async fn only_the_silent_cluster_shows_a_gap() {
    let running = fake::start_dashboard().await;
    running.join_west(600_000);
    let gap = "No report has arrived for 10 min";
    let clusters = wait_for(&running, "", "/api/clusters", gap).await;
    let clusters: Vec<Value> = serde_json::from_str(&clusters).unwrap();
    for cluster in clusters {
        let has_gap = cluster["sentence"].as_str().unwrap().contains(gap);
        assert_eq!(has_gap, cluster["name"] == "west", "{cluster}");
    }
}
