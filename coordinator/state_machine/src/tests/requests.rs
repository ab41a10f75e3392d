//! The remedy `set_requests`.

use super::*;
use picket_core::action::RemediationKind;
use picket_core::requests::REQUESTS_TOO_LOW;

fn set_requests(amounts: &[(u64, u64)]) -> Proposal {
    requests_proposal(service("shop", 1), amounts)
}

fn cap(w: &World, kind: RemediationKind) -> Command {
    let mut cap = cap_everywhere(Phase::Assist);
    cap.kind = Some(kind);
    w.policy_change(|policy| policy.caps = vec![cap])
}

#[test]
fn is_refused_below_level_ten() {
    let mut w = World::at_level(RuleLevel(9));
    for (who, command) in [
        (FINOPS, propose_command(set_requests(&[(800, 400)]))),
        (human(), cap(&w, RemediationKind::SetRequests)),
    ] {
        w.expect_refused(&who, command, L::NotAllowed);
    }
}

#[test]
fn refuses_empty_and_repeated_changes() {
    let mut w = World::new();
    for amounts in [vec![], vec![(800, 800)], vec![(800, 400), (800, 200)]] {
        w.expect_refused(
            &FINOPS,
            propose_command(set_requests(&amounts)),
            L::Malformed,
        );
    }
}

#[test]
fn a_cap_on_set_resources_holds_it_too() {
    let mut w = World::new();
    let command = cap(&w, RemediationKind::SetResources);
    w.expect_done(&human(), command);
    w.expect_asked(set_requests(&[(800, 400)]));
}

#[test]
fn a_return_needs_no_approval_but_lowering_again_does() {
    let mut w = World::new();
    let back = Proposal {
        cause: REQUESTS_TOO_LOW,
        ..set_requests(&[(400, 800)])
    };
    for proposal in [set_requests(&[(800, 400)]), back] {
        let id = w.propose_and_apply(proposal);
        w.grade(&id, recovered_outcome());
        w.wait_ms(400_000);
    }
    let id = w.expect_asked(set_requests(&[(800, 400)]));
    assert_eq!(w.violated_rules(&id), [L::Oscillation]);
}
