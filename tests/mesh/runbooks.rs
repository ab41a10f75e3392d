//! Tests `picket kb` on a running mesh.

use crate::reference_run::ReferenceRun;
use crate::run::{assert_fails, run_successfully};
use axum::response::Html;
use axum::routing::get;
use picket_core::diagnosis::Verdict;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::Command;

/// Returns a `picket kb` command that finds no embedding model, and so takes little time.
fn kb_without_model(run: &ReferenceRun, arguments: &[&str]) -> Command {
    let mut command = run.command(&["kb"]);
    command.args(arguments).arg("--json");
    command
        .env_remove("PICKET_MODEL_DIR")
        .env("XDG_CACHE_HOME", run.path("cache"));
    command
}

fn run_kb_without_model(run: &ReferenceRun, arguments: &[&str]) -> Value {
    serde_json::from_str(&run_successfully(&mut kb_without_model(run, arguments))).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PICKET_DATA, nats-server, pgvector, redis, --thorough"]
async fn cites_public_runbooks_with_keyword_search() {
    cites_public_runbooks(run_kb_without_model).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "embedding all runbooks takes minutes"]
async fn cites_public_runbooks_with_embeddings() {
    cites_public_runbooks(|run, arguments| run.run_json_command(&[&["kb"], arguments].concat()))
        .await;
}

async fn cites_public_runbooks(kb: fn(&ReferenceRun, &[&str]) -> Value) {
    let data = PathBuf::from(std::env::var_os("PICKET_DATA").unwrap());
    let mut run = ReferenceRun::start().await;
    let corpus =
        run_successfully(Command::new("xzcat").arg(data.join("runbooks/documents.jsonl.xz")));
    for line in corpus.lines() {
        let document: Value = serde_json::from_str(line).unwrap();
        let name = document["id"].as_str().unwrap().replace(':', "/");
        run.write(
            &format!("public/{name}.md"),
            document["text"].as_str().unwrap(),
        );
    }
    run.start_role(&["agent"]);
    let case =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/cases/21-runbook-of-a-team");
    let summary = kb(&run, &["add", "public", case.to_str().unwrap()]);
    assert_eq!(
        summary["added"].as_array().unwrap().len(),
        corpus.lines().count() + 1
    );
    let found = kb(
        &run,
        &["search", "refunds wait longer than their time limit"],
    );
    assert_eq!(found[0]["title"], "Payments: work left over", "{found:#}");

    for (alert, title) in [
        ("UnsettledRefunds", "Payments: work left over"),
        (
            "AlertmanagerMembersInconsistent",
            "AlertmanagerMembersInconsistent",
        ),
    ] {
        send_alert(&run, alert).await;
        let diagnosis = run.wait_until("an incident cites the runbook", async || {
            let mut diagnoses = run
                .incidents()
                .await
                .into_iter()
                .filter_map(|one| one.diagnosis);
            diagnoses.find(|one| one.evidence.iter().any(|one| one.text.starts_with(title)))
        });
        assert!(matches!(diagnosis.await.verdict, Verdict::Abstained { .. }));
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
    let url = format!(
        "http://{}/alertmanager",
        run.wiring.config.mesh.otlp_http_listen
    );
    let client = picket_http::client().no_proxy().build().unwrap();
    let response = client
        .post(url)
        .bearer_auth("ingest")
        .json(&alerts)
        .send()
        .await
        .unwrap();
    assert!(
        response.status().is_success(),
        "{:?}",
        response.text().await
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, pgvector, redis, git"]
async fn manages_runbooks_from_files_urls_and_repositories() {
    let run = ReferenceRun::start().await;
    finds_passages_in_any_language(&run);
    assert_adds_runbook_from_url(&run).await;
    assert_syncs_runbooks_from_repository(&run);
    run.write("twins/a.md", "One text.");
    run.write("twins/a.markdown", "Another text.");
    assert_fails(
        &mut kb_without_model(&run, &["add", "twins"]),
        "both get the id twins/a",
    );
}

fn finds_passages_in_any_language(run: &ReferenceRun) {
    let text = "# Lager\n## Rückstau\n<p>Die Warteschlange läuft über.</p>\n\
                ## Очередь\nОчередь заказов переполнена.\n\
                ## 決済\n返金の処理が遅れています。\n";
    run.write("team/alerts.md", text);
    run_kb_without_model(run, &["add", "team"]);
    for (query, heading) in [
        ("Warteschlange läuft über", "Rückstau"),
        ("очередь переполнена", "Очередь"),
        ("返金の処理", "決済"),
    ] {
        let found = run_kb_without_model(run, &["search", query]);
        assert_eq!(found[0]["heading"], heading, "{query}: {found:#}");
        assert!(!found[0].to_string().contains("<p>"));
    }
}

async fn assert_adds_runbook_from_url(run: &ReferenceRun) {
    let routes = axum::Router::new()
        .route(
            "/ops/queue.md",
            get("# Queue\nCall Ann if the queue is stuck.\n"),
        )
        .route("/private.md", get(Html("<h1>Sign in</h1>")));
    let server = crate::scripted::serve(routes).await;
    let summary = run_kb_without_model(
        run,
        &[
            "add",
            &format!("http://kim:hush@{server}/ops/queue.md?key=hush"),
        ],
    );
    assert_eq!(summary["added"], json!(["127.0.0.1/ops/queue"]));
    assert!(
        !run_kb_without_model(run, &["ls"])
            .to_string()
            .contains("hush")
    );
    for (file, reason) in [
        ("private.md", "is a web page"),
        ("missing.md", "status 404"),
    ] {
        let url = format!("http://{server}/{file}");
        assert_fails(&mut kb_without_model(run, &["add", &url]), reason);
    }
    assert_fails(
        &mut kb_without_model(run, &["rm", "127.0.0.1/", "typo"]),
        "no document typo",
    );
    assert_eq!(
        run_kb_without_model(run, &["rm", "127.0.0.1/"])["removed"],
        summary["added"]
    );
}

fn assert_syncs_runbooks_from_repository(run: &ReferenceRun) {
    let commit_and_sync = || {
        for arguments in [
            "init",
            "add --all",
            "commit --no-gpg-sign --message=runbooks",
        ] {
            let author = ["-c", "user.name=Kim", "-c", "user.email=kim@example.org"];
            run_successfully(
                Command::new("git")
                    .current_dir(run.path("ops"))
                    .args(author)
                    .args(arguments.split(' ')),
            );
        }
        run_kb_without_model(run, &["sync", "ops"])
    };
    run.write(
        "ops/oom.md",
        "If a container was OOMKilled, increase the memory limit.",
    );
    run.write("ops/old.md", "Call Ann.");
    std::os::unix::fs::symlink(run.path("team/alerts.md"), run.path("ops/outside.md")).unwrap();
    let first = commit_and_sync();
    assert_eq!(first["added"], json!(["ops/old", "ops/oom"]));
    assert_eq!(first["to_confirm"], json!(["ops/oom"]));
    assert_eq!(
        run_kb_without_model(run, &["confirm", "ops/oom"])["confirmed"][0]["confirmed_by"],
        "operator"
    );
    std::fs::remove_file(run.path("ops/old.md")).unwrap();
    let second = commit_and_sync();
    assert_eq!(second["removed"], json!(["ops/old"]));
    assert_eq!(second["to_confirm"], json!([]));

    run.write("other/ops/oom.md", "Another team's text.");
    assert_fails(
        &mut kb_without_model(run, &["add", "other/ops"]),
        "ops/oom comes from",
    );
    assert_eq!(
        run_kb_without_model(run, &["sync", "./ops/"])["to_confirm"],
        json!([])
    );
}
