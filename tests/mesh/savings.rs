//! Tests `picket savings` without a mesh.

use crate::run::{assert_fails, free_port, picket, run_successfully};
use std::process::Command;

#[test]
#[ignore = "needs prometheus, python"]
fn advice_from_a_real_prometheus_follows_the_formula() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/loadtest/savings_benchmark.py");
    let mut benchmark = Command::new("python3");
    benchmark.args([script, "--containers", "4", "--picket"]);
    let table = run_successfully(benchmark.arg(picket().get_program()));
    assert!(table.contains("| 4 | Picket |"), "{table}");
}

#[test]
fn errors_name_the_flag_or_the_server() {
    let closed = format!("http://127.0.0.1:{}", free_port());
    for (url, reason) in [
        (
            "prometheus:9090",
            "--prometheus: it must begin with http://",
        ),
        (closed.as_str(), "Prometheus is unavailable"),
    ] {
        assert_fails(picket().args(["savings", "--prometheus", url]), reason);
    }
}
