//! Proposals that a limit does not deny: further steps, and cheap remedies that a person decides on.

use super::workload_kinds::world_at_rule_level;
use super::world::*;
use crate::{RuleLevel, Settings};
use picket_core::action::Remediation;
use picket_core::cause::Cause;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::{LimitRule as L, LimitRules};
use picket_core::manifest::PriorityClass;
use picket_core::outcome::Outcome;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;

fn proposal(cause: Cause, remediation: Remediation) -> Proposal {
    let mut proposal = memory_limit_proposal(service("shop", 1));
    (proposal.cause, proposal.action.remediation) = (cause, remediation);
    proposal
}

fn scale(from: u32, replicas: u32) -> Proposal {
    proposal(Cause::LoadSurge, Remediation::Scale { replicas, from })
}

fn bounds(from_max: u32, max: u32) -> Proposal {
    let autoscaler = "s1".into();
    proposal(
        Cause::LoadSurge,
        Remediation::SetReplicaBounds {
            autoscaler,
            min: 4,
            max,
            from_max,
        },
    )
}

fn memory(_: u32, gibibytes: u32) -> Proposal {
    let (container, limit_bytes) = ("s1".into(), u64::from(gibibytes) << 30);
    proposal(
        Cause::MemoryLimitTooLow,
        Remediation::SetMemoryLimit {
            container,
            limit_bytes,
        },
    )
}

fn settle(w: &mut World, id: &EntryId) {
    w.grade(
        id,
        Outcome::NoEffect {
            why: "not enough".into(),
        },
    );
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
    w.register_agent(cache_manifest(
        PriorityClass::Repair,
        &[first.action.kind()],
    ));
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
        let mut w = world_at_rule_level(level);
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
    let limits = LimitRules {
        warmup_ms: 300_000,
        ..LimitRules::default()
    };
    let mut w = World::with_settings_and_phase(
        Settings {
            limits,
            ..demo_settings()
        },
        Phase::Autonomous,
    );
    let zero = w.facts.services.get_mut(&service("shop", 1)).unwrap();
    (zero.ready, zero.total, zero.desired, zero.kept_ready) = (0, 0, 0, Some(0));
    let recreated = w.facts.services.get_mut(&service("shop", 2)).unwrap();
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
        let (entry, _) = w.propose(offer(cheap));
        assert_eq!(w.entry_state(&entry), S::AwaitingApproval);
        assert!(
            w.violated_rules(&entry)
                .ends_with(&[L::Confidence, L::ColdStart, limit])
        );
        let (id, digest) = (entry.clone(), w.entry(&entry).digest);
        w.send(
            &human(),
            Command::Approve {
                entry: id.clone(),
                digest: digest.clone(),
                stop_epoch: 0,
            },
        );
        let evidence_echo = w.now;
        w.send(
            &Principal::Agent(AgentKind::Sre),
            Command::Refresh {
                entry,
                digest,
                evidence_echo,
            },
        );
        w.claim(&id);
    }
}

#[test]
fn other_remedies_still_need_confidence() {
    for costly in [memory(0, 2), scale(4, 3)] {
        assert_eq!(World::new().expect_denied(offer(costly)), [L::Confidence]);
    }
    let restart = offer(restart_proposal(service("shop", 1)));
    assert_eq!(
        world_at_rule_level(RuleLevel(5)).expect_denied(restart),
        [L::Confidence]
    );
}
