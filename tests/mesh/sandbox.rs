//! Tests that sandboxes and production cannot be mixed.

use picket_test_kit::{Launcher, Run as _, free_address};

#[test]
fn observer_and_actuator_refuse_to_mix_sandbox_and_production() {
    let folder = Launcher::default();
    let init = |options: &str| folder.bare_picket(&format!("pki init {options}"));
    init("trial --sandbox --clusters sandbox").succeeds();
    init("real --clusters sandbox").succeeds();
    init("other --sandbox --clusters main").fails("must begin with");
    let unused = free_address();
    let servers = format!("nats_url: 'nats://{unused}', coordinators: {{1: '{unused}'}}");
    let assert_refused = |pki: &str, clusters: &str, reason: &str| {
        let config = format!("mesh: {{pki_dir: {pki}, {servers}, clusters: [{clusters}]}}");
        folder.write("picket.yaml", config);
        folder.picket("observer --cluster sandbox").fails(reason);
        folder.picket("actuator --cluster sandbox").fails(reason);
    };
    let sandbox = "{name: sandbox, sandbox: true}";
    assert_refused("real", sandbox, "has a production CA");
    assert_refused("trial", "{name: sandbox}", "has the demonstration CA");
    let mixed = format!("{sandbox}, {{name: main}}");
    assert_refused("trial", &mixed, "a mesh of its own");
    let simulated = "{name: sandbox, sandbox: true, simulated: true}";
    assert_refused("trial", simulated, "it is simulated");
    let misnamed = "{name: main, sandbox: true}";
    assert_refused("trial", misnamed, "must begin with `sandbox`");
}
