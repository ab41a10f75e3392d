//! Tests `picket cost` as a user types it.

use axum::extract::Request;
use axum::{Json, Router};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

const HEADER: &str = "EffectiveCost,BillingCurrency,ChargePeriodStart,ServiceName,ResourceId";

/// Returns the command, in a folder that hides the user's mesh and clusters.
fn cost(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_picket"));
    command.arg("cost").args(arguments.split(' '));
    command.current_dir(folder).env_clear().env("HOME", folder);
    command.env("KUBECONFIG", folder.join("kubeconfig"));
    command
}

fn to_json(output: Output) -> Value {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Answers as an API server with one node and one pod, and as its Prometheus.
async fn answer(request: Request) -> Json<Value> {
    let container =
        json!({"name": "app", "resources": {"requests": {"cpu": "1", "memory": "4Gi"}}});
    let items = match request.uri().path() {
        "/api/v1/nodes" => json!([{"metadata": {"name": "a"},
            "spec": {"providerID": "aws:///zone/i-1"},
            "status": {"capacity": {"cpu": "4", "memory": "16Gi"}}}]),
        "/api/v1/pods" => json!([{"metadata": {"namespace": "shop", "name": "web"},
            "spec": {"nodeName": "a", "containers": [container]}}]),
        "/api/v1/query" => {
            let labels = json!({"namespace": "shop", "pod": "web", "container": "app"});
            let result = json!([{"metric": labels, "value": [1, "2"]}]);
            return Json(json!({"status": "success", "data": {"result": result}}));
        }
        _ => json!([]),
    };
    Json(json!({"metadata": {"resourceVersion": "1"}, "items": items}))
}

#[tokio::test(flavor = "multi_thread")]
async fn allocates_a_cluster_at_default_prices_and_by_its_bill() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "lab",
        "clusters": [{"name": "lab", "cluster": {"server": server}}],
        "users": [{"name": "me", "user": {"token": "secret"}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "me"}}],
    });
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
    let bill = format!("{HEADER}\n100,EUR,2024-09-01,VM,i-1\n5,EUR,2024-09-01,Queue,q\n");
    std::fs::write(folder.path().join("bill.csv"), bill).unwrap();
    // The last demo must not take the place of the current context.
    let demo = folder.path().join(".cache/picket/demo/current");
    std::fs::create_dir_all(&demo).unwrap();
    std::fs::write(demo.join("picket.yaml"), "mesh: { nats_url: no address }").unwrap();
    let run = |arguments: &str| cost(folder.path(), arguments).output().unwrap();

    // The pod uses two cores, and requests one.
    let text = String::from_utf8(run(&format!("--prometheus {server}")).stdout).unwrap();
    assert_eq!(
        Vec::from_iter(text.split_whitespace()).join(" "),
        "NAME USD shop 40.40 (idle) 57.20 the total is 97.60 USD a month at default prices"
    );
    let report = to_json(run("--bill bill.csv --by cluster --json"));
    assert_eq!(
        (&report["currency"], &report["total"]),
        (&json!("EUR"), &json!(105.0))
    );
    assert_eq!(
        report["groups"],
        json!([{"name": "lab", "cost": 25.0}, {"name": "(idle)", "cost": 75.0},
            {"name": "(other charges)", "cost": 5.0}])
    );
}

/// Cases 50 and 51.
#[test]
fn reads_the_folders_of_providers_and_counts_each_charge_once() {
    let id = |n| format!("{n}2345678-aaaa-bbbb-cccc-123456789012");
    let (aws, azure) = ("data/BILLING_PERIOD=2026-08", "daily/20260801-20260831");
    let (first, both) = (
        "1,USD,2026-08-01,VM,i-1",
        "2,USD,2026-08-01,VM,i-1\n4,USD,2026-08-02,VM,i-1",
    );
    for (files, expected) in [
        (
            vec![
                ("july.csv".into(), "7,USD,2026-07-01,VM,"),
                (format!("{aws}/part-1.csv"), first),
            ],
            Ok(8.0),
        ),
        (
            vec![("july.csv".into(), first), ("july (1).csv".into(), first)],
            Ok(1.0),
        ),
        (
            vec![("so far.csv".into(), first), ("final.csv".into(), both)],
            Ok(6.0),
        ),
        (
            vec![("a-00001.csv".into(), first), ("a-00002.csv".into(), both)],
            Ok(7.0),
        ),
        (
            vec![
                ("a.csv".into(), first),
                ("b.csv".into(), "1,USD,2026-08-01,VM,i-2"),
            ],
            Ok(2.0),
        ),
        (
            vec![
                ("a.csv".into(), both),
                (
                    "b.csv".into(),
                    "5,USD,2026-08-02,VM,i-1\n8,USD,2026-08-03,VM,i-1",
                ),
            ],
            Ok(15.0),
        ),
        (
            vec![
                (format!("{aws}/2026-09-02T01:00:00Z-a/a.csv"), both),
                (format!("{aws}/2026-09-03T01:00:00Z-b/a.csv"), first),
            ],
            Ok(1.0),
        ),
        (
            vec![
                (
                    format!("{azure}/{}/part_0_0001.csv", id(2)),
                    "9,USD,2026-08-01,Disk,",
                ),
                (format!("{azure}/{}/part_0_0001.csv", id(1)), both),
            ],
            Ok(6.0),
        ),
        (
            vec![
                ("a.csv".into(), first),
                ("b/c.snappy.parquet".to_owned(), "PAR1"),
            ],
            Err("c.snappy.parquet: is a Parquet file"),
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        for (name, rows) in &files {
            let path = folder.path().join("exports").join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(
                path,
                if *rows == "PAR1" {
                    rows.to_string()
                } else {
                    format!("{HEADER}\n{rows}\n")
                },
            )
            .unwrap();
        }
        let output = cost(folder.path(), "--by service --json --bill exports")
            .output()
            .unwrap();
        match expected {
            Ok(total) => assert_eq!(to_json(output)["total"], total, "{files:?}"),
            Err(cause) => assert!(String::from_utf8_lossy(&output.stderr).contains(cause)),
        }
    }
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn sums_of_the_focus_sample_equal_those_of_sql() {
    let data = std::env::var("PICKET_DATA").expect("PICKET_DATA is set");
    let file = Path::new(&data).join("finops/focus_sample.csv");
    let database = rusqlite::Connection::open_in_memory().unwrap();
    database
        .execute_batch("CREATE TABLE bill (service TEXT, cost REAL)")
        .unwrap();
    let mut reader = csv::Reader::from_path(&file).unwrap();
    let header = reader.headers().unwrap().clone();
    let places = ["ServiceName", "EffectiveCost"]
        .map(|name| header.iter().position(|column| column == name).unwrap());
    for row in reader.records() {
        let row = row.unwrap();
        let cells = [&row[places[0]], &row[places[1]]];
        database
            .execute("INSERT INTO bill VALUES (?1, ?2)", cells)
            .unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    let report = to_json(
        cost(folder.path(), "--json --bill")
            .arg(&file)
            .output()
            .unwrap(),
    );
    let assert_is = |found: &Value, query: &str, parameter: &str| {
        let query = format!("SELECT 1.0 * {query} FROM bill WHERE ?1 IN ('', service)");
        let expected: f64 = database
            .query_row(&query, [parameter], |row| row.get(0))
            .unwrap();
        let difference = found.as_f64().unwrap() - expected;
        assert!(
            difference.abs() < 1e-9,
            "{query}, {parameter}: {found}, {expected}"
        );
    };
    let groups = report["groups"].as_array().unwrap();
    assert_is(&report["rows"], "count(*)", "");
    assert_is(&report["total"], "sum(cost)", "");
    assert_is(&json!(groups.len()), "count(DISTINCT service)", "");
    for group in groups {
        assert_is(&group["cost"], "sum(cost)", group["name"].as_str().unwrap());
    }
}

#[test]
#[ignore = "reads 2 GB, and measures the memory in Linux's /proc"]
fn a_bill_of_2_gb_takes_under_200_mb() {
    const ROWS: u32 = 3_000_000;
    let folder = tempfile::tempdir().unwrap();
    let mut command = cost(folder.path(), "--json --by service --bill /dev/stdin");
    let mut picket = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut bill = std::io::BufWriter::new(picket.stdin.take().unwrap());
    writeln!(bill, "{HEADER},Tags").unwrap();
    let tags = "x".repeat(680);
    for row in 0..ROWS {
        // Every row has a resource of its own.
        let (day, service) = (row % 30 + 1, row % 199);
        writeln!(
            bill,
            "0.01,USD,2024-09-{day:02}T00:00:00Z,s{service},i-{row},{tags}"
        )
        .unwrap();
    }
    bill.flush().unwrap();
    let status = std::fs::read_to_string(format!("/proc/{}/status", picket.id())).unwrap();
    drop(bill);
    assert_eq!(
        to_json(picket.wait_with_output().unwrap())["total"],
        30_000.0
    );
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap();
    let kibibytes: u64 = peak.trim_end_matches("kB").trim().parse().unwrap();
    println!("peak memory: {kibibytes} KiB");
    assert!(kibibytes * 1024 < 200_000_000);
}
