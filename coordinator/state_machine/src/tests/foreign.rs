//! Manual changes by operators count as evidence for or against Picket's proposals.

use super::world::*;
use crate::Reply;
use picket_core::coordination::Command;
use picket_core::foreign::ForeignEvidence;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Adjudication;
use picket_core::phase::{Phase, PhaseState};
use picket_core::time::Timestamp;

pub(super) fn manual_change_evidence_command(w: &World, entry: &EntryId, agrees: bool) -> Command {
    let evidence = ForeignEvidence {
        agrees,
        what: "rolled it back".into(),
        by: "kubectl-rollout".into(),
        at: Timestamp(0),
    };
    Command::ForeignEvidence {
        entry: entry.clone(),
        observer_epoch: w.observer,
        evidence: Box::new(evidence),
    }
}

pub(super) fn sre_phase_state(w: &World) -> PhaseState {
    w.state.status().phases[&AgentKind::Sre].state.clone()
}

#[test]
fn manual_change_counts_once_as_evidence_for_shadow_proposal() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Observe);
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 1)));
    let said = manual_change_evidence_command(&w, &id, true);
    assert_eq!(w.send(&observer(), said), Reply::Done);
    assert_eq!(
        (sre_phase_state(&w).episodes, sre_phase_state(&w).correct),
        (1, 1)
    );
    let kept = w.entry(&id).by_others.unwrap();
    assert_eq!(
        (kept.by.as_str(), kept.at),
        ("kubectl-rollout", w.now),
        "the manual change should be stored with its author and the coordinator's time"
    );
    let again = manual_change_evidence_command(&w, &id, false);
    assert_eq!(w.send(&observer(), again), Reply::Done);
    assert_eq!(
        (sre_phase_state(&w).episodes, sre_phase_state(&w).correct),
        (1, 1),
        "repeated evidence counts once"
    );
    let adjudication = Adjudication {
        incident: w.entry(&id).proposal.incident.clone(),
        opened_at: None,
        agent: AgentKind::Sre,
        episode: "another name for it".into(),
        correct: false,
        diagnosed: true,
        stated: None,
        by: String::new(),
        at: Timestamp(0),
    };
    w.send(&human(), Command::Adjudicate { adjudication });
    assert_eq!(
        sre_phase_state(&w).episodes,
        1,
        "an operator's verdict should not count the same incident again"
    );
}

#[test]
fn evidence_about_another_agent_does_not_replace_a_verdict() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Observe);
    let (id, _) = w.propose(resize_proposal(service("shop", 1)));
    let said = manual_change_evidence_command(&w, &id, true);
    assert_eq!(w.send(&observer(), said), Reply::Done);
    let adjudication = Adjudication {
        incident: w.entry(&id).proposal.incident.clone(),
        opened_at: None,
        agent: AgentKind::Sre,
        episode: "s1|memory_leak".into(),
        correct: false,
        diagnosed: true,
        stated: None,
        by: String::new(),
        at: Timestamp(0),
    };
    w.send(&human(), Command::Adjudicate { adjudication });
    assert_eq!(sre_phase_state(&w).episodes, 1);
}

#[test]
fn contradicting_change_counts_against_agent() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 1)));
    let said = manual_change_evidence_command(&w, &id, false);
    assert_eq!(w.send(&observer(), said), Reply::Done);
    assert_eq!(
        (sre_phase_state(&w).episodes, sre_phase_state(&w).correct),
        (1, 0)
    );
}

#[test]
fn evidence_needs_current_observer_and_unclaimed_entry() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Autonomous);
    let (id, _) = w.propose(memory_limit_proposal(service("shop", 1)));
    for who in [
        human(),
        actuator(),
        Principal::Agent(AgentKind::Sre),
        Principal::Observer("west".into()),
    ] {
        let said = manual_change_evidence_command(&w, &id, true);
        assert_eq!(refusal_rules(w.send(&who, said)), [L::NotAllowed], "{who}");
    }
    let mut deposed = manual_change_evidence_command(&w, &id, true);
    if let Command::ForeignEvidence { observer_epoch, .. } = &mut deposed {
        *observer_epoch = 0;
    }
    assert_eq!(refusal_rules(w.send(&observer(), deposed)), [L::NotAllowed]);
    w.claim(&id);
    let said = manual_change_evidence_command(&w, &id, true);
    assert_eq!(
        refusal_rules(w.send(&observer(), said)),
        [L::NotAllowed],
        "an action that Picket carried out should not count as independent evidence"
    );
    assert_eq!(sre_phase_state(&w).episodes, 0);
}
