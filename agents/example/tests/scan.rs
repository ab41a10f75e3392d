//! Runs the agent's check on manifests.

use std::process::Command;

#[test]
fn finds_only_the_thin_deployment_of_tier_one() {
    let mut scan = Command::new(env!("CARGO_BIN_EXE_picket-agent-example"));
    let output = scan
        .args(["scan", "tests/workloads.yaml"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("shop/Deployment/thin"), "{output:?}");
    assert_eq!(text.matches("shop/Deployment/").count(), 1, "{text}");
}
