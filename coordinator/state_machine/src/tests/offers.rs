//! Proposals that a limit does not deny: further steps, and cheap remedies that a person decides on.

use super::*;
use picket_core::cause::Cause;
use picket_core::manifest::PriorityClass;
use picket_core::severity::Severity;

fn scale(from: u32, replicas: u32) -> Proposal {
    remedy(Cause::LoadSurge, Remediation::Scale { replicas, from })
}

fn bounds(from_max: u32, max: u32) -> Proposal {
    remedy(Cause::LoadSurge, replica_bounds(4, max, from_max))
}

fn memory(_: u32, gibibytes: u32) -> Proposal {
    let (container, limit_bytes) = ("s1".into(), u64::from(gibibytes) << 30);
    let raise = Remediation::SetMemoryLimit {
        container,
        limit_bytes,
    };
    remedy(Cause::MemoryLimitTooLow, raise)
}

fn settle(w: &mut World, id: &EntryId) {
    w.grade(id, no_effect_outcome());
    w.advance_and_post_facts();
}

#[test]
fn three_growing_steps_for_one_incident_pass_the_cooldown() {
    for step in [scale, bounds, memory] {
        let mut w = World::new();
        for size in 5..8 {
            let id = w.propose_and_apply(step(size - 1, size));
            assert!(w.expect_denied(step(size, size + 1)).contains(&L::Cooldown));
            settle(&mut w, &id);
            let other_incident = Proposal {
                incident: "other".into(),
                ..step(size, size + 1)
            };
            for denied in [step(size - 1, size), step(size, size - 1), other_incident] {
                assert_eq!(w.expect_denied(denied), [L::Cooldown]);
            }
        }
        assert_eq!(w.expect_denied(step(7, 8)), [L::Cooldown]);
    }
}

#[test]
fn another_agent_takes_no_further_step() {
    let mut w = World::new();
    let first = scale(4, 5);
    let manifest = cache_manifest(PriorityClass::Repair, &[first.action.kind()]);
    w.register_agent(manifest);
    w.set_phase(CACHE_AGENT, Phase::Autonomous);
    let id = w.propose_and_apply(first);
    settle(&mut w, &id);
    let second = Proposal {
        agent: CACHE_AGENT,
        cause: STALE_CACHE,
        ..scale(5, 6)
    };
    assert_eq!(w.expect_denied(second), [L::Cooldown]);
}

#[test]
fn no_step_passes_after_an_undo_or_below_level_six() {
    for level in [RuleLevel(5), RuleLevel(6)] {
        let mut w = World::at_level(level);
        let id = w.propose_and_apply(scale(4, 5));
        settle(&mut w, &id);
        if level == RuleLevel(6) {
            w.undo(&id);
        }
        assert!(w.expect_denied(scale(5, 6)).contains(&L::Cooldown));
    }
}

/// Returns a cluster in its warm-up, in which `shop/s1` is at zero and a restart of `shop/s2`
/// stops all of its pods, which another namespace notices.
fn world_for_offers() -> World {
    let mut w = World::with(|settings| settings.limits.warmup_ms = 300_000);
    let zero = w.facts_of(&service("shop", 1));
    (zero.ready, zero.total, zero.desired, zero.kept_ready) = (0, 0, 0, Some(0));
    let recreated = w.facts_of(&service("shop", 2));
    recreated.kept_ready = Some(0);
    recreated.namespaces_touched.push("pay".into());
    w.advance_and_post_facts();
    w
}

fn offer(proposal: Proposal) -> Proposal {
    Proposal {
        severity: Severity::Two,
        confidence: 0.61,
        ..proposal
    }
}

#[test]
fn cheap_remedy_is_left_to_its_approver() {
    let restore = Proposal {
        cause: Cause::ScaledToZero,
        ..scale(0, 10)
    };
    for (cheap, limit) in [
        (restart_proposal(service("shop", 2)), L::BlastRadius),
        (restore, L::ReplicaCeiling),
    ] {
        let mut w = world_for_offers();
        let unattended = Proposal {
            severity: Severity::Three,
            ..offer(cheap.clone())
        };
        assert_eq!(
            w.expect_denied(unattended),
            [L::Confidence, L::ColdStart, limit]
        );
        let entry = w.expect_asked(offer(cheap));
        let rules = w.violated_rules(&entry);
        assert!(rules.ends_with(&[L::Confidence, L::ColdStart, limit]));
        w.approve(&entry);
        w.refresh(&entry);
        w.claim(&entry);
    }
}

#[test]
fn other_remedies_still_need_confidence() {
    for costly in [memory(0, 2), scale(4, 3)] {
        assert_eq!(World::new().expect_denied(offer(costly)), [L::Confidence]);
    }
    let restart = offer(restart_proposal(service("shop", 1)));
    assert_eq!(
        World::at_level(RuleLevel(5)).expect_denied(restart),
        [L::Confidence]
    );
}
