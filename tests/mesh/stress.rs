//! Runs the checks in `tests/stress`: a page gets through storms and failures of Picket's own parts.

use picket_test_kit::program_path;
use std::process::Command;

fn check(name: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stress/checks.py");
    let mut python = Command::new("python3");
    python.arg(script).arg(program_path("picket")).arg(name);
    let status = python.env("PYTHONDONTWRITEBYTECODE", "1").status().unwrap();
    assert!(status.success(), "{python:?} ended with {status}");
}

macro_rules! checks {
    ($($name:ident),+) => {$(
        #[test]
        #[ignore = "needs root, python, iproute2, nats-server, --thorough"]
        fn $name() {
            check(stringify!($name));
        }
    )+};
}

checks!(
    many_incidents,
    no_coordinator,
    slow_pager,
    tiny_records,
    full_disk,
    lost_bus,
    sev1_in_storm,
    hung_coordinator
);
