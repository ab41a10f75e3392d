//! Playbooks and their standing approvals.

use super::agent_limits::save;
use super::playbook_samples::{DAY_MS, Misuse, NAME, worker};
use super::requested::approve;
use super::teams::{member, world_with_teams};
use super::world::*;
use crate::{Reply, RestoreParams, RuleLevel};
use picket_core::access::{AccessChange, Binding, Role, SecondAdmin, User, UserKind};
use picket_core::coordination::Command;
use picket_core::fleet::FleetChange;
use picket_core::guard::Guard;
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Outcome;
use picket_core::phase::Phase;
use picket_core::playbook::{ApprovalEnd, PlaybookRecord, PlaybookStep, SuspensionReason};
use picket_core::policy::Policy;
use serde_json::{Value, from_value, json};

type Event = fn(&mut World);

fn world() -> World {
    World::with_standing_approval(&json!({}))
}

fn record(w: &World) -> PlaybookRecord {
    w.state.playbooks.records[0].clone()
}

fn done(w: &mut World, command: Value) {
    assert_eq!(w.send(&human(), from_value(command).unwrap()), Reply::Done);
}

fn edit(w: &mut World, keys: &Value) {
    assert_eq!(w.send(&human(), w.saving_playbook(keys)), Reply::Done);
}

fn wait(w: &mut World, ms: i64) {
    w.advance_ms(ms);
    w.advance_and_post_facts();
    w.advance_and_post_facts();
}

/// Runs the playbook, and lets the cooldown pass.
fn run(w: &mut World, outcome: Outcome) {
    let id = w.propose_and_apply(w.playbook_proposal());
    assert_eq!(w.grade(&id, outcome), Reply::Done);
    wait(w, 600_000);
}

#[test]
fn playbook_is_an_offer_even_in_autonomous_and_says_nothing_about_the_agent() {
    let mut w = World::new();
    edit(&mut w, &json!({ "action": "scale", "replicas": 6 }));
    w.attest(true);
    let before = w.state.phases.clone();
    let (id, _) = w.propose(w.playbook_proposal());
    assert_eq!(approve(&mut w, &human(), &id), Reply::Done);
    let refresh = Command::Refresh {
        entry: id.clone(),
        digest: w.entry(&id).digest,
        evidence_echo: w.state.now(),
    };
    w.send(&Principal::Agent(AgentKind::Sre), refresh);
    w.claim(&id);
    w.report(&id, applied_report());
    w.grade(&id, regressed_outcome());
    // The undo needs no trigger, and is no run.
    w.attest(false);
    w.claim(&w.entry(&id).child.unwrap());
    assert!(matches!(&record(&w).runs[..], [only] if !only.is_unattended));
    assert_eq!(w.state.phases, before);
}

#[test]
fn playbook_runs_unattended_up_to_its_rate_and_is_then_suspended() {
    let mut w = world();
    run(&mut w, recovered_outcome());
    run(&mut w, recovered_outcome());
    assert!(record(&w).runs[1].is_unattended && record(&w).suspension.is_none());
    assert_eq!(w.expect_denied(w.playbook_proposal()), [L::RateLimit]);
    assert_eq!(record(&w).suspension.unwrap().why, SuspensionReason::Rate);
    // Helm saves the same policy with every upgrade.
    edit(&mut w, &json!({}));
    w.reload_second_replica_from_snapshot();
    assert_eq!(w.expect_denied(w.playbook_proposal()), [L::RateLimit]);
    w.send(&human(), PlaybookStep::Resume.into_command(NAME, &worker()));
    // An operator can bring the offer back, but not add unattended runs.
    let (id, _) = w.propose(w.playbook_proposal());
    assert_eq!(w.entry_state(&id), S::AwaitingApproval);
}

#[test]
fn two_runs_in_a_row_without_success_suspend_it() {
    let mut w = World::with_standing_approval(&json!({ "max_runs": 1, "per_ms": 60_000 }));
    let failed = Outcome::NoEffect {
        why: "fires".into(),
    };
    for outcome in [
        failed.clone(),
        recovered_outcome(),
        failed,
        Outcome::Inconclusive {
            why: "no data".into(),
        },
    ] {
        run(&mut w, outcome);
    }
    assert_eq!(
        record(&w).suspension.unwrap().why,
        SuspensionReason::Failures
    );
    assert_eq!(w.expect_denied(w.playbook_proposal()), [L::RateLimit]);
}

#[test]
fn standing_approval_covers_no_other_target_value_or_trigger() {
    for misuse in [
        Misuse::Target,
        Misuse::Value,
        Misuse::Trigger,
        Misuse::Ended,
    ] {
        assert!(!misuse.succeeds(), "{misuse:?}");
    }
    let mut w = world();
    let mut proposal = w.playbook_proposal();
    proposal.action = memory_limit_proposal(worker()).action;
    assert!(!w.runs_unattended(proposal));
    let mut proposal = w.playbook_proposal();
    proposal.agent = AgentKind::SecOps;
    assert_eq!(w.expect_denied(proposal), [L::NotAllowed]);
    let (id, _) = w.propose(restart_proposal(worker()));
    assert_eq!(w.entry_state(&id), S::AwaitingApproval);
}

#[test]
fn claim_checks_trigger_expiry_and_all_that_needs_a_person() {
    let events: [Event; 8] = [
        |w| w.attest(false),
        |w| {
            w.send(&human(), w.standing_approval(&worker(), 1000));
            w.advance_ms(1000);
        },
        |w| drop(w.send(&human(), hold_command(worker(), 60_000))),
        |w| w.facts.services.get_mut(&worker()).unwrap().guard = Guard::ClusterDns,
        |w| w.facts.services.get_mut(&worker()).unwrap().tier = 1,
        |w| {
            let mut policy = w.state.policy();
            policy.caps = from_value(json!([{ "at_most": "assist" }])).unwrap();
            save(w, policy);
        },
        |w| {
            done(
                w,
                json!({ "command": "restrict", "rule": { "cap": { "at_most": "assist" } } }),
            )
        },
        |w| cap_cluster(w, Phase::Assist),
    ];
    for (case, event) in events.into_iter().enumerate() {
        let mut w = world();
        let id = w.expect_permitted(w.playbook_proposal());
        event(&mut w);
        w.advance_and_post_facts();
        assert!(w.try_claim(w.claim_request(&id)).is_err(), "{case}");
    }
}

#[test]
fn limit_that_only_a_person_can_waive_turns_a_run_into_an_offer() {
    let mut w = World::with_standing_approval(&json!({ "action": "scale", "replicas": 6 }));
    let known = w.facts.services.get_mut(&worker()).unwrap();
    (known.ready, known.total, known.desired) = (0, 0, 0);
    w.advance_and_post_facts();
    let (id, _) = w.propose(w.playbook_proposal());
    assert_eq!(w.entry_state(&id), S::AwaitingApproval);
    assert_eq!(w.violated_rules(&id), [L::ReplicaCeiling]);
}

#[test]
fn unproven_trigger_needs_a_person() {
    let lose_proof: Event = |w| {
        let known = w.facts.services.get_mut(&worker()).unwrap();
        for attested in known.triggers.values_mut() {
            attested.unproven = Some(picket_core::playbook::Unproven::Alert);
        }
        w.advance_and_post_facts();
    };
    let mut w = world();
    let id = w.expect_permitted(w.playbook_proposal());
    lose_proof(&mut w);
    assert!(w.try_claim(w.claim_request(&id)).is_err());

    let mut w = world();
    lose_proof(&mut w);
    let (id, _) = w.propose(w.playbook_proposal());
    assert_eq!(w.entry(&id).state, S::AwaitingApproval);
    assert_eq!(approve(&mut w, &human(), &id), Reply::Done);
}

#[test]
fn approver_of_a_playbook_learns_that_the_webhook_token_is_missing() {
    let mut w = world();
    let known = w.facts.services.get_mut(&worker()).unwrap();
    known.lacks_webhook_token = true;
    for attested in known.triggers.values_mut() {
        attested.unproven = Some(picket_core::playbook::Unproven::Alert);
    }
    w.advance_and_post_facts();
    let (id, _) = w.propose(w.playbook_proposal());
    let entry = w.entry(&id);
    assert_eq!(entry.state, S::AwaitingApproval);
    let mut reasons = entry.violations.iter().map(|violation| &violation.reason);
    assert!(reasons.any(|reason| reason.contains("no webhook token")));
}

fn cap_cluster(w: &mut World, at_most: Phase) {
    let change = Box::new(FleetChange::CapCluster {
        cluster: CLUSTER.into(),
        at_most,
        stop_epoch: 0,
        why: "test".into(),
    });
    assert_eq!(
        w.send(&human(), Command::ChangeFleet { change }),
        Reply::Done
    );
}

#[test]
fn ended_standing_approval_never_comes_back() {
    let events: [Event; 8] = [
        |w| wait(w, DAY_MS),
        |w| edit(w, &json!({ "max_runs": 1 })),
        |w| drop(save(w, Policy::default())),
        |w| {
            w.stop(false);
            w.resume();
            let (stop_epoch, why) = (w.stop_epoch(), "over".into());
            w.send(
                &human(),
                AccessChange::RestoreAutonomy { stop_epoch, why }.into(),
            );
        },
        |w| run(w, regressed_outcome()),
        |w| {
            w.set_phase(AgentKind::Sre, Phase::Autonomous);
            w.set_phase(AgentKind::Sre, Phase::Assist);
        },
        |w| {
            cap_cluster(w, Phase::Observe);
            cap_cluster(w, Phase::Autonomous);
        },
        |w| {
            for step in ["grant_assist", "revoke_assist"] {
                let change =
                    json!({ "change": step, "cluster": CLUSTER, "stop_epoch": 0, "why": "" });
                done(w, json!({ "command": "change_access", "change": change }));
            }
        },
    ];
    for (case, event) in events.into_iter().enumerate() {
        let mut w = world();
        event(&mut w);
        edit(&mut w, &json!({}));
        let (id, _) = w.propose(w.playbook_proposal());
        assert_eq!(w.entry_state(&id), S::AwaitingApproval, "{case}");
    }
    let mut w = world();
    let order = RestoreParams {
        by: human(),
        restore_epoch: 1,
        at: w.now,
    };
    w.replace_state(w.state.clone().restore(&order).unwrap());
    assert_eq!(
        record(&w).approval.unwrap().ended_by,
        Some(ApprovalEnd::Restore)
    );
}

#[test]
fn standing_approval_is_for_what_the_admin_saw_and_never_for_an_error_pattern() {
    let mut w = world();
    let refusal = |command: Command, w: &mut World| refusal_rules(w.send(&human(), command));
    for (service, ms, rule) in [
        (worker(), 90 * DAY_MS + 1, L::Malformed),
        (service("shop", 99), DAY_MS, L::UnknownService),
        (service("pay", 1), DAY_MS, L::NotAllowed),
    ] {
        assert_eq!(refusal(w.standing_approval(&service, ms), &mut w), [rule]);
    }
    let seen = w.standing_approval(&worker(), DAY_MS);
    edit(&mut w, &json!({ "trigger": "harm", "error": "timeout" }));
    assert_eq!(refusal(seen.clone(), &mut w), [L::NotAllowed]);
    assert_eq!(
        refusal(w.standing_approval(&worker(), DAY_MS), &mut w),
        [L::NeedsPerson]
    );
    edit(&mut w, &json!({}));
    w.stop(false);
    assert_eq!(
        refusal(w.standing_approval(&worker(), DAY_MS), &mut w),
        [L::Stopped]
    );
    w.resume();
    assert_ne!(w.send(&human(), seen), Reply::Done);
}

#[test]
fn standing_approval_loosens_the_policy_and_needs_a_person() {
    let mut w = world_with_teams();
    edit(&mut w, &json!({}));
    assert!(w.state.policy().is_looser_than(&Policy::default(), w.now));
    let binding = Binding::everywhere(from_value(json!("service:ci")).unwrap(), Role::Admin);
    w.send(&human(), AccessChange::GrantRole { binding }.into());
    let token = Principal::from(User::new(UserKind::Service, "ci"));
    let command = w.standing_approval(&worker(), DAY_MS);
    for who in [
        token,
        member("shop"),
        member("boss"),
        Principal::Agent(AgentKind::Sre),
    ] {
        assert_ne!(w.send(&who, command.clone()), Reply::Done, "{who}");
    }
    assert_eq!(w.send(&human(), command.clone()), Reply::Done);
    let required = SecondAdmin {
        loosen_policy: true,
        ..SecondAdmin::default()
    };
    w.send(&human(), AccessChange::SetSecondAdmin { required }.into());
    assert!(matches!(
        w.send(&human(), command),
        Reply::AwaitingSecondAdmin { .. }
    ));
    for (team, is_own) in [("pay", false), ("west", false), ("shop", true)] {
        let seen = w
            .state
            .status_for(&w.state.access_of(&member(team)))
            .playbooks;
        assert_eq!(
            (seen.listed.is_empty(), seen.records.is_empty()),
            (team == "pay", !is_own)
        );
        let revoke = PlaybookStep::Revoke.into_command(NAME, &worker());
        assert_eq!(w.send(&member(team), revoke) == Reply::Done, is_own);
    }
    let seen = w.state.status_for(&w.state.access_of(&observer()));
    assert_eq!(seen.playbooks.listed, w.state.playbooks.listed);
}

#[test]
fn earlier_rule_level_stores_nothing_of_playbooks() {
    let (newer, mut w) = (world(), World::new());
    (w.state.rule_level, w.twin.rule_level) = (RuleLevel::STEERING, RuleLevel::STEERING);
    for command in [
        w.saving_playbook(&json!({})),
        newer.standing_approval(&worker(), DAY_MS),
    ] {
        assert_eq!(refusal_rules(w.send(&human(), command)), [L::NotAllowed]);
    }
    assert_eq!(w.expect_denied(newer.playbook_proposal()), [L::NotAllowed]);
    w.attest(false);
    assert!(!json!(w.state).to_string().contains("triggers"));
}
