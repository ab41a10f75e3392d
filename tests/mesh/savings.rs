//! Tests `picket savings` without a mesh.

use picket_test_kit::{Run as _, command, free_address, picket, program_path};

#[test]
#[ignore = "needs prometheus, python"]
fn advice_from_a_real_prometheus_follows_the_formula() {
    command(
        "python3",
        "loadtest/savings_benchmark.py --containers 4 --picket",
    )
    .arg(program_path("picket"))
    .current_dir(env!("CARGO_MANIFEST_DIR"))
    .prints("| 4 | Picket |");
}

#[test]
fn errors_name_the_flag_or_the_server() {
    let savings = |url: &str| picket(&format!("savings --prometheus {url}"));
    savings("prometheus:9090").fails("--prometheus: it must begin with http://");
    savings(&format!("http://{}", free_address())).fails("Prometheus is unavailable");
}
