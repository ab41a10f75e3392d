//! Tests for actions that are allowed but not carried out.

use super::*;

const WITHDRAWAL_REASON: &str = "the HorizontalPodAutoscaler catalog sets its replicas";

fn withdraw(w: &mut World, who: &Principal, entry: &EntryId, actuator_epoch: u64) -> Reply {
    let withdraw = Command::Withdraw {
        entry: entry.clone(),
        actuator_epoch,
        why: WITHDRAWAL_REASON.into(),
    };
    w.send(who, withdraw)
}

#[test]
fn actuator_withdraws_permit_with_reason() {
    let (mut w, id) = World::permitted();
    let epoch = w.actuator;
    assert_eq!(
        refusal_rules(withdraw(&mut w, &actuator(), &id, epoch + 1)),
        [L::NotAllowed],
        "an actuator with the wrong epoch should not be able to withdraw the permit"
    );
    assert_eq!(withdraw(&mut w, &actuator(), &id, epoch), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!(entry.state, S::Cancelled);
    assert_eq!(entry.violations[0].rule, L::NotPossible);
    assert_eq!(entry.why_not_done().as_deref(), Some(WITHDRAWAL_REASON));
    assert!(
        w.leases().is_empty(),
        "withdrawing the permit should release its lease"
    );
    assert!(w.try_claim(w.claim_request(&id)).is_err());
}

#[test]
fn agent_withdraws_approved_action() {
    let (mut w, id) = World::awaiting_approval();
    assert_eq!(
        refusal_rules(withdraw(&mut w, &actuator(), &id, 0)),
        [L::NotAllowed],
        "an actuator should not be able to withdraw an entry that has no permit"
    );
    w.approve(&id);
    assert_refusal(withdraw(&mut w, &FINOPS, &id, 0), L::NotAllowed);
    assert_eq!(withdraw(&mut w, &SRE, &id, 0), Reply::Done);
    w.assert_state(&id, S::Cancelled);
    assert_eq!(w.entry(&id).violations[0].rule, L::NotNeeded);
}

#[test]
fn cannot_withdraw_claimed_action() {
    let (mut w, id) = World::claimed();
    let epoch = w.actuator;
    assert_refusal(withdraw(&mut w, &actuator(), &id, epoch), L::NotAllowed);
    assert_refusal(withdraw(&mut w, &SRE, &id, 0), L::NotAllowed);
    w.assert_state(&id, S::Claimed);
}

#[test]
fn withdrawn_undo_pages_immediately() {
    let (mut w, id) = World::graded(regressed_outcome());
    let (child, epoch) = (w.entry(&id).child.unwrap(), w.actuator);
    assert_eq!(
        refusal_rules(withdraw(&mut w, &SRE, &child, 0)),
        [L::NotAllowed],
        "an agent cannot withdraw an undo"
    );
    assert_eq!(withdraw(&mut w, &actuator(), &child, epoch), Reply::Done);
    w.assert_state(&child, S::Cancelled);
    w.assert_state(&id, S::UndoFailed);
    assert!(w.entry(&id).paging);
}

#[test]
fn expiry_reason_names_missed_deadline() {
    let (mut w, id) = World::awaiting_approval();
    w.approve(&id);
    w.advance_ms(crate::APPROVAL_WAIT_MS);
    assert_eq!(
        w.entry(&id).why_not_done().as_deref(),
        Some("its agent did not confirm in time that it is still needed")
    );
    w.advance_and_post_facts();
    let other = w.propose(more_memory(2)).0;
    w.advance_ms(15 * 60_000);
    assert_eq!(
        w.entry(&other).why_not_done().as_deref(),
        Some("nobody answered in time")
    );
}
