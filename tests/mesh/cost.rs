//! Tests `picket cost` as a user types it.

use crate::json::{items, text};
use crate::scripted::json_response;
use crate::up_run::kubeconfig;
use picket_test_kit::{Launcher, Run as _};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use wiremock::matchers::any;
use wiremock::{Mock, MockServer, Request, ResponseTemplate};

const HEADER: &str = "EffectiveCost,BillingCurrency,ChargePeriodStart,ServiceName,ResourceId";

/// Returns the command, in a folder that hides the user's mesh and clusters.
fn cost(folder: &Launcher, arguments: &str) -> Command {
    let mut command = folder.bare_picket(&format!("cost {arguments}"));
    command.env_clear().env("HOME", folder.folder());
    command.env("KUBECONFIG", "kubeconfig");
    command
}

/// Returns the most memory that a running process has had, in bytes.
pub fn peak_memory(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kibibytes = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
    Some(kibibytes.parse::<u64>().ok()? * 1024)
}

/// Answers as an API server with one node and one pod, and as its Prometheus.
fn answer(request: &Request) -> ResponseTemplate {
    let container =
        json!({"name": "app", "resources": {"requests": {"cpu": "1", "memory": "4Gi"}}});
    let items = match request.url.path() {
        "/api/v1/nodes" => json!([{"metadata": {"name": "a"},
            "spec": {"providerID": "aws:///zone/i-1"},
            "status": {"capacity": {"cpu": "4", "memory": "16Gi"}}}]),
        "/api/v1/pods" => json!([{"metadata": {"namespace": "shop", "name": "web"},
            "spec": {"nodeName": "a", "containers": [container]}}]),
        "/api/v1/query" => {
            let labels = json!({"namespace": "shop", "pod": "web", "container": "app"});
            let result = json!([{"metric": labels, "value": [1, "2"]}]);
            return json_response(&json!({"status": "success", "data": {"result": result}}));
        }
        _ => json!([]),
    };
    json_response(&json!({"metadata": {"resourceVersion": "1"}, "items": items}))
}

#[tokio::test(flavor = "multi_thread")]
async fn allocates_a_cluster_at_default_prices_and_by_its_bill() {
    let server = MockServer::start().await;
    let mock = Mock::given(any()).respond_with(answer);
    server.register(mock).await;
    let folder = Launcher::default();
    folder.write("kubeconfig", kubeconfig(&server.uri()));
    let bill = format!("{HEADER}\n100,EUR,2024-09-01,VM,i-1\n5,EUR,2024-09-01,Queue,q\n");
    folder.write("bill.csv", bill);
    // The last demo must not take the place of the current context.
    let demo = ".cache/picket/demo/current/picket.yaml";
    folder.write(demo, "mesh: { nats_url: no address }");

    // The pod uses two cores, and requests one.
    let text = cost(&folder, "--prometheus").arg(server.uri()).succeeds();
    assert_eq!(
        Vec::from_iter(text.split_whitespace()).join(" "),
        "NAME USD shop 40.40 (idle) 57.20 the total is 97.60 USD a month at default prices"
    );
    let report = cost(&folder, "--bill bill.csv --by cluster --json").json();
    assert_eq!(report["currency"], "EUR");
    assert_eq!(report["total"], 105.0);
    assert_eq!(
        report["groups"],
        json!([{"name": "lab", "cost": 25.0}, {"name": "(idle)", "cost": 75.0},
            {"name": "(other charges)", "cost": 5.0}])
    );
}

/// Returns the total of a folder with these files, each a name and its rows.
fn total_of(files: &[(&str, &str)]) -> Value {
    let folder = Launcher::default();
    for (name, rows) in files {
        folder.write(&format!("exports/{name}"), format!("{HEADER}\n{rows}\n"));
    }
    cost(&folder, "--by service --json --bill exports").json()["total"].take()
}

/// Cases 50 and 51.
#[test]
fn reads_the_folders_of_providers_and_counts_each_charge_once() {
    let first = "1,USD,2026-08-01,VM,i-1";
    let both = "2,USD,2026-08-01,VM,i-1\n4,USD,2026-08-02,VM,i-1";
    let later = "5,USD,2026-08-02,VM,i-1\n8,USD,2026-08-03,VM,i-1";
    let (july, disk) = ("7,USD,2026-07-01,VM,", "9,USD,2026-08-01,Disk,");
    let other_machine = "1,USD,2026-08-01,VM,i-2";
    let aws_part = "data/BILLING_PERIOD=2026-08/part-1.csv";
    let aws_old = "data/BILLING_PERIOD=2026-08/2026-09-02T01:00:00Z-a/a.csv";
    let aws_new = "data/BILLING_PERIOD=2026-08/2026-09-03T01:00:00Z-b/a.csv";
    let azure_old = "daily/20260801-20260831/22345678-aaaa-bbbb-cccc-123456789012/part_0_0001.csv";
    let azure_new = "daily/20260801-20260831/12345678-aaaa-bbbb-cccc-123456789012/part_0_0001.csv";
    for (files, total) in [
        ([("july.csv", july), (aws_part, first)], 8.0),
        ([("july.csv", first), ("july (1).csv", first)], 1.0),
        ([("so far.csv", first), ("final.csv", both)], 6.0),
        ([("a-00001.csv", first), ("a-00002.csv", both)], 7.0),
        ([("a.csv", first), ("b.csv", other_machine)], 2.0),
        ([("a.csv", both), ("b.csv", later)], 15.0),
        ([(aws_old, both), (aws_new, first)], 1.0),
        ([(azure_old, disk), (azure_new, both)], 6.0),
    ] {
        assert_eq!(total_of(&files), total, "{files:?}");
    }

    let folder = Launcher::default();
    folder.write("exports/a.csv", format!("{HEADER}\n{first}\n"));
    folder.write("exports/b/c.snappy.parquet", "PAR1");
    cost(&folder, "--by service --json --bill exports")
        .fails("c.snappy.parquet: is a Parquet file");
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
    let folder = Launcher::default();
    let report = cost(&folder, "--json --bill").arg(&file).json();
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
    let groups = items(&report["groups"]);
    assert_is(&report["rows"], "count(*)", "");
    assert_is(&report["total"], "sum(cost)", "");
    assert_is(&json!(groups.len()), "count(DISTINCT service)", "");
    for group in groups {
        assert_is(&group["cost"], "sum(cost)", text(&group["name"]));
    }
}

#[test]
#[ignore = "reads 2 GB, and measures the memory in Linux's /proc"]
fn a_bill_of_2_gb_takes_under_200_mb() {
    const ROWS: u32 = 3_000_000;
    let folder = Launcher::default();
    let mut command = cost(&folder, "--json --by service --bill /dev/stdin");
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
    let peak = peak_memory(picket.id()).unwrap();
    drop(bill);
    let output = picket.wait_with_output().unwrap();
    assert!(output.status.success());
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["total"], 30_000.0);
    println!("peak memory: {} KiB", peak / 1024);
    assert!(peak < 200_000_000);
}
