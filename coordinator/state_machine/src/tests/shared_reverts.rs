//! A revert of an object that several workloads use answers to the safeguards of each.

use super::kept_data::attest;
use super::revert_samples::CONFIG;
use super::world::*;
use picket_core::coordination::Command;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState as S;
use serde_json::{Value, from_value, json};

fn other() -> ServiceId {
    service("shop", 2)
}

fn set_policy(w: &mut World, key: &str, value: Value) {
    let mut policy = serde_json::to_value(w.state.policy()).unwrap();
    policy["version"] = json!(w.state.policy().version + 1);
    policy[key] = value;
    let policy = from_value(policy).unwrap();
    let saved = w.send(&human(), Command::SetPolicyWithSelectors { policy });
    assert_eq!(saved, crate::Reply::Done);
}

fn freeze(w: &mut World) {
    let when = json!({"kind": "between", "from": 0, "until": 9_000_000});
    let freeze = json!({"workloads": ["s2"], "when": when, "why": "release"});
    set_policy(w, "freezes", json!([freeze]));
}

fn cap(w: &mut World, phase: &str) {
    set_policy(w, "caps", json!([{"workloads": ["s2"], "at_most": phase}]));
}

#[test]
fn revert_answers_to_the_safeguards_of_every_user_of_the_object() {
    type Safeguard = fn(&mut World);
    let cases: [(Safeguard, S); 8] = [
        (
            |w| attest(w, &other(), &json!({"protected": true})),
            S::Denied,
        ),
        (freeze, S::Denied),
        (|w| cap(w, "observe"), S::Denied),
        (|w| cap(w, "assist"), S::AwaitingApproval),
        (
            |w| attest(w, &other(), &json!({"guard": "webhook"})),
            S::AwaitingApproval,
        ),
        (
            |w| drop(w.send(&human(), hold_command(other(), 600_000))),
            S::AwaitingApproval,
        ),
        (|w| drop(w.trust_reverts(false)), S::AwaitingApproval),
        (|_| (), S::Permitted),
    ];
    for (index, (safeguard, expected)) in cases.into_iter().enumerate() {
        let mut w = World::new();
        w.trust_reverts(true);
        let proposal = w.offer(service("shop", 1), CONFIG);
        let digest = proposal.action.remediation.revert().unwrap().digest();
        attest(&mut w, &other(), &json!({"shared_reverts": [digest]}));
        safeguard(&mut w);
        let (id, _) = w.propose(proposal);
        let entry = w.entry(&id);
        assert_eq!(entry.state, expected, "{index}: {:?}", entry.violations);
        let is_named = entry.violations.iter().any(|why| why.reason.contains("s2"));
        assert_eq!(is_named, expected != S::Permitted, "{index}");
    }
}
