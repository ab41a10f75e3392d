//! What the routes of the pages answer.

use crate::fake::teams::publish_team;
use crate::fake::{self, samples};
use picket_core::anomaly::Symptom;
use picket_core::coordination::Command;
use picket_core::incident_curves::{Curve, IncidentCurves};
use picket_dashboard_api::agents::Savings;
use picket_dashboard_api::findings::Security;
use picket_dashboard_api::incidents::IncidentDetail;
use picket_dashboard_api::list::Page;
use picket_dashboard_api::policy::{PolicyPage, PolicyVersion, Preview, Validation};
use picket_dashboard_api::wire::Incident;
use picket_store::RecordBatch;
use picket_test_kit::{assert_has, assert_lacks};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use tokio::io::AsyncReadExt as _;

#[tokio::test]
async fn savings_have_their_amounts_and_curves_and_follow_the_filter() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let usage = json!({"container": "app", "resource": "cpu", "request": 2.0, "start": 0, "days": [0.5, null, 0.25]});
    let progress =
        json!({"currency": "EUR", "found": 3.0, "applied": 2.0, "realised": 1.0, "usage": [usage]});
    let findings = ["shop", "treasury"].map(|team| {
        let (id, subject) = (format!("f-{team}"), format!("{team}/Deployment/web"));
        let more = json!({"check": "over-requested", "progress": progress});
        samples::finding(&id, "finops", &subject, more)
    });
    running.publish("finding.east.finops.0", &findings).await;
    let path = "/api/agents/finops/savings?namespace=shop";
    let reply = kim.wait_for(path, "f-shop").await;
    let savings: Savings = reply.json();
    let (total, curve) = (&savings.totals[0], &savings.page.items[0].curves[0]);
    assert_eq!(
        [total.found, total.applied, total.realised],
        [3.0, 2.0, 1.0]
    );
    let points = curve.points.iter().map(|point| (point.at_ms, point.value));
    assert_eq!(Vec::from_iter(points), [(0, 0.5), (2 * 86_400_000, 0.25)]);
    assert_eq!(curve.limit, Some(2.0));
    let more = json!({"check": "spare-nodes", "summary": "could go"});
    let nodes = [("f-node", "Node/a"), ("f-cluster", "Cluster/east")]
        .map(|(id, subject)| samples::finding(id, "finops", subject, more.clone()));
    running.publish("finding.east.finops.1", &nodes).await;
    let reply = kim.wait_for("/api/agents/finops/savings", "could go").await;
    let savings: Savings = reply.json();
    assert!(savings.nodes.iter().map(|entry| &entry.node).eq(["", "a"]));
    running.shut_down().await;
}

#[tokio::test]
async fn security_ranks_paths_and_counts_findings_by_namespace_and_time() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let finding = |id, team: &str, more| {
        samples::finding(id, "secops", &format!("{team}/Deployment/web"), more)
    };
    let path = |end: &str, rank: u32| json!({"severity": "high", "chain": ["internet", end], "rank": rank});
    let gone = json!({"severity": "high", "chain": ["internet", "old"], "gone_at": 1});
    let of_system = json!({"severity": "high", "is_system": true});
    let findings = [
        finding("f-lesser", "shop", path("web", 1)),
        finding("f-worst", "shop", path("api", 9)),
        finding("f-gone", "shop", gone),
        finding("f-plain", "bank", json!({})),
        finding("f-system", "kube-system", of_system),
    ];
    running.publish("finding.east.secops.0", &findings).await;
    let reply = kim.wait_for("/api/agents/secops/security", "f-worst").await;
    let found: Security = reply.json();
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
    let kim = running.visitor();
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
    running.store_curves(curves).await;
    let reply = kim.wait_for("/api/incidents/inc-1", "512Mi").await;
    let detail: IncidentDetail = reply.json();
    let points = detail.curves[0]
        .points
        .iter()
        .map(|point| (point.value, point.is_breach));
    assert_eq!(Vec::from_iter(points), [(0.05, false), (2.0, true)]);
    let change = &detail.entries[0].diff[0];
    assert_eq!(change.field, "memory limit of cart");
    assert_eq!([&change.before, &change.after], ["512Mi", "768Mi"]);
    assert_eq!(detail.graph.nodes[0].hops, Some(0));
    assert!(detail.can_judge);
    assert!(detail.graph.calls_unknown, "no graph was published");

    kim.wait_for("/api/agents/sre", "inc-1").await;
    let verdict = json!({ "request_id": "judge-001", "correct": false, "cause": "memory_leak" });
    kim.command("/api/incidents/inc-1/judge", &verdict, 200)
        .await;
    let sent = running.mesh.take_sent();
    let is_right = matches!(&sent[..], [(_, Command::Adjudicate { adjudication })]
        if adjudication.episode == "east/shop/cart|memory_leak" && !adjudication.correct);
    assert!(is_right, "{sent:?}");
    let judged = r#""correct":false,"by":"human:kim""#;
    kim.wait_for("/api/incidents/inc-1", judged).await;
    kim.wait_for("/api/agents/sre", r#""to_judge":[]"#).await;
    running.shut_down().await;
}

#[tokio::test]
async fn a_suspect_is_a_mark_with_its_difference_and_way_back() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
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
    running.publish_incident(&record).await;
    let reply = kim.wait_for("/api/incidents/inc-1", "kubectl patch").await;
    let mark = reply.json::<IncidentDetail>().marks.remove(0);
    assert!(mark.words.starts_with("helm changed ResourceQuota small"));
    let change = &mark.suspect.unwrap().diff[0];
    assert_eq!(change.field, "hard › pods");
    assert_eq!([&change.before, &change.after], ["9", "1"]);
    running.shut_down().await;
}

#[tokio::test]
async fn list_joins_the_store_and_the_bus_and_says_when_history_is_missing() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let record = |n: i64| {
        let mut record = samples::undiagnosed_incident(&format!("inc-{n}"), "cart");
        record.incident.opened_at = fake::now().plus_ms((n - 10) * 60_000);
        record
    };
    let stored: Vec<_> = (0..5).map(|n| samples::mark_resolved(record(n))).collect();
    running.store(RecordBatch::from_incidents(&stored)).await;
    running.publish_incident(&record(5)).await;
    kim.wait_for("/api/snapshot", "inc-5").await;
    let (mut ids, mut after) = (Vec::new(), Some(String::new()));
    while let Some(key) = after {
        let page: Page<Incident> = kim
            .read(&format!("/api/incidents?limit=2&after={key}"))
            .await;
        ids.extend(page.items.into_iter().map(|incident| incident.id));
        after = page.next;
    }
    assert_eq!(ids, ["inc-5", "inc-4", "inc-3", "inc-2", "inc-1", "inc-0"]);
    let old: IncidentDetail = kim.read("/api/incidents/inc-0").await;
    assert!(old.curves.is_empty(), "{old:?}");
    assert!(old.notice.starts_with("No curves"), "{old:?}");
    for bad in [
        "after=x",
        "state=new",
        "severity=9",
        "agent=No+Agent",
        "limit=many",
    ] {
        let reply = kim.get(&format!("/api/incidents?{bad}")).await;
        let is_refused = reply.status == 400 && reply.text.contains(r#""message":"#);
        assert!(is_refused, "{bad}: {reply:?}");
    }

    running.mesh.is_store_down.store(true, Ordering::SeqCst);
    let page: Page<Incident> = kim.read("/api/incidents").await;
    assert_eq!(page.items.len(), 1);
    assert_has(&page.notice, &["not running"]);
    running.shut_down().await;
}

#[tokio::test]
async fn policy_is_validated_previewed_saved_and_compared() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    publish_team(&running, 1, "shop", "cart").await;
    running.mesh.record().await;
    let page: PolicyPage = kim.read("/api/agents/sre/policy").await;
    let post = async |verb: &str, form: &Value| {
        let body = json!({ "form": form, "version": page.version, "comment": "be sure", "request_id": "policy-01" });
        let path = format!("/api/agents/sre/policy/{verb}");
        kim.post(&path, &body).await
    };
    let wrong = json!({
        "limits": { "min_confidence": 0.1 }, "rules": "\npermit(",
        "freezes": [{ "days": ["friday"], "from": "18:00", "until": "8h", "time_zone": "Mars" }],
    });
    let found: Validation = post("validate", &wrong).await.json();
    for field in ["min_confidence", "rules", "freezes"] {
        let is_found = found.problems.iter().any(|problem| problem.field == field);
        assert!(is_found, "{field}: {found:?}");
    }
    assert_eq!(post("save", &wrong).await.status, 422);

    let strict = json!({ "limits": { "min_confidence": 0.99 } });
    let preview: Preview = post("preview", &strict).await.json();
    assert_eq!(
        preview.sentence,
        "In the last 14 days this would have refused 1 action."
    );
    assert_eq!(preview.changes[0].entry, "act-1");
    assert_eq!(post("save", &strict).await.status, 200);
    let outdated = post("save", &strict).await;
    assert_eq!(outdated.status, 409);
    let versions: Vec<PolicyVersion> = kim.read("/api/agents/sre/policy/versions").await;
    let newest = &versions[0];
    assert_eq!([&newest.by, &newest.comment], ["human:kim", "be sure"]);
    assert_eq!(newest.form.limits.min_confidence, Some(0.99));
    let path = format!(
        "/api/agents/sre/policy/compare?from={}&to={}",
        page.version, newest.version
    );
    let changes: Value = kim.read(&path).await;
    assert_eq!(
        changes,
        json!([{ "field": "min confidence", "before": "not set", "after": "0.99" }])
    );
    running.shut_down().await;
}

#[tokio::test]
async fn names_with_markup_or_formulas_stay_text() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let markup = "<img src=x onerror=alert(1)>";
    publish_team(&running, 1, "shop", markup).await;
    for (n, formula) in (2..).zip(["=1+1", " @SUM(A1)", "\t-2+3", "x;=1+1"]) {
        publish_team(&running, n, "shop", formula).await;
    }
    kim.wait_for("/api/snapshot", markup).await;
    let head = kim.get("/api/incidents").await.head;
    assert_has(&head, &["content-type: application/json", "nosniff"]);
    let address = picket_dashboard_api::routes::encode(markup);
    let page = kim.get(&format!("/incidents/{address}")).await;
    page.assert(200, "<title>");
    assert_lacks(&page.text, &["onerror"]);
    let export = kim.get("/api/audit/export.csv").await;
    assert_has(&export.head, &["content-disposition: attachment"]);
    // The store has replaced the tab with a space.
    let cells = [",'=1+1,", ",' @SUM(A1),", ",' -2+3,", ",\"x;=1+1\","];
    assert_has(&export.text, &cells);
    running.shut_down().await;
}

#[tokio::test]
async fn first_load_is_under_700_kb_and_the_second_is_cached() {
    const GZIP: &str = "accept-encoding: br, gzip\r\n";
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut bytes = 0;
    let files = picket_dashboard_page::FILES.iter().map(|file| file.name);
    for name in files.chain(["api/overview"]) {
        let (request, mut answer) = (format!("GET /{name}"), Vec::new());
        let mut stream = kim.connect(&request, GZIP, "").await;
        bytes += stream.read_to_end(&mut answer).await.unwrap();
        let head = String::from_utf8_lossy(&answer[..answer.len().min(2_000)]).into_owned();
        assert!(head.contains("content-encoding: gzip"), "{name}: {head}");
        if let Some(tag) = head.lines().find_map(|line| line.strip_prefix("etag: ")) {
            let known = format!("if-none-match: {tag}\r\n");
            assert_eq!(kim.send(&request, &known, "").await.status, 304);
        } else {
            assert_eq!(name, "api/overview");
        }
    }
    assert!(bytes < 700_000, "{bytes}");
    for absent in ["/api/nothing", "/favicon.ico"] {
        assert_eq!(kim.get(absent).await.status, 404);
    }
    running.shut_down().await;
}

#[tokio::test]
async fn only_the_silent_cluster_shows_a_gap() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    running.join_west(600_000);
    let gap = "No report has arrived for 10 min";
    let clusters: Vec<Value> = kim.wait_for("/api/clusters", gap).await.json();
    for cluster in clusters {
        let has_gap = cluster["sentence"].as_str().unwrap().contains(gap);
        assert_eq!(has_gap, cluster["name"] == "west", "{cluster}");
    }
}
