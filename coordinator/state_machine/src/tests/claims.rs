//! A claim checks all limits again.

use super::world::*;
use crate::Reply;
use picket_core::action::Digest;
use picket_core::claim::ClaimRequest;
use picket_core::coordination::{Command, Request, Resolution};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Report;

#[test]
fn invalid_claims_do_not_consume_permit() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let good = w.claim_request(&id);
    let wrong = [
        ClaimRequest {
            digest: Digest::of(b"another act"),
            ..good.clone()
        },
        ClaimRequest {
            actuator_epoch: good.actuator_epoch - 1,
            ..good.clone()
        },
        ClaimRequest {
            audit_hash: Digest("not on record".into()),
            ..good.clone()
        },
    ];
    for claim in wrong {
        assert_eq!(w.try_claim(claim), Err(vec![L::NotAllowed]));
        assert_eq!(w.entry_state(&id), S::Permitted);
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
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.advance_ms(19_999);
    w.advance_and_post_facts();
    assert_eq!(w.entry_state(&id), S::Expired);
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::NotAllowed]));
    assert!(w.leases().is_empty());
}

#[test]
fn claim_requires_fresh_facts() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.advance_ms(10_001);
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::StaleFacts]));
    w.advance_and_post_facts();
    w.claim(&id);
}

#[test]
fn claim_rechecks_budget() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.facts
        .services
        .get_mut(&service("pay", 1))
        .unwrap()
        .disrupted_by_others = 16;
    w.advance_and_post_facts();
    assert_eq!(w.try_claim(w.claim_request(&id)), Err(vec![L::FleetBudget]));
}

#[test]
fn a_retried_claim_gets_the_first_answer() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let request = Request {
        request_id: "once".into(),
        command: Command::Claim {
            claim: w.claim_request(&id),
        },
    };
    let first = w.send_request(&actuator(), request.clone());
    assert_eq!(first.changed, [id]);
    w.advance_ms(1_000);
    let again = w.send_request(&actuator(), request);
    assert_eq!((again.answer, again.changed), (first.answer, vec![]));
}

#[test]
fn unreported_claim_is_indeterminate_and_keeps_scope_and_budget() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.claim(&id);
    w.advance_ms(30_000 + 59_999);
    assert_eq!(
        w.entry_state(&id),
        S::Claimed,
        "the entry should stay Claimed during the grace period for its report"
    );
    w.advance_ms(1);
    assert_eq!(w.entry_state(&id), S::Indeterminate);
    assert!(w.entry(&id).paging);
    assert_eq!(w.leases().len(), 1);
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).report),
        (S::Indeterminate, None),
        "a late report should not change the entry's state or be stored as its result"
    );
    assert_eq!(w.resolve(&id, Resolution::Settled), Reply::Done);
    assert_eq!(w.entry_state(&id), S::Settled);
    assert!(w.leases().is_empty());
}

#[test]
fn new_actuator_reports_claim_of_crashed_actuator() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.claim(&id);
    let deposed = w.actuator;
    w.actuator = w.register(&actuator());
    let late = Command::Report {
        entry: id.clone(),
        actuator_epoch: deposed,
        report: applied_report(),
    };
    assert_eq!(refusal_rules(w.send(&actuator(), late)), [L::NotAllowed]);
    assert_eq!(w.report(&id, applied_report()), Reply::Done);
    assert_eq!(w.entry_state(&id), S::Observing);
}

#[test]
fn ungraded_action_becomes_inconclusive() {
    let mut w = World::new();
    let id = w.propose_and_apply(restart_proposal(service("shop", 1)));
    w.advance_ms(20 * 60_000 + 9_999);
    assert_eq!(w.entry_state(&id), S::Observing);
    w.advance_ms(1);
    assert_eq!(
        (w.entry_state(&id), w.entry(&id).paging),
        (S::Inconclusive, true)
    );
}

#[test]
fn undoes_partial_write_if_reversible() {
    let landed = |w: &mut World, id| {
        w.claim(id);
        let Report::Applied { receipt } = applied_report() else {
            panic!()
        };
        w.report(
            id,
            Report::CannotTell {
                why: "half".into(),
                landed: Some(receipt),
                fenced: true,
            },
        );
    };
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    landed(&mut w, &id);
    assert_eq!(w.entry_state(&id), S::Undoing);
    let mut w = World::new();
    let id = w.expect_permitted(restart_proposal(service("shop", 1)));
    landed(&mut w, &id);
    assert_eq!(w.entry_state(&id), S::Indeterminate);
}
