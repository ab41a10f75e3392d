//! Compares the page's buttons with what the real state machine accepts.

use crate::fake::ledger::{EXPIRY_MS, autonomy_samples::*, world::*};
use crate::fake::{self, RunningDashboard, samples, scenes};
use picket_core::access::AccessChange;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, EntryId};
use picket_core::ledger::EntryState;
use picket_core::outcome::{Outcome, Report};
use picket_core::phase::{AssistGrant, Phase};
use picket_core::preview::PreviewUpdate;
use picket_core::severity::Severity;
use picket_dashboard_api::agents::AgentDetail;
use picket_dashboard_api::routes;
use picket_dashboard_api::wire::Snapshot;
use picket_dashboard_server::entry_view::to_entry_view;
use picket_state_machine::{Reply, Settings, State};
use picket_test_kit::eventually;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// Each takes an action on `shop/s1` one step further.
type Step = fn(&mut World, &EntryId);

const CLAIM: Step = |w, id| drop(w.claim(id));
const APPLY: Step = |w, id| drop(w.report(id, applied_report()));
const RECOVER: Step = |w, id| drop(w.grade(id, recovered_outcome()));
const DOUBT: Step = |w, id| drop(w.grade(id, Outcome::Inconclusive { why: String::new() }));
const UNDO: Step = |w, id| {
    w.advance_and_post_facts();
    assert_eq!(w.undo(id), Reply::Done);
};
const FINISH_UNDO: Step = |w, id| {
    let undo = w.entry(id).child.unwrap();
    CLAIM(w, &undo);
    APPLY(w, &undo);
};
const WAIT: Step = |w, _| w.advance_ms(EXPIRY_MS);
const READ: Step = |w, _| w.advance_and_post_facts();
const STOP: Step = |w, _| w.stop(false);
const APPROVE: Step = |w, id| {
    let (entry, digest) = (id.clone(), w.entry(id).digest);
    let approve = Command::Approve {
        entry,
        digest,
        stop_epoch: 0,
    };
    w.send(&human(), approve);
};
const FREEZE: Step = |w, _| {
    let when = json!({ "kind": "between", "from": 0, "until": w.now.0 + EXPIRY_MS });
    let freeze = json!({ "when": when, "except": [], "why": "a sale" });
    edit_policy(w, "freezes", json!([freeze]));
};
const PROPOSE_ANOTHER: Step = |w, _| drop(w.propose(memory_limit_proposal(service("shop", 2))));

fn edit_policy(w: &mut World, key: &str, value: Value) {
    let mut policy = json!(w.state.policy());
    policy["version"] = json!(w.state.policy().version + 1);
    policy[key] = value;
    let policy = serde_json::from_value(policy).unwrap();
    assert_eq!(w.send(&human(), Command::SetPolicy { policy }), Reply::Done);
}

fn update_preview(w: &mut World, id: &EntryId, update: PreviewUpdate) {
    let entry = id.clone();
    let reply = w.send(&actuator(), Command::Preview { entry, update });
    assert_eq!(reply, Reply::Done);
}

fn states_of_actions() -> Vec<State> {
    let mut all = Vec::new();
    let mut play = |mut w: World, proposal, steps: &[Step]| {
        let id = w.propose(proposal).0;
        all.push(w.state.clone());
        for step in steps {
            step(&mut w, &id);
            all.push(w.state.clone());
        }
    };
    let repair = || memory_limit_proposal(service("shop", 1));
    let in_phase = |phase| World::with_settings_and_phase(demo_settings(), phase);
    let fail: Step = |w, id| drop(w.report(id, Report::NoEffect { why: String::new() }));
    let lose: Step = |w, id| drop(w.report(id, cannot_tell_report(false)));
    let stories: [&[Step]; 7] = [
        &[CLAIM, APPLY, RECOVER, READ, UNDO, WAIT, UNDO, FINISH_UNDO],
        &[CLAIM, APPLY, DOUBT, READ, UNDO, WAIT, STOP],
        &[CLAIM, APPLY, UNDO, FINISH_UNDO],
        &[CLAIM, APPLY, RECOVER, READ, STOP],
        &[CLAIM, fail],
        &[CLAIM, lose],
        &[PROPOSE_ANOTHER, STOP],
    ];
    for steps in stories {
        play(World::new(), repair(), steps);
    }
    let restart = restart_proposal(service("shop", 1));
    play(World::new(), restart, &[CLAIM, APPLY, DOUBT]);
    play(in_phase(Phase::Observe), repair(), &[]);
    play(in_phase(Phase::Assist), repair(), &[APPROVE]);
    play(
        in_phase(Phase::Assist),
        repair(),
        &[FREEZE, PROPOSE_ANOTHER],
    );

    let (mut w, mut grave) = (World::new(), repair());
    edit_policy(&mut w, "two_person_severities", json!([2]));
    grave.severity = Severity::Two;
    play(w, grave, &[APPROVE]);

    let mut w = World::new();
    for known in w.facts.services.values_mut() {
        known.needs_preview = true;
    }
    w.advance_and_post_facts();
    let open: Step = |w, id| {
        let shown = scenes::pull_request(&samples::undiagnosed_incident("inc-1", "s1"), None);
        let preview = shown.preview.unwrap();
        update_preview(w, id, PreviewUpdate::Ready { preview });
    };
    let merge: Step = |w, id| {
        let (by, after, at) = ("ana".to_owned(), Default::default(), w.now);
        update_preview(w, id, PreviewUpdate::Merged { by, after, at });
    };
    play(w, repair(), &[open, merge]);
    all
}

fn states_of_agents() -> Vec<State> {
    let mut all = Vec::new();
    for settings in [demo_settings(), Settings::default()] {
        let mut w = World::with_settings_and_phase(settings, Phase::Observe);
        all.push(w.state.clone());
        let grant = AccessChange::GrantAssist {
            cluster: CLUSTER.into(),
            agent: None,
            stop_epoch: 0,
            why: "a pilot".into(),
        };
        w.send(&human(), grant.into());
        w.send(&human(), set_gate_command(&w, Some(0.85), Some(20)));
        judge_one_a_day(&mut w, 28, true);
        all.push(w.state.clone());
        for phase in [Phase::Assist, Phase::Autonomous] {
            assert_eq!(w.set_phase(AgentKind::Sre, phase), Reply::Done);
            all.push(w.state.clone());
        }
        judge_one_a_day(&mut w, 72, true);
        all.push(w.state.clone());
        w.set_phase(AgentKind::Sre, Phase::Autonomous);
        all.push(w.state.clone());
        w.stop(false);
        all.push(w.state.clone());
    }
    all
}

async fn show(running: &RunningDashboard, state: &State) {
    running.mesh.use_state(state.clone());
    let polls = || running.mesh.polls.load(Ordering::SeqCst);
    let before = polls();
    eventually("a whole poll", async || polls() >= before + 2).await;
}

async fn accepts(running: &RunningDashboard, state: &State, path: &str, mut body: Value) -> bool {
    running.mesh.use_state(state.clone());
    body["request_id"] = json!("a-button");
    body["stop_epoch"] = json!(state.stop_epoch());
    let reply = running.visitor().post(path, &body).await;
    assert!(matches!(reply.status, 200 | 409), "{path}: {reply:?}");
    reply.status == 200
}

#[tokio::test]
async fn page_offers_exactly_what_the_coordinator_accepts() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let mut reached = BTreeSet::new();
    for state in states_of_actions() {
        show(&running, &state).await;
        let snapshot = kim.snapshot().await;
        for entry in snapshot.entries {
            let at = state.entry(&entry.id.as_str().into()).unwrap().state;
            reached.insert(at);
            let mut accepted = Vec::new();
            for (button, route, resolution) in [
                ("approve", routes::APPROVE, ""),
                ("deny", routes::DENY, ""),
                ("keep", routes::RESOLVE, "settled"),
                ("undo", routes::UNDO, ""),
                ("resolve", routes::RESOLVE, "failed"),
            ] {
                let body = json!({ "digest": entry.digest, "seen": entry.version, "resolution": resolution });
                // A settled action stays settled, so both resolutions keep it.
                let is_keep = at == EntryState::Settled && button == "resolve";
                if accepts(&running, &state, &route.of(&entry.id), body).await && !is_keep {
                    accepted.push(button);
                }
            }
            assert_eq!(entry.can, accepted, "{entry:#?}");
            assert!(
                !(entry.paging && accepted.is_empty()),
                "no way out: {entry:#?}"
            );
        }
    }
    assert_eq!(reached, BTreeSet::from(EntryState::ALL));

    let autonomy = |state: &State| {
        let known = state.status().phases[&AgentKind::Sre].state.clone();
        (known.phase, known.assist_in, known.promoted_under)
    };
    for state in states_of_agents() {
        show(&running, &state).await;
        let AgentDetail { agent, can, .. } = kim.read(&routes::AGENT.of("sre")).await;
        let mut offered = Vec::new();
        for (command, phases) in [("demote", &agent.demotions), ("promote", &agent.promotions)] {
            if can.iter().any(|allowed| allowed == command) {
                offered.extend(phases.iter().map(String::as_str));
            }
        }
        let mut accepted = Vec::new();
        for phase in ["observe", "assist", "autonomous"] {
            let body = json!({ "phase": phase, "from": agent.phase });
            if accepts(&running, &state, &routes::PHASE.of("sre"), body).await
                && autonomy(&running.mesh.real_state().unwrap()) != autonomy(&state)
            {
                accepted.push(phase);
            }
        }
        assert_eq!(offered, accepted, "{agent:#?}");
    }
    running.shut_down().await;
}

#[tokio::test]
async fn no_phase_and_no_grant_is_in_force_in_a_read_only_cluster() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    {
        let status = &mut running.coordinator.lock().status;
        status.actuator_epochs.insert("east".into(), 0);
        let grant = AssistGrant {
            by: "human:kim".into(),
            since: fake::now(),
            why: "a pilot".into(),
        };
        let secops = &mut status.phases.get_mut(&AgentKind::SecOps).unwrap().state;
        secops.assist_in = ["east", "west"]
            .map(|name| (name.into(), grant.clone()))
            .into();
    }
    let reply = kim
        .wait_for("/api/snapshot", r#"[["west","assist"]]"#)
        .await;
    let agents = reply.json::<Snapshot>().safety.agents;
    let agent = |id: &str| agents.iter().find(|agent| agent.id == id).unwrap();
    assert_eq!(agent("secops").assist_in, ["west"]);
    assert_eq!(
        agent("sre").differs_in,
        [("east".to_owned(), "observe".to_owned())]
    );
    running.shut_down().await;
}

#[test]
fn request_that_had_nothing_to_repair_is_done() {
    let record = samples::undiagnosed_incident("inc-1", "cart");
    let mut entry =
        samples::entry_for_incident("act-1", &record, EntryState::Settled, Severity::Three);
    let why = Outcome::NO_FAULT.to_owned();
    entry.outcome = Some(Outcome::NoEffect { why });
    let shown = to_entry_view(&entry, None);
    assert_eq!(shown.state.words, "done");
    assert!(shown.outcome.starts_with("done as requested"), "{shown:?}");
}
