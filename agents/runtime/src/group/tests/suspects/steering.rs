//! Blocks, denies, mutes and repairs an incident as people do.

use super::*;
use picket_core::action::Action;
use picket_core::action_query::{ActionQuery, WantedAction};
use picket_core::blocker::Blocker;
use picket_core::ledger::{EntryState, Obstacle};
use picket_core::outcome::Outcome;
use picket_core::phase::{Phase, PhaseState};
use picket_core::proposal::{Proposal, Work};
use picket_core::requested::ActionRequest;
use picket_core::steering::Remark;
use serde_json::{from_value, json};

fn entry(id: &str, proposal: &Proposal, state: EntryState) -> LedgerEntry {
    let action = proposal.action.clone();
    LedgerEntry {
        state,
        history: vec![(at(20), state)],
        ..LedgerEntry::new(id.into(), Work::Do { action }, proposal.clone())
    }
}

pub(super) fn denial(rule: LimitRule) -> Decision {
    Decision::Denied {
        violations: vec![Violation::new(rule, None, "no")],
    }
}

/// Answers the first proposal with `first`, and asks for the approval of later ones.
pub(super) fn deciding(first: Decision) -> ScriptedCoordinator {
    let coordinator = ScriptedCoordinator::answering(move |ledger, (.., command)| {
        let Command::Propose { proposal } = command else {
            panic!("unexpected command {command:?}")
        };
        let count = ledger.entries.len();
        let decision = if count == 0 {
            first.clone()
        } else {
            Decision::AwaitingApproval
        };
        let id = format!("act-{count}");
        let mut new = entry(&id, &proposal, EntryState::AwaitingApproval);
        match &decision {
            Decision::Shadowed => new.state = EntryState::Shadowed,
            Decision::Denied { violations } => {
                (new.state, new.violations) = (EntryState::Denied, violations.clone())
            }
            _ => {}
        }
        ledger.put(new.clone(), None);
        Ok(Answer::Decided {
            entry: new.id,
            decision,
        })
    });

    set_phase(&coordinator, Phase::Assist);
    coordinator
}

fn set_phase(coordinator: &ScriptedCoordinator, phase: Phase) {
    let state = PhaseState {
        phase,
        ..PhaseState::default()
    };
    let gate = json!({"accuracy_low": 0.0, "accuracy_high": 1.0, "coverage": 0.0, "missing": []});
    let view = from_value(json!({"state": state, "gate": gate})).unwrap();
    coordinator
        .lock()
        .status
        .phases
        .insert(AgentKind::Sre, view);
}

fn broken() -> Readings {
    failing(vec![port_edit()], None)
}

#[tokio::test]
async fn offers_again_within_a_minute_after_the_obstacle_has_gone() {
    let [open, mut capped, mut frozen]: [PolicyView; 3] = Default::default();
    capped.policy.caps = from_value(json!([{"at_most": Phase::Observe}])).unwrap();
    let when = json!({"kind": "between", "from": 0, "until": at(3_600)});
    frozen.policy.freezes = from_value(json!([{"when": when, "why": "sale"}])).unwrap();
    let id = |view: &PolicyView| view.freezes_and_caps(CHANGED_AT).remove(0).id;
    for (blocker, first, policy) in [
        (Blocker::Observe, Decision::Shadowed, &open),
        (Blocker::Stop, Decision::AwaitingApproval, &open),
        (
            Blocker::Cap { id: id(&capped) },
            Decision::Shadowed,
            &capped,
        ),
        (
            Blocker::Freeze {
                id: id(&frozen),
                why: "sale".into(),
                until: Some(at(3_600)),
            },
            denial(LimitRule::ChangeFreeze),
            &frozen,
        ),
    ] {
        for restarts in [false, true] {
            let coordinator = &deciding(first.clone());
            let mut mesh = Mesh::sre(coordinator);
            mesh.agents.set_policy_view(policy);
            if blocker == Blocker::Observe {
                set_phase(coordinator, Phase::Observe);
            }
            mesh.run_until(30, &broken()).await;
            if blocker == Blocker::Stop {
                coordinator.set_stop(true, 1);
                set_phase(coordinator, Phase::Observe);
                coordinator.lock().update(&"act-0".into(), |one| {
                    (one.state, one.obstacle) = (EntryState::Cancelled, Some(Obstacle::Stop));
                });
            }
            let record = mesh.run_until(200, &broken()).await.unwrap();
            assert_eq!(record.details().blocker.as_ref(), Some(&blocker));
            coordinator.set_stop(false, 1);
            mesh.run_until(300, &broken()).await;
            assert_eq!(coordinator.proposals().len(), 1, "{blocker}");

            if restarts {
                mesh.agents.start_over("second".into(), 1);
            }
            coordinator.lock().status.now = at(300);
            set_phase(coordinator, Phase::Assist);
            mesh.agents.set_policy_view(&open);
            let record = mesh.run_until(360, &broken()).await.unwrap();
            let sent = coordinator.proposals();
            assert_eq!(sent.len(), 2, "{blocker}, restart: {restarts}");
            assert!(sent[1].evidence_echo > sent[0].evidence_echo && sent[1].id != sent[0].id);
            assert_eq!(record.details().blocker, None);
        }
    }
}

#[tokio::test]
async fn denied_repair_returns_only_when_a_person_asks() {
    let coordinator = &deciding(Decision::AwaitingApproval);
    let mut mesh = Mesh::sre(coordinator);
    mesh.run_until(30, &broken()).await;
    coordinator.lock().update(&"act-0".into(), |one| {
        one.state = EntryState::Denied;
        one.violations = vec![Violation::new(LimitRule::DeniedByHuman, None, "no")];
    });
    let record = mesh.run_until(120, &broken()).await.unwrap();
    assert_eq!(coordinator.proposals().len(), 1);
    coordinator.lock().status.steering.asked_again = vec![Remark {
        incident: IncidentRef::from(&record.incident),
        by: "kim".into(),
        at: at(120),
        text: String::new(),
    }];
    mesh.run_until(180, &broken()).await;
    assert_eq!(coordinator.proposals().len(), 2);
}

#[tokio::test]
async fn muted_incident_pages_when_each_mute_expires() {
    let coordinator = &deciding(Decision::Shadowed);
    let mut mesh = Mesh::sre(coordinator);
    set_phase(coordinator, Phase::Observe);
    for (second, sent, restarts) in [(100, 0, false), (200, 1, false), (300, 2, true)] {
        let until = at(second);
        coordinator.lock().status.steering.mutes = vec![mute_of_everything(until)];
        mesh.run_until(second, &broken()).await;
        assert_eq!(mesh.pages().len(), sent);
        if restarts {
            mesh.agents.start_over("second".into(), 1);
        }
        coordinator.lock().status.now = until;
        mesh.run_until(second + 60, &broken()).await;
        assert_eq!(mesh.pages().len(), sent + 1);
    }
}

#[tokio::test]
async fn incident_follows_a_requested_action_without_adopting_it() {
    let coordinator = &deciding(Decision::AwaitingApproval);
    let mut mesh = Mesh::sre(coordinator);
    mesh.run_until(30, &broken()).await;
    let request = ActionRequest {
        action: Action {
            service: api(),
            remediation: Remediation::RolloutRestart,
        },
        incident: None,
        why: String::new(),
    };
    let paged = mesh.pages().len();
    coordinator.put(entry(
        "act-9",
        &request.to_proposal(CHANGED_AT),
        EntryState::Approved,
    ));
    coordinator.move_entry_to("act-9", EntryState::Indeterminate);
    mesh.run_until(70, &broken()).await;
    assert_eq!(mesh.pages().len(), paged + 1);
    coordinator.lock().update(&"act-9".into(), |one| {
        (one.state, one.paging) = (EntryState::Settled, false);
        one.outcome = Some(Outcome::Recovered {
            why: "no errors".into(),
        });
    });
    let record = mesh.run_until(80, &broken()).await.unwrap();
    assert_eq!(record.details().requested_entry, Some("act-9".into()));
    assert_eq!(record.entry, Some("act-0".into()));
    assert!(record.decision.unwrap().ends_with("it helped (no errors)"));
}

#[tokio::test]
async fn reviews_an_action_on_a_workload_without_an_incident() {
    let mut mesh = Mesh::sre(&asking());
    let query = ActionQuery {
        service: api(),
        wanted: WantedAction::Rollback { to_revision: None },
        incident: None,
    };
    // An earlier answer must not pass for the next one.
    for second in [5, 10] {
        let sent = query.send(&mesh.bus).await.unwrap();
        assert_eq!(query.answer(&mesh.bus, sent).await.unwrap(), None);
        assert_eq!(
            mesh.run_until(second, &failing(Vec::new(), None)).await,
            None
        );
        let answer = query.answer(&mesh.bus, sent).await.unwrap();
        let review = answer.unwrap().unwrap();
        assert_eq!(
            review.action.remediation,
            Remediation::Rollback { to_revision: 2 }
        );
        assert!(review.objections[0].contains("no harm"), "{review:?}");
        assert!(review.costs[0].starts_with("This erases"), "{review:?}");
    }
}
