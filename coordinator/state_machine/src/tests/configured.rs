//! Tests edits of the configuration after the first start.

use super::*;
use picket_core::limits::BlastRadius;
use picket_core::policy::Safeguards;

fn configure(current: &Safeguards) -> Command {
    Command::Configure {
        first: Box::new(demo_settings().safeguards()),
        current: Box::new(current.clone()),
    }
}

#[test]
fn stricter_configuration_reaches_every_safeguard() {
    let mut world = World::new();
    world.edit_policy(|policy| {
        let own = policy.agents.entry(AgentKind::Sre).or_default();
        own.limits.cooldown_ms = Some(600_000);
    });
    let mut edited = demo_settings().safeguards();
    let limits = &mut edited.limits;
    limits.max_fleet_restart_ratio = 0.01;
    limits.cooldown_ms = 3_600_000;
    limits.blast_radius = BlastRadius::Service;
    limits.min_confidence = 0.95;
    limits.min_confidence_irreversible = 1.0;
    limits.evidence_ttl_ms = 60_000;
    limits.facts_ttl_ms = 5_000;
    limits.warmup_ms = 600_000;
    edited.approval_severities.push(3);
    edited.two_person_severities.push(1);
    edited.caps.push(cap_everywhere(Phase::Assist));
    edited.accuracy_threshold = 0.99;
    edited.monitor_window_ms *= 2;
    assert!(!refusal_rules(world.send(&human(), configure(&edited))).is_empty());
    let node = Principal::Node(1);
    world.expect_done(&node, configure(&edited));
    assert_eq!(world.state.settings().safeguards(), edited);

    let original = demo_settings().safeguards();
    world.expect_done(&node, configure(&original));
    assert_eq!(world.state.settings().safeguards(), edited);
    assert_eq!(world.state.policy().version, 2);
}
