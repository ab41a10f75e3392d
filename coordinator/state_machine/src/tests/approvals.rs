//! Approvals and denials by operators.

use super::world::*;
use crate::{Reply, UnsignedDecision};
use picket_core::action::Digest;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::proposal::Proposal;

fn world_awaiting_approval() -> (World, EntryId) {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let (id, ruling) = w.propose(memory_limit_proposal(service("shop", 1)));
    assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
    (w, id)
}

fn approve(w: &mut World, id: &EntryId) -> Reply {
    let (digest, stop_epoch) = (w.entry(id).digest, w.state.status().stop.epoch);
    w.send(
        &human(),
        Command::Approve {
            entry: id.clone(),
            digest,
            stop_epoch,
        },
    )
}

fn refresh_evidence(w: &mut World, id: &EntryId) -> Reply {
    let (digest, evidence_echo) = (w.entry(id).digest, w.now);
    w.send(
        &Principal::Agent(AgentKind::Sre),
        Command::Refresh {
            entry: id.clone(),
            digest,
            evidence_echo,
        },
    )
}

#[test]
fn approval_in_assist_leads_to_claim() {
    let (mut w, id) = world_awaiting_approval();
    w.advance_ms(200_000);
    assert_eq!(approve(&mut w, &id), Reply::Done);
    assert_eq!(w.entry(&id).approved_by, Some("human:kim".to_owned()));
    w.advance_and_post_facts();
    assert_eq!(
        refresh_evidence(&mut w, &id),
        Reply::Decided {
            entry: id.clone(),
            ruling: UnsignedDecision::Permitted
        }
    );
    w.claim(&id);
}

#[test]
fn denial_or_timeout_ends_entry() {
    let (mut w, id) = world_awaiting_approval();
    w.send(
        &human(),
        Command::Deny {
            entry: id.clone(),
            why: "not today".into(),
        },
    );
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).violations[0].rule),
        (S::Denied, L::DeniedByHuman)
    );
    let (mut w, id) = world_awaiting_approval();
    w.advance_ms(15 * 60_000);
    assert_eq!(w.entry_state(&id), S::Expired);
}

#[test]
fn approval_is_bound_to_digest_and_stop_epoch() {
    let (mut w, id) = world_awaiting_approval();
    let other = Command::Approve {
        entry: id.clone(),
        digest: Digest::of(b"another"),
        stop_epoch: 0,
    };
    assert_eq!(refusal_rules(w.send(&human(), other)), [L::NotAllowed]);
    let digest = w.entry(&id).digest;
    let stale = Command::Approve {
        entry: id.clone(),
        digest,
        stop_epoch: 7,
    };
    assert_eq!(refusal_rules(w.send(&human(), stale)), [L::Stopped]);
    assert_eq!(w.entry_state(&id), S::AwaitingApproval);
}

#[test]
fn rechecks_limits_after_approval() {
    let (mut w, id) = world_awaiting_approval();
    approve(&mut w, &id);
    w.facts
        .services
        .get_mut(&service("shop", 1))
        .unwrap()
        .protected = true;
    w.advance_and_post_facts();
    refresh_evidence(&mut w, &id);
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).violations[0].rule),
        (S::Denied, L::Protected)
    );
}

#[test]
fn severities_one_and_two_always_need_approval() {
    let mut w = World::with_settings_and_phase(
        crate::Settings {
            approval_severities: vec![],
            ..demo_settings()
        },
        Phase::Autonomous,
    );
    for (tier, ready) in [(1, 0), (1, 4)] {
        let facts = w.facts.services.get_mut(&service("shop", 1)).unwrap();
        (facts.tier, facts.ready) = (tier, ready);
        w.advance_and_post_facts();
        // Each proposal has its own incident, because a denial is final for its incident.
        let (id, ruling) = w.propose(Proposal {
            incident: format!("inc-{ready}").into(),
            ..memory_limit_proposal(service("shop", 1))
        });
        assert_eq!(ruling, UnsignedDecision::AwaitingApproval);
        w.send(
            &human(),
            Command::Deny {
                entry: id,
                why: "next".into(),
            },
        );
    }
}

#[test]
fn two_person_rule_needs_two_approvers() {
    // `memory_limit_proposal` proposes an action of severity 3.
    let mut w = World::with_settings_and_phase(
        crate::Settings {
            two_person_severities: vec![3],
            ..demo_settings()
        },
        Phase::Assist,
    );
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 1)));
    assert_eq!(w.entry(&id).severity.number(), 3);
    let deadline = w.entry(&id).deadline;
    assert_eq!(
        approve(&mut w, &id),
        Reply::Decided {
            entry: id.clone(),
            ruling: UnsignedDecision::AwaitingApproval
        }
    );
    let entry = w.entry(&id);
    assert_eq!(
        (
            entry.first_approved_by.as_deref(),
            entry.approved_by.as_deref()
        ),
        (Some("human:kim"), None)
    );
    assert_eq!(
        (w.entry_state(&id), entry.deadline),
        (S::AwaitingApproval, deadline),
        "the first approval does not extend the deadline"
    );
    assert_eq!(
        refusal_rules(approve(&mut w, &id)),
        [L::NotAllowed],
        "the same operator should not be able to approve twice"
    );
    assert_eq!(
        refusal_rules(refresh_evidence(&mut w, &id)),
        [L::NotAllowed],
        "one of two approvals is not enough"
    );
    let (digest, stop_epoch) = (w.entry(&id).digest, w.state.status().stop.epoch);
    let second = Principal::Human("lee".into());
    let other = Command::Approve {
        entry: id.clone(),
        digest: Digest::of(b"another"),
        stop_epoch,
    };
    assert_eq!(
        refusal_rules(w.send(&second, other)),
        [L::NotAllowed],
        "both approvals must name the same digest"
    );
    assert_eq!(
        w.send(
            &second,
            Command::Approve {
                entry: id.clone(),
                digest,
                stop_epoch
            }
        ),
        Reply::Done
    );
    w.advance_and_post_facts();
    assert_eq!(
        refresh_evidence(&mut w, &id),
        Reply::Decided {
            entry: id.clone(),
            ruling: UnsignedDecision::Permitted
        }
    );
    w.claim(&id);
    let entry = w.entry(&id);
    assert_eq!(
        (
            entry.first_approved_by.as_deref(),
            entry.approved_by.as_deref()
        ),
        (Some("human:kim"), Some("human:lee"))
    );
}

#[test]
fn rising_severity_requires_second_approval() {
    let mut w = World::with_settings_and_phase(
        crate::Settings {
            two_person_severities: vec![1, 2],
            ..demo_settings()
        },
        Phase::Assist,
    );
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 1)));
    approve(&mut w, &id);
    assert_eq!(
        w.entry_state(&id),
        S::Approved,
        "one approval should be enough at severity 3"
    );
    let facts = w.facts.services.get_mut(&service("shop", 1)).unwrap();
    (facts.tier, facts.ready) = (1, 0);
    w.advance_and_post_facts();
    refresh_evidence(&mut w, &id);
    assert_eq!(w.entry_state(&id), S::Denied);
}

#[test]
fn approved_action_may_queue() {
    let (mut w, first) = world_awaiting_approval();
    let (second, _) = w.propose(resize_proposal(service("shop", 2)));
    approve(&mut w, &first);
    approve(&mut w, &second);
    w.advance_and_post_facts();
    refresh_evidence(&mut w, &first);
    let (digest, evidence_echo) = (w.entry(&second).digest, w.now);
    let reply = w.send(
        &Principal::Agent(AgentKind::FinOps),
        Command::Refresh {
            entry: second.clone(),
            digest,
            evidence_echo,
        },
    );
    assert_eq!(
        reply,
        Reply::Decided {
            entry: second.clone(),
            ruling: UnsignedDecision::Queued { position: 0 }
        }
    );
    w.claim(&first);
    w.report(&first, applied_report());
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(
        w.entry_state(&second),
        S::Permitted,
        "the approval should stay valid while the entry is queued"
    );
}
