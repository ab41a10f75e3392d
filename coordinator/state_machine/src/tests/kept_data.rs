//! I13: no action erases or endangers a workload's data without a person's approval.

use super::guards::scale_to_zero_proposal;
use super::playbook_samples::worker;
use super::revert_samples::{CONFIG, FEWER_REPLICAS, SELECTOR};
use super::*;
use picket_core::cause::Cause;
use picket_core::facts::SCALE_TO_ZERO_LABEL;
use serde_json::Value;
use std::collections::BTreeSet;

/// Posts the facts with `fields` in the place of the service's own.
pub(super) fn attest(w: &mut World, service: &ServiceId, fields: &Value) {
    let known = w.facts_of(service);
    let mut all = serde_json::to_value(&*known).unwrap();
    for (key, value) in fields.as_object().unwrap() {
        all[key] = value.clone();
    }
    *known = serde_json::from_value(all).unwrap();
    w.advance_and_post_facts();
}

fn store() -> Value {
    json!({"data": {"is_volatile_store": true}})
}

fn rollback(to_revision: i64) -> Proposal {
    remedy(Cause::BadDeployment, Remediation::Rollback { to_revision })
}

fn scale(replicas: u32) -> Proposal {
    // What the agent says about the present size counts for nothing.
    remedy(Cause::LoadSurge, Remediation::Scale { replicas, from: 1 })
}

fn bounds(min: u32, max: u32) -> Proposal {
    remedy(Cause::LoadSurge, replica_bounds(min, max, 4))
}

/// Returns what the approver is told, or `None` if the action runs unattended.
fn reasons(w: &mut World, proposal: Proposal) -> Option<String> {
    let (id, _) = w.propose(proposal);
    let entry = w.entry(&id);
    if entry.state == S::Permitted {
        return None;
    }
    assert_eq!(entry.state, S::AwaitingApproval, "{:?}", entry.violations);
    w.expect_claim_refused(&id, &[L::NotAllowed]);
    w.approve_and_refresh(&id);
    w.claim(&id);
    Some(entry.safeguard().unwrap().reason.clone())
}

#[test]
fn replacing_or_removing_pods_with_data_needs_approval_for_every_agent() {
    type Propose = fn(&mut World) -> Proposal;
    let cases: [(Propose, bool); 14] = [
        (|_| resize_proposal(worker()), true),
        (|_| requests_proposal(worker(), &[(400, 200)]), true),
        (|_| restart_proposal(worker()), true),
        (|_| memory_limit_proposal(worker()), true),
        (|_| rollback(3), true),
        (|_| scale_to_zero_proposal(worker()), true),
        (|_| scale(3), true),
        (|_| bounds(2, 3), true),
        (|_| bounds(1, 8), true),
        (|w| w.offer(worker(), CONFIG), true),
        (|w| w.offer(worker(), FEWER_REPLICAS), true),
        (|w| w.offer(worker(), SELECTOR), false),
        (|_| scale(6), false),
        (|_| bounds(2, 8), false),
    ];
    for data in [
        json!({"is_volatile_store": true, "autoscaler_min": 2}),
        json!({"volumes": ["/srv/uploads"], "autoscaler_min": 2}),
    ] {
        for (index, (propose, erases)) in cases.into_iter().enumerate() {
            let mut w = World::new();
            w.trust_reverts(true);
            let labels = json!({SCALE_TO_ZERO_LABEL: "true"});
            attest(&mut w, &worker(), &json!({"data": data, "labels": labels}));
            let proposal = propose(&mut w);
            let told = reasons(&mut w, proposal);
            let says_so = told.as_ref().map(|why| why.contains("erases"));
            assert_eq!(says_so, erases.then_some(true), "{index}: {told:?}");
        }
    }
}

#[test]
fn standing_approval_is_no_consent_to_erasure() {
    let mut w = World::with_standing_approval(&json!({}));
    attest(&mut w, &worker(), &store());
    assert!(!w.runs_unattended(w.playbook_proposal()));
}

#[test]
fn actuator_knows_of_the_erasure_before_it_opens_a_pull_request() {
    let mut w = World::new();
    attest(&mut w, &worker(), &store());
    attest(&mut w, &worker(), &json!({"needs_preview": true}));
    let (id, _) = w.propose(resize_proposal(worker()));
    w.advance_and_post_facts();
    let entry = w.entry(&id);
    assert!(entry.awaits_preview() && entry.safeguard().unwrap().reason.contains("erases"));
}

#[test]
fn data_that_appears_before_the_claim_stops_it_but_no_undo() {
    let mut w = World::new();
    let id = w.expect_permitted(memory_limit_proposal(worker()));
    attest(&mut w, &worker(), &store());
    assert!(w.try_claim(w.claim_request(&id)).is_err());
    attest(&mut w, &worker(), &json!({"data": {}}));
    w.carry_out(&id);
    attest(&mut w, &worker(), &store());
    w.grade(&id, regressed_outcome());
    w.claim(&w.entry(&id).child.unwrap());
}

#[test]
fn rollback_past_a_possible_migration_needs_approval() {
    let client = json!({"may_migrate": true, "same_image_revisions": [4]});
    let stuck = json!({"may_migrate": true, "is_volatile_store": true, "running_revision": 3});
    for (data, proposal, asks) in [
        (&client, rollback(3), true),
        (&client, rollback(4), false),
        (&client, restart_proposal(worker()), false),
        (&stuck, rollback(3), false),
        (&json!({}), rollback(3), false),
    ] {
        let mut w = World::new();
        attest(&mut w, &worker(), &json!({ "data": data }));
        let told = reasons(&mut w, proposal).map(|why| why.contains("migration"));
        assert_eq!(told, asks.then_some(true), "{data}");
    }
}

#[test]
fn expanding_a_claim_of_a_chart_needs_approval_with_a_warning() {
    for (claim, asks) in [("declared", true), ("other", false)] {
        let mut w = World::new();
        let data = json!({"data": {"chart_claims": ["declared"]}});
        attest(&mut w, &worker(), &data);
        let expand = Remediation::ExpandVolume {
            claim: claim.into(),
            size_bytes: 1 << 34,
        };
        let told = reasons(&mut w, remedy(Cause::DiskFilling, expand));
        let warns = told.map(|why| why.contains("upgrades and rollbacks"));
        assert_eq!(warns, asks.then_some(true));
    }
}

/// The observer sends only changes, so what an earlier level dropped would be missing for good.
#[test]
fn raising_the_level_asks_for_the_facts_that_were_dropped() {
    let mut w = World::at_level(RuleLevel::SUGGESTIONS);
    attest(&mut w, &worker(), &store());
    assert!(!w.stored().contains("is_volatile_store"));
    w.raise_level(RuleLevel::NEWEST);
    let (id, _) = w.propose(resize_proposal(worker()));
    w.assert_state(&id, S::Queued);
    let mut changes = w.facts.without_services();
    changes.seq += 1;
    let update = Command::PostChanges {
        facts: Box::new(changes),
        since: w.facts.seq,
        gone: BTreeSet::new(),
    };
    assert_ne!(w.send(&observer(), update), Reply::Done);
    w.advance_and_post_facts();
    w.assert_state(&id, S::AwaitingApproval);
}
