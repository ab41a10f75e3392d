//! The scripted runs of a recording. Each has a fresh world, because a random run can end in a
//! state that refuses their commands.

use crate::playbook_samples::{NAME, worker};
use crate::world::*;
use picket_core::access::AccessChange;
use picket_core::action::{Action, Remediation};
use picket_core::approval::ApprovalReason;
use picket_core::coordination::{Command, Resolution};
use picket_core::ids::{AgentKind, Principal};
use picket_core::manifest::PriorityClass;
use picket_core::mitigation::MITIGATION;
use picket_core::outcome::Outcome;
use picket_core::phase::Phase;
use picket_core::playbook::PlaybookStep;
use picket_core::preview::Preview;
use picket_core::requested::ActionRequest;
use picket_core::steering::SteeringStep;
use picket_state_machine::Reply;
use serde_json::{from_value, json};

pub fn play_all() -> [World; 9] {
    [
        play_rare_commands(),
        play_team(),
        play_steering(),
        play_request(),
        play_playbook(),
        play_late_approvals(),
        play_suggestions(),
        play_checked_offers(),
        play_two_people(),
    ]
}

#[track_caller]
fn carry_out(w: &mut World, who: &Principal, command: Command) {
    assert_eq!(w.send(who, command), Reply::Done);
}

/// Keeps the number of commands in a recording from depending on the seeds.
fn play_rare_commands() -> World {
    let mut w = World::new();
    let (since, mut facts) = (w.facts.seq, Box::new(w.facts.without_services()));
    facts.seq += 1;
    let gone = [service("pay", 19)].into();
    w.send(&observer(), Command::PostChanges { facts, since, gone });
    w.register_agent(cache_manifest(PriorityClass::Repair, &[]));
    w.send(&human(), hold_command(worker(), 60_000));
    for command in [
        json!({ "command": "lift_hold", "service": worker() }),
        json!({ "command": "acquire_lease", "scopes": ["ns:east/shop"], "ttl_ms": 5000 }),
        json!({ "command": "renew_lease", "scope": "ns:east/shop", "token": 1, "ttl_ms": 5000 }),
        json!({ "command": "release_lease", "scope": "ns:east/shop", "token": 1 }),
        json!({ "command": "reset_breaker", "cluster": CLUSTER, "why": "repaired" }),
        json!({ "command": "report_violation", "invariant": "I8", "agent": null, "detail": "" }),
    ] {
        w.send(&human(), from_value(command).unwrap());
    }
    w.send(&human(), AccessChange::ConfirmRestoredAccess.into());
    let first = Box::new(demo_settings().safeguards());
    let mut current = first.clone();
    current.limits.cooldown_ms *= 2;
    let configure = Command::Configure { first, current };
    carry_out(&mut w, &Principal::Node(1), configure);
    w
}

/// Saves limits for a place, and lets a team cap and freeze its namespace and end both.
fn play_team() -> World {
    let mut w = World::new();
    let (in_force, team) = (w.state.policy(), Principal::Human("pay".into()));
    let own = json!({ "places": [{ "workloads": "s7", "limits": { "min_confidence": 0.99 } }] });
    let mut policy = in_force
        .clone()
        .with_agent(AgentKind::Sre, from_value(own).unwrap());
    policy.version += 1;
    carry_out(&mut w, &human(), policy.into_command(&in_force));
    let scope = json!({ "namespaces": ["pay"] });
    let binding = json!({ "subject": "human:pay", "role": "operator", "scope": scope });
    let binding = from_value(binding).unwrap();
    carry_out(&mut w, &human(), AccessChange::GrantRole { binding }.into());
    let when = json!({ "kind": "between", "from": 0, "until": w.now.plus_ms(60_000) });
    let freeze = json!({ "freeze": { "namespace": "*p*", "when": when, "why": "sale" } });
    for (n, rule) in [(8, json!({ "cap": { "at_most": "observe" } })), (7, freeze)] {
        let rule = from_value(rule).unwrap();
        carry_out(&mut w, &team, Command::Restrict { rule });
        w.propose(restart_proposal(service("pay", n)));
        w.propose(restart_proposal(service("shop", n)));
    }
    let view = w.state.policy_view(&w.state.access_of(&team));
    for one in view.restrictions {
        carry_out(&mut w, &team, Command::EndRestriction { id: one.id });
    }
    w
}

/// Steers an incident whose repair a person denies, and STOP then cancels.
fn play_steering() -> World {
    let mut w = World::new();
    let mut proposal = restart_proposal(service("shop", 9));
    proposal.cause = MITIGATION;
    let (entry, why) = (w.propose(proposal.clone()).0, String::new());
    carry_out(&mut w, &human(), Command::Deny { entry, why });
    let incident = json!({ "id": "inc-s9", "service": "east/shop/s9", "agent": "sre" });
    let pages = json!({ "workloads": { "namespaces": "sh*" } });
    for step in [
        json!({ "step": "acknowledge", "incident": incident }),
        json!({ "step": "note", "incident": incident, "text": "the disk is full" }),
        json!({ "step": "ask_again", "incident": incident }),
        json!({ "step": "mute", "pages": { "incident": incident }, "duration_ms": 1000, "why": "mine" }),
        json!({ "step": "mute", "pages": pages, "duration_ms": 5_400_000, "why": "known" }),
    ] {
        let step = from_value(step).unwrap();
        carry_out(&mut w, &human(), Command::Steer { step });
    }
    let id = w.state.status().steering.mutes.remove(0).id;
    carry_out(&mut w, &human(), SteeringStep::Unmute { id }.into());
    w.propose(proposal);
    w.stop(false);
    let fence = Command::FenceRaised {
        actuator_epoch: w.actuator,
        stop_epoch: w.stop_epoch(),
    };
    w.send(&actuator(), fence);
    w.resume();
    w.set_phase(AgentKind::Sre, Phase::Autonomous);
    w.propose(restart_proposal(service("shop", 9)));
    w
}

/// Sends a request before and after the policy allows that. It runs, does harm, and gets an undo.
fn play_request() -> World {
    let mut w = World::new();
    let request = ActionRequest {
        action: Action {
            service: worker(),
            remediation: Remediation::Scale {
                replicas: 6,
                from: 4,
            },
        },
        incident: None,
        why: "sale".into(),
    };
    let proposal = Box::new(request.to_proposal(w.now));
    let command = request.into_command(w.stop_epoch());
    w.send(&human(), command.clone());
    let mut policy = Box::new(w.state.policy());
    policy.version += 1;
    policy.allow_requests = true;
    carry_out(&mut w, &human(), Command::SetPolicy { policy });
    w.send(
        &Principal::Agent(AgentKind::Sre),
        Command::Propose { proposal },
    );
    let id = match w.send(&human(), command) {
        Reply::Decided { entry, .. } => entry,
        other => panic!("{other:?}"),
    };
    w.claim(&id);
    w.report(&id, applied_report());
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    w
}

/// Runs a playbook unattended until it is suspended, resumes it, ends its approval, and edits it.
fn play_playbook() -> World {
    let mut w = World::with_standing_approval(&json!({ "max_runs": 1 }));
    let id = w.propose_and_apply(w.playbook_proposal());
    w.grade(&id, recovered_outcome());
    for step in [PlaybookStep::Resume, PlaybookStep::Revoke] {
        w.advance_ms(600_000);
        w.advance_and_post_facts();
        w.propose(w.playbook_proposal());
        carry_out(&mut w, &human(), step.into_command(NAME, &worker()));
    }
    w.send(&human(), w.saving_playbook(&json!({})));
    w
}

/// Approves four offers late. One runs, one's target changes, one expires, and one gets no answer.
fn play_late_approvals() -> World {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let set_revision = |w: &mut World, revision| {
        let known = w.facts.services.get_mut(&service("shop", 1)).unwrap();
        known.revision = Some(revision);
        w.advance_and_post_facts();
    };
    set_revision(&mut w, 7);
    let ids = [0, 1, 2, 3].map(|n| w.propose(memory_limit_proposal(service("shop", n))).0);
    let offered_at = w.now;
    let refresh = |w: &mut World, index: usize, evidence_echo| {
        let command = Command::Refresh {
            entry: ids[index].clone(),
            digest: w.entry(&ids[index]).digest,
            evidence_echo,
        };
        w.send(&Principal::Agent(AgentKind::Sre), command);
    };
    w.advance_ms(600_000);
    for id in &ids {
        let command = Command::Approve {
            entry: id.clone(),
            digest: w.entry(id).digest,
            stop_epoch: w.stop_epoch(),
        };
        carry_out(&mut w, &human(), command);
    }
    (0..3).for_each(|index| refresh(&mut w, index, offered_at));
    w.advance_ms(200_000);
    set_revision(&mut w, 8);
    let now = w.now;
    refresh(&mut w, 0, now);
    w.claim(&ids[0]);
    w.advance_ms(100_000);
    w
}

/// One suggestion is denied, one does harm, one ends with the suspension, and one opens a pull
/// request.
fn play_suggestions() -> World {
    let mut w = World::with_suggestions(&json!({}));
    let scale = || Remediation::Scale {
        replicas: 6,
        from: 4,
    };
    let [denied, harmful, _] = [1, 2, 3].map(|n| w.suggest_and_preview(n, scale()));
    let why = "no".into();
    carry_out(&mut w, &human(), Command::Deny { entry: denied, why });
    w.approve_as(&human(), &harmful);
    w.claim(&harmful);
    w.report(&harmful, applied_report());
    w.grade(&harmful, regressed_outcome());
    let owner = "user:kim".into();
    carry_out(&mut w, &human(), Command::ResumeSuggester { owner });
    let in_git = w.suggest(4, scale());
    w.send_preview(
        &in_git,
        Preview {
            opens_request: true,
            ..Preview::default()
        },
    );
    w.approve_as(&human(), &in_git);
    w
}

/// Tunes a page, keeps an inconclusive action, approves and demotes too late, and sets STOP twice.
fn play_two_people() -> World {
    let mut w = World::new();
    let signs = json!([{ "symptom": "crash_loop" }, { "alert": "Slow" }]);
    let step = json!({
        "step": "judge_page", "is_needed": false, "why": "known",
        "incident": { "id": "inc-s9", "service": "east/shop/s9", "agent": "sre" },
        "change": { "save": { "signs": signs, "stake": "fault", "pages": { "after_ms": 300_000 } } },
    });
    let step = from_value(step).unwrap();
    carry_out(&mut w, &human(), Command::Steer { step });
    let id = w.state.status().steering.page_settings.remove(0).id;
    let step = Box::new(SteeringStep::EndPageSetting { id });
    carry_out(&mut w, &human(), Command::Steer { step });
    let id = w.propose_and_apply(restart_proposal(service("shop", 0)));
    w.grade(&id, Outcome::Inconclusive { why: String::new() });
    w.resolve(&id, Resolution::Failed);
    assert_eq!(w.resolve(&id, Resolution::Settled), Reply::Done);
    for (from, phase) in [("autonomous", "assist"), ("observe", "assist")] {
        let change = json!({
            "command": "change_phase", "agent": "sre", "from": from, "phase": phase,
            "stop_epoch": 0, "why": "",
        });
        w.send(&human(), from_value(change).unwrap());
    }
    w.advance_and_post_facts();
    let (offered, _) = w.propose(memory_limit_proposal(service("pay", 1)));
    w.facts.services.remove(&service("pay", 1));
    w.advance_and_post_facts();
    assert_ne!(w.approve_as(&human(), &offered), Reply::Done);
    for _ in 0..2 {
        w.stop(false);
        w.resume();
    }
    let restore = crate::autonomy_samples::restore_autonomy_command(w.stop_epoch());
    carry_out(&mut w, &human(), restore);
    w
}

/// Closes an inconclusive action, and lets one offer pass its check, one fail it and one go without.
fn play_checked_offers() -> World {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 0)));
    let why = String::new;
    w.grade(&id, Outcome::Inconclusive { why: why() });
    assert_eq!(w.grade(&id, Outcome::NoEffect { why: why() }), Reply::Done);
    let all = w.facts.services.values_mut();
    all.for_each(|known| known.checks_offers = true);
    w.advance_and_post_facts();
    let passed = json!({ "update": "ready", "preview": Preview::default() });
    let failed = json!({ "update": "impossible", "why": "over its quota" });
    for (n, answer) in [(1, Some(passed)), (2, Some(failed)), (3, None)] {
        let mut offer = memory_limit_proposal(service("shop", n));
        offer.approval_reasons = vec![ApprovalReason::SlowStart];
        let (entry, _) = w.propose(offer);
        if let Some(update) = answer.map(|answer| from_value(answer).unwrap()) {
            carry_out(&mut w, &actuator(), Command::Preview { entry, update });
        }
    }
    w.advance_ms(15_000);
    w
}
