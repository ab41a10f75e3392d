//! Tests for actions that are allowed but not carried out.

use super::world::*;
use crate::Reply;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;

const WITHDRAWAL_REASON: &str = "the HorizontalPodAutoscaler catalog sets its replicas";

fn withdraw(w: &mut World, who: &Principal, entry: &EntryId, actuator_epoch: u64) -> Reply {
    w.send(
        who,
        Command::Withdraw {
            entry: entry.clone(),
            actuator_epoch,
            why: WITHDRAWAL_REASON.into(),
        },
    )
}

#[test]
fn actuator_withdraws_permit_with_reason() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let epoch = w.actuator;
    assert_eq!(
        refusal_rules(withdraw(&mut w, &actuator(), &id, epoch + 1)),
        [L::NotAllowed],
        "an actuator with the wrong epoch should not be able to withdraw the permit"
    );
    assert_eq!(withdraw(&mut w, &actuator(), &id, epoch), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(
        (
            entry.state,
            entry.violations[0].rule,
            entry.why_not_done().as_deref()
        ),
        (S::Cancelled, L::NotPossible, Some(WITHDRAWAL_REASON))
    );
    assert!(
        w.leases().is_empty(),
        "withdrawing the permit should release its lease"
    );
    assert!(w.try_claim(w.claim_request(&id)).is_err());
}

#[test]
fn agent_withdraws_approved_action() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let id = w.propose(memory_limit_proposal(service("shop", 1))).0;
    let (digest, stop_epoch) = (w.entry(&id).digest, w.stop_epoch());
    assert_eq!(
        refusal_rules(withdraw(&mut w, &actuator(), &id, 0)),
        [L::NotAllowed],
        "an actuator should not be able to withdraw an entry that has no permit"
    );
    w.send(
        &human(),
        Command::Approve {
            entry: id.clone(),
            digest,
            stop_epoch,
        },
    );
    assert_eq!(
        refusal_rules(withdraw(
            &mut w,
            &Principal::Agent(AgentKind::FinOps),
            &id,
            0
        )),
        [L::NotAllowed]
    );
    assert_eq!(
        withdraw(&mut w, &Principal::Agent(AgentKind::Sre), &id, 0),
        Reply::Done
    );
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).violations[0].rule),
        (S::Cancelled, L::NotNeeded)
    );
}

#[test]
fn cannot_withdraw_claimed_action() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.claim(&id);
    let epoch = w.actuator;
    assert_eq!(
        refusal_rules(withdraw(&mut w, &actuator(), &id, epoch)),
        [L::NotAllowed]
    );
    assert_eq!(
        refusal_rules(withdraw(&mut w, &Principal::Agent(AgentKind::Sre), &id, 0)),
        [L::NotAllowed]
    );
    assert_eq!(w.entry_state(&id), S::Claimed);
}

#[test]
fn withdrawn_undo_pages_immediately() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, regressed_outcome());
    let (child, epoch) = (w.entry(&id).child.unwrap(), w.actuator);
    assert_eq!(
        refusal_rules(withdraw(
            &mut w,
            &Principal::Agent(AgentKind::Sre),
            &child,
            0
        )),
        [L::NotAllowed],
        "an agent cannot withdraw an undo"
    );
    assert_eq!(withdraw(&mut w, &actuator(), &child, epoch), Reply::Done);
    assert_eq!(
        (
            w.entry_state(&child),
            w.entry_state(&id),
            w.entry(&id).paging
        ),
        (S::Cancelled, S::UndoFailed, true)
    );
}

#[test]
fn expiry_reason_names_missed_deadline() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let id = w.propose(memory_limit_proposal(service("shop", 1))).0;
    let (digest, stop_epoch) = (w.entry(&id).digest, w.stop_epoch());
    w.send(
        &human(),
        Command::Approve {
            entry: id.clone(),
            digest,
            stop_epoch,
        },
    );
    w.advance_ms(crate::APPROVAL_WAIT_MS);
    assert_eq!(
        w.entry(&id).why_not_done().as_deref(),
        Some("its agent did not confirm in time that it is still needed")
    );
    w.advance_and_post_facts();
    let other = w.propose(memory_limit_proposal(service("shop", 2))).0;
    w.advance_ms(15 * 60_000);
    assert_eq!(
        w.entry(&other).why_not_done().as_deref(),
        Some("nobody answered in time")
    );
}
