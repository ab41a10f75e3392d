//! Tests that sandboxes and production cannot be mixed.

use crate::run::{assert_fails, free_port, picket, run_successfully};

#[test]
fn observer_and_actuator_refuse_to_mix_sandbox_and_production() {
    let folder = tempfile::tempdir().unwrap();
    let command = |arguments: &str| {
        let mut command = picket();
        command.current_dir(&folder).args(arguments.split(' '));
        command
    };
    run_successfully(&mut command("pki init trial --sandbox --clusters sandbox"));
    run_successfully(&mut command("pki init real --clusters sandbox"));
    assert_fails(
        &mut command("pki init other --sandbox --clusters main"),
        "must begin with",
    );
    let unused = format!("127.0.0.1:{}", free_port());
    let servers = format!("nats_url: 'nats://{unused}', coordinators: {{1: '{unused}'}}");
    for (pki, clusters, reason) in [
        (
            "real",
            "{name: sandbox, sandbox: true}",
            "has a production CA",
        ),
        ("trial", "{name: sandbox}", "has the demonstration CA"),
        (
            "trial",
            "{name: sandbox, sandbox: true}, {name: main}",
            "a mesh of its own",
        ),
        (
            "trial",
            "{name: sandbox, sandbox: true, simulated: true}",
            "it is simulated",
        ),
        (
            "trial",
            "{name: main, sandbox: true}",
            "must begin with `sandbox`",
        ),
    ] {
        let config = format!("mesh: {{pki_dir: {pki}, {servers}, clusters: [{clusters}]}}");
        std::fs::write(folder.path().join("picket.yaml"), config).unwrap();
        for role in ["observer", "actuator"] {
            assert_fails(
                &mut command(&format!("{role} --cluster sandbox --config picket.yaml")),
                reason,
            );
        }
    }
}
