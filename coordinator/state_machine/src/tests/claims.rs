//! A claim checks all limits again.

use super::*;
use picket_core::action::Digest;
use picket_core::claim::ClaimRequest;

#[test]
fn invalid_claims_do_not_consume_permit() {
    let (mut w, id) = World::permitted();
    let good = w.claim_request(&id);
    let damages: [fn(&mut ClaimRequest); 3] = [
        |claim| claim.digest = Digest::of(b"another act"),
        |claim| claim.actuator_epoch -= 1,
        |claim| claim.audit_hash = Digest("not on record".into()),
    ];
    for damage in damages {
        let mut claim = good.clone();
        damage(&mut claim);
        assert_eq!(w.try_claim(claim), Err(vec![L::NotAllowed]));
        w.assert_state(&id, S::Permitted);
    }
    w.claim(&id);
    assert_eq!(
        w.try_claim(good),
        Err(vec![L::NotAllowed]),
        "a permit is claimed at most once (I9)"
    );
}

#[test]
fn a_permit_expires() {
    let (mut w, id) = World::permitted();
    w.wait_ms(19_999);
    w.assert_state(&id, S::Expired);
    w.expect_claim_refused(&id, &[L::NotAllowed]);
    assert!(w.leases().is_empty());
}

#[test]
fn claim_requires_fresh_facts() {
    let (mut w, id) = World::permitted();
    w.advance_ms(10_001);
    w.expect_claim_refused(&id, &[L::StaleFacts]);
    w.advance_and_post_facts();
    w.claim(&id);
}

#[test]
fn claim_rechecks_budget() {
    let (mut w, id) = World::permitted();
    w.break_pods_elsewhere(16);
    w.expect_claim_refused(&id, &[L::FleetBudget]);
}

#[test]
fn a_retried_claim_gets_the_first_answer() {
    let (mut w, id) = World::permitted();
    let claim = w.claim_request(&id);
    let request = with_id("once", Command::Claim { claim });
    let first = w.send_request(&actuator(), request.clone());
    assert_eq!(first.changed, [id]);
    w.advance_ms(1_000);
    let again = w.send_request(&actuator(), request);
    assert_eq!((again.answer, again.changed), (first.answer, vec![]));
}

#[test]
fn unreported_claim_is_indeterminate_and_keeps_scope_and_budget() {
    let (mut w, id) = World::claimed();
    w.advance_ms(30_000 + 59_999);
    assert_eq!(
        w.entry_state(&id),
        S::Claimed,
        "the entry should stay Claimed during the grace period for its report"
    );
    w.advance_ms(1);
    w.assert_state(&id, S::Indeterminate);
    assert!(w.entry(&id).paging);
    assert_eq!(w.leases().len(), 1);
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).report),
        (S::Indeterminate, None),
        "a late report should not change the entry's state or be stored as its result"
    );
    assert_eq!(w.resolve(&id, Resolution::Settled), Reply::Done);
    w.assert_state(&id, S::Settled);
    assert!(w.leases().is_empty());
}

#[test]
fn new_actuator_reports_claim_of_crashed_actuator() {
    let (mut w, id) = World::claimed();
    let deposed = w.actuator;
    w.actuator = w.register(&actuator());
    let late = Command::Report {
        entry: id.clone(),
        actuator_epoch: deposed,
        report: applied_report(),
    };
    w.expect_refused(&actuator(), late, L::NotAllowed);
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    w.assert_state(&id, S::Observing);
}

#[test]
fn ungraded_action_becomes_inconclusive() {
    let mut w = World::new();
    let id = w.propose_and_apply(restart_proposal(service("shop", 1)));
    w.advance_ms(20 * 60_000 + 9_999);
    w.assert_state(&id, S::Observing);
    w.advance_ms(1);
    w.assert_state(&id, S::Inconclusive);
    assert!(w.entry(&id).paging);
}

#[test]
fn undoes_partial_write_if_reversible() {
    for (proposal, expected) in [
        (more_memory(1), S::Undoing),
        (restart_proposal(service("shop", 1)), S::Indeterminate),
    ] {
        let mut w = World::new();
        let id = w.expect_permitted(proposal);
        w.claim(&id);
        w.report(&id, partial_write_report(true));
        w.assert_state(&id, expected);
    }
}
