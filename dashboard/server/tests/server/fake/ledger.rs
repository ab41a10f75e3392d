//! States that the real state machine has reached, with the test world of its own crate.

#[path = "../../../../../coordinator/state_machine/src/tests/autonomy_samples.rs"]
pub mod autonomy_samples;
#[path = "../../../../../coordinator/state_machine/src/tests/world.rs"]
pub mod world;

use super::scenes::binding;
use picket_core::access::{AccessChange, Role};
use picket_core::outcome::Outcome;
use picket_core::severity::Severity;
use picket_state_machine::{
    Reply, Response, RuleLevel, Settings, State, UnsignedDecision, apply, check_invariants,
};
use world::{World, human, memory_limit_proposal, recovered_outcome, service};

/// Longer than any entry waits.
pub const EXPIRY_MS: i64 = 1_000_000;

/// The first entry's undo has expired, the third is inconclusive, and the fourth awaits approval.
pub fn for_two_people() -> World {
    let mut w = World::new();
    for (subject, role) in [("user:ana", Role::Operator), ("user:ben", Role::Admin)] {
        let binding = binding(subject, role, &[]);
        w.send(&human(), AccessChange::GrantRole { binding }.into());
    }
    // The clock will stand still at a time that a freeze from the dashboard covers.
    w.now = super::now();
    w.advance_and_post_facts();
    let repaired = w.propose_and_apply(memory_limit_proposal(service("pay", 1)));
    w.grade(&repaired, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.undo(&repaired), Reply::Done);
    w.advance_ms(EXPIRY_MS);
    w.advance_and_post_facts();
    let unclear = w.propose_and_apply(memory_limit_proposal(service("pay", 2)));
    let why = "too little telemetry".to_owned();
    w.grade(&unclear, Outcome::Inconclusive { why });
    w.advance_and_post_facts();
    let mut offer = memory_limit_proposal(service("shop", 1));
    offer.severity = Severity::Two;
    assert_eq!(w.propose(offer).1, UnsignedDecision::AwaitingApproval);
    w
}
