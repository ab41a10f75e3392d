//! Approvals and denials by operators.

use super::*;
use picket_core::action::Digest;

#[track_caller]
fn assert_decided(reply: Reply, id: &EntryId, ruling: UnsignedDecision) {
    let entry = id.clone();
    assert_eq!(reply, Reply::Decided { entry, ruling });
}

/// Returns an approval of another action than the entry's.
fn approval_of_another(id: &EntryId) -> Command {
    Command::Approve {
        entry: id.clone(),
        digest: Digest::of(b"another"),
        stop_epoch: 0,
    }
}

#[test]
fn approval_in_assist_leads_to_claim() {
    let (mut w, id) = World::awaiting_approval();
    w.advance_ms(200_000);
    assert_eq!(w.approve(&id), Reply::Done);
    assert_eq!(w.entry(&id).approved_by, Some("human:kim".to_owned()));
    w.advance_and_post_facts();
    assert_decided(w.refresh(&id), &id, UnsignedDecision::Permitted);
    w.claim(&id);
}

#[test]
fn denial_or_timeout_ends_entry() {
    let (mut w, id) = World::awaiting_approval();
    w.deny(&id);
    w.assert_state(&id, S::Denied);
    assert_eq!(w.entry(&id).violations[0].rule, L::DeniedByHuman);
    let (mut w, id) = World::awaiting_approval();
    w.advance_ms(15 * 60_000);
    w.assert_state(&id, S::Expired);
}

#[test]
fn approval_is_bound_to_digest_and_stop_epoch() {
    let (mut w, id) = World::awaiting_approval();
    w.expect_refused(&human(), approval_of_another(&id), L::NotAllowed);
    let digest = w.entry(&id).digest;
    let stale = Command::Approve {
        entry: id.clone(),
        digest,
        stop_epoch: 7,
    };
    w.expect_refused(&human(), stale, L::Stopped);
    w.assert_state(&id, S::AwaitingApproval);
}

#[test]
fn rechecks_limits_after_approval() {
    let (mut w, id) = World::awaiting_approval();
    w.approve(&id);
    w.facts_of(&service("shop", 1)).protected = true;
    w.advance_and_post_facts();
    w.refresh(&id);
    w.assert_state(&id, S::Denied);
    assert_eq!(w.entry(&id).violations[0].rule, L::Protected);
}

#[test]
fn severities_one_and_two_always_need_approval() {
    let mut w = World::with(|settings| settings.approval_severities = vec![]);
    for (tier, ready) in [(1, 0), (1, 4)] {
        let facts = w.facts_of(&service("shop", 1));
        (facts.tier, facts.ready) = (tier, ready);
        w.advance_and_post_facts();
        // Each proposal has its own incident, because a denial is final for its incident.
        let id = w.expect_asked(Proposal {
            incident: format!("inc-{ready}").into(),
            ..more_memory(1)
        });
        w.deny(&id);
    }
}

#[test]
fn two_person_rule_needs_two_approvers() {
    // `more_memory` proposes an action of severity 3.
    let mut w = World::in_phase_with(Phase::Assist, |settings| {
        settings.two_person_severities = vec![3]
    });
    let (id, _) = w.propose(more_memory(1));
    assert_eq!(w.entry(&id).severity.number(), 3);
    let deadline = w.entry(&id).deadline;
    assert_decided(w.approve(&id), &id, UnsignedDecision::AwaitingApproval);
    let entry = w.entry(&id);
    assert_eq!(entry.first_approved_by.as_deref(), Some("human:kim"));
    assert_eq!(entry.approved_by.as_deref(), None);
    assert_eq!(
        (w.entry_state(&id), entry.deadline),
        (S::AwaitingApproval, deadline),
        "the first approval does not extend the deadline"
    );
    assert_eq!(
        refusal_rules(w.approve(&id)),
        [L::NotAllowed],
        "the same operator should not be able to approve twice"
    );
    assert_eq!(
        refusal_rules(w.refresh(&id)),
        [L::NotAllowed],
        "one of two approvals is not enough"
    );
    let second = person("lee");
    // Both approvals must name the same digest.
    w.expect_refused(&second, approval_of_another(&id), L::NotAllowed);
    w.expect_done(&second, w.approval(&id));
    w.advance_and_post_facts();
    assert_decided(w.refresh(&id), &id, UnsignedDecision::Permitted);
    w.claim(&id);
    let entry = w.entry(&id);
    assert_eq!(entry.first_approved_by.as_deref(), Some("human:kim"));
    assert_eq!(entry.approved_by.as_deref(), Some("human:lee"));
}

#[test]
fn rising_severity_requires_second_approval() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| {
        settings.two_person_severities = vec![1, 2]
    });
    let (id, _) = w.propose(more_memory(1));
    w.approve(&id);
    assert_eq!(
        w.entry_state(&id),
        S::Approved,
        "one approval should be enough at severity 3"
    );
    let facts = w.facts_of(&service("shop", 1));
    (facts.tier, facts.ready) = (1, 0);
    w.advance_and_post_facts();
    w.refresh(&id);
    w.assert_state(&id, S::Denied);
}

#[test]
fn approved_action_may_queue() {
    let (mut w, first) = World::awaiting_approval();
    let (second, _) = w.propose(resize_proposal(service("shop", 2)));
    w.approve(&first);
    w.approve(&second);
    w.advance_and_post_facts();
    w.refresh(&first);
    let reply = w.refresh(&second);
    assert_decided(reply, &second, UnsignedDecision::Queued { position: 0 });
    w.carry_out(&first);
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(
        w.entry_state(&second),
        S::Permitted,
        "the approval should stay valid while the entry is queued"
    );
}
