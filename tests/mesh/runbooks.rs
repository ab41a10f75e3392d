//! Tests `picket kb` on a running mesh.

use crate::gateways::post;
use crate::json::{items, text};
use crate::reference_run::{REFERENCE_CONFIG, ReferenceRun};
use picket_core::diagnosis::Verdict;
use picket_core::incident_record::IncidentRecord;
use picket_test_kit::{Run as _, assert_lacks, command};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::Command;
use wiremock::matchers::path;
use wiremock::{Mock, MockServer, ResponseTemplate};

fn kb_with_model(run: &ReferenceRun, line: &str) -> Command {
    run.picket(&format!("kb {line} --json"))
}

/// Returns a `picket kb` command that finds no embedding model, and so takes little time.
fn kb(run: &ReferenceRun, line: &str) -> Command {
    let mut command = kb_with_model(run, line);
    command
        .env_remove("PICKET_MODEL_DIR")
        .env("XDG_CACHE_HOME", run.path("cache"));
    command
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PICKET_DATA, nats-server, pgvector, redis, --thorough"]
async fn cites_public_runbooks_with_keyword_search() {
    cites_public_runbooks(kb).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "embedding all runbooks takes minutes"]
async fn cites_public_runbooks_with_embeddings() {
    cites_public_runbooks(kb_with_model).await;
}

async fn cites_public_runbooks(kb: fn(&ReferenceRun, &str) -> Command) {
    let data = PathBuf::from(std::env::var_os("PICKET_DATA").unwrap());
    let run = ReferenceRun::start(REFERENCE_CONFIG).await;
    let mut unpack = command("xzcat", "runbooks/documents.jsonl.xz");
    let corpus = unpack.current_dir(data).succeeds();
    for line in corpus.lines() {
        let document: Value = serde_json::from_str(line).unwrap();
        let name = text(&document["id"]).replace(':', "/");
        run.write(&format!("public/{name}.md"), text(&document["text"]));
    }
    run.start_role("agent");
    let case =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/cases/21-runbook-of-a-team");
    let summary = kb(&run, &format!("add public {case:?}")).json();
    assert_eq!(items(&summary["added"]).len(), corpus.lines().count() + 1);
    let found = kb(&run, "search 'refunds wait longer than their time limit'").json();
    let own = "Payments: work left over";
    assert_eq!(found[0]["title"], own, "{found:#}");

    let public = "AlertmanagerMembersInconsistent";
    for (alert, title) in [("UnsettledRefunds", own), (public, public)] {
        send_alert(&run, alert).await;
        let cites = |record: &IncidentRecord| {
            let mut evidence = record.diagnosis.iter().flat_map(|found| &found.evidence);
            evidence.any(|fact| fact.text.starts_with(title))
        };
        let record = run.incident("an incident cites the runbook", &cites).await;
        let verdict = record.diagnosis.unwrap().verdict;
        assert!(matches!(verdict, Verdict::Abstained { .. }));
    }
}

/// Sends an alert for a separate workload, so that it opens a new incident.
async fn send_alert(run: &ReferenceRun, name: &str) {
    let labels = json!({
        "alertname": name,
        "severity": "critical",
        "namespace": "shop",
        "deployment": name.to_lowercase(),
    });
    let alerts = json!({ "version": "4", "alerts": [{ "status": "firing", "labels": labels }] });
    let answer = post(&run.wiring, "ingest", "/alertmanager", &alerts).await;
    answer.error_for_status().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, redis, git"]
async fn manages_runbooks_from_files_urls_and_repositories() {
    let run = &ReferenceRun::start(REFERENCE_CONFIG).await;
    finds_passages_in_any_language(run);
    assert_adds_runbook_from_url(run).await;
    assert_syncs_runbooks_from_repository(run);
    run.write("twins/a.md", "One text.");
    run.write("twins/a.markdown", "Another text.");
    kb(run, "add twins").fails("both get the id twins/a");
}

fn finds_passages_in_any_language(run: &ReferenceRun) {
    let text = "# Lager\n## Rückstau\n<p>Die Warteschlange läuft über.</p>\n\
                ## Очередь\nОчередь заказов переполнена.\n\
                ## 決済\n返金の処理が遅れています。\n";
    run.write("team/alerts.md", text);
    kb(run, "add team").json();
    for (query, heading) in [
        ("Warteschlange läuft über", "Rückstau"),
        ("очередь переполнена", "Очередь"),
        ("返金の処理", "決済"),
    ] {
        let found = kb(run, &format!("search '{query}'")).json();
        assert_eq!(found[0]["heading"], heading, "{query}: {found:#}");
        assert!(!found[0].to_string().contains("<p>"));
    }
}

async fn assert_adds_runbook_from_url(run: &ReferenceRun) {
    let server = MockServer::start().await;
    let runbook = "# Queue\nCall Ann if the queue is stuck.\n";
    for (file, body, media_type) in [
        ("/ops/queue.md", runbook, "text/plain; charset=utf-8"),
        (
            "/private.md",
            "<h1>Sign in</h1>",
            "text/html; charset=utf-8",
        ),
    ] {
        let response = ResponseTemplate::new(200).set_body_raw(body, media_type);
        let mock = Mock::given(path(file)).respond_with(response);
        server.register(mock).await;
    }
    let host = server.address();
    let with_secrets = format!("add http://kim:hush@{host}/ops/queue.md?key=hush");
    let added = json!(["127.0.0.1/ops/queue"]);
    assert_eq!(kb(run, &with_secrets).json()["added"], added);
    assert_lacks(&kb(run, "ls").succeeds(), &["hush"]);
    kb(run, &format!("add http://{host}/private.md")).fails("is a web page");
    kb(run, &format!("add http://{host}/missing.md")).fails("status 404");
    kb(run, "rm 127.0.0.1/ typo").fails("no document typo");
    assert_eq!(kb(run, "rm 127.0.0.1/").json()["removed"], added);
}

fn assert_syncs_runbooks_from_repository(run: &ReferenceRun) {
    let commit_and_sync = || {
        let git = "-C ops -c user.name=Kim -c user.email=kim@example.org";
        for line in ["init", "add --all", "commit --no-gpg-sign -m runbooks"] {
            run.command("git", &format!("{git} {line}")).succeeds();
        }
        kb(run, "sync ops").json()
    };
    let advice = "If a container was OOMKilled, increase the memory limit.";
    run.write("ops/oom.md", advice);
    run.write("ops/old.md", "Call Ann.");
    std::os::unix::fs::symlink(run.path("team/alerts.md"), run.path("ops/outside.md")).unwrap();
    let first = commit_and_sync();
    assert_eq!(first["added"], json!(["ops/old", "ops/oom"]));
    assert_eq!(first["to_confirm"], json!(["ops/oom"]));
    let confirmed = &kb(run, "confirm ops/oom").json()["confirmed"];
    assert_eq!(confirmed[0]["confirmed_by"], "operator");
    std::fs::remove_file(run.path("ops/old.md")).unwrap();
    let second = commit_and_sync();
    assert_eq!(second["removed"], json!(["ops/old"]));
    assert_eq!(second["to_confirm"], json!([]));

    run.write("other/ops/oom.md", "Another team's text.");
    kb(run, "add other/ops").fails("ops/oom comes from");
    assert_eq!(kb(run, "sync ./ops/").json()["to_confirm"], json!([]));
}
