//! A revert of an object that several workloads use answers to the safeguards of each.

use super::kept_data::attest;
use super::revert_samples::CONFIG;
use super::*;

fn other() -> ServiceId {
    service("shop", 2)
}

fn freeze(w: &mut World) {
    let when = json!({"kind": "between", "from": 0, "until": 9_000_000});
    let freeze = json!({"workloads": ["s2"], "when": when, "why": "release"});
    w.set_policy_keys(&json!({"freezes": [freeze]}));
}

fn cap(w: &mut World, phase: &str) {
    w.set_policy_keys(&json!({"caps": [{"workloads": ["s2"], "at_most": phase}]}));
}

#[test]
fn revert_answers_to_the_safeguards_of_every_user_of_the_object() {
    type Safeguard = fn(&mut World);
    let cases: [(Safeguard, S); 8] = [
        (
            |w| w.edit_facts(&other(), |known| known.protected = true),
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
