//! Runs three processes and twenty writers for a minute with SIGKILL, SIGSTOP and partitions.

use std::process::Command;

/// `PICKET_CHAOS_SEED` and `PICKET_CHAOS_SECONDS` select another run.
#[test]
#[ignore = "needs root, iproute2, --thorough"]
fn guarantees_hold_for_real_processes_under_faults() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_picket-coordinator-chaos"));
    command.arg("run");
    for (option, name) in [
        ("--seed", "PICKET_CHAOS_SEED"),
        ("--seconds", "PICKET_CHAOS_SECONDS"),
    ] {
        if let Ok(value) = std::env::var(name) {
            command.args([option, &value]);
        }
    }
    let output = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        output.status.success(),
        "a guarantee was violated; set PICKET_CHAOS_SEED to repeat the same faults"
    );
}
