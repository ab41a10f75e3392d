//! Tests edits of the configuration after the first start.

use super::world::{World, demo_settings, human, refusal_rules};
use crate::reply::Reply;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::BlastRadius;
use picket_core::phase::Phase;
use picket_core::policy::{PhaseCap, Safeguards};

fn configure(current: &Safeguards) -> Command {
    Command::Configure {
        first: Box::new(demo_settings().safeguards()),
        current: Box::new(current.clone()),
    }
}

#[test]
fn stricter_configuration_reaches_every_safeguard() {
    let mut world = World::new();
    let mut policy = world.state.policy();
    policy.version += 1;
    let own = policy.agents.entry(AgentKind::Sre).or_default();
    own.limits.cooldown_ms = Some(600_000);
    let policy = Box::new(policy);
    assert_eq!(
        world.send(&human(), Command::SetPolicy { policy }),
        Reply::Done
    );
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
    edited.caps.push(PhaseCap {
        agent: None,
        kind: None,
        cluster: None,
        namespace: None,
        selector: Default::default(),
        at_most: Phase::Assist,
    });
    edited.accuracy_threshold = 0.99;
    edited.monitor_window_ms *= 2;
    assert!(!refusal_rules(world.send(&human(), configure(&edited))).is_empty());
    let node = Principal::Node(1);
    assert_eq!(world.send(&node, configure(&edited)), Reply::Done);
    assert_eq!(world.state.settings().safeguards(), edited);

    let original = demo_settings().safeguards();
    assert_eq!(world.send(&node, configure(&original)), Reply::Done);
    assert_eq!(world.state.settings().safeguards(), edited);
    assert_eq!(world.state.policy().version, 2);
}
