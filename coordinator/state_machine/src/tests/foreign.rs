//! Manual changes by operators count as evidence for or against Picket's proposals.

use super::*;

#[test]
fn manual_change_counts_once_as_evidence_for_shadow_proposal() {
    let mut w = World::in_phase(Phase::Observe);
    let (id, _) = w.propose(more_memory(1));
    let said = manual_change_command(&id, w.observer, true);
    w.expect_done(&observer(), said);
    assert_eq!(w.sre_record(), (1, 1));
    let kept = w.entry(&id).by_others.unwrap();
    assert_eq!(
        (kept.by.as_str(), kept.at),
        ("kubectl-rollout", w.now),
        "the manual change should be stored with its author and the coordinator's time"
    );
    let again = manual_change_command(&id, w.observer, false);
    w.expect_done(&observer(), again);
    assert_eq!(w.sre_record(), (1, 1), "repeated evidence counts once");
    let incident = w.entry(&id).proposal.incident;
    w.judge(verdict(incident, "another name for it", false));
    assert_eq!(
        w.sre_phase_state().episodes,
        1,
        "an operator's verdict should not count the same incident again"
    );
}

#[test]
fn evidence_about_another_agent_does_not_replace_a_verdict() {
    let mut w = World::in_phase(Phase::Observe);
    let (id, _) = w.propose(resize_proposal(service("shop", 1)));
    let said = manual_change_command(&id, w.observer, true);
    w.expect_done(&observer(), said);
    let incident = w.entry(&id).proposal.incident;
    w.judge(verdict(incident, "s1|memory_leak", false));
    assert_eq!(w.sre_phase_state().episodes, 1);
}

#[test]
fn contradicting_change_counts_against_agent() {
    let (mut w, id) = World::awaiting_approval();
    let said = manual_change_command(&id, w.observer, false);
    w.expect_done(&observer(), said);
    assert_eq!(w.sre_record(), (1, 0));
}

#[test]
fn evidence_needs_current_observer_and_unclaimed_entry() {
    let mut w = World::new();
    let (id, _) = w.propose(more_memory(1));
    for who in [human(), actuator(), SRE, Principal::Observer("west".into())] {
        let said = manual_change_command(&id, w.observer, true);
        w.expect_refused(&who, said, L::NotAllowed);
    }
    let deposed = manual_change_command(&id, 0, true);
    w.expect_refused(&observer(), deposed, L::NotAllowed);
    w.claim(&id);
    let said = manual_change_command(&id, w.observer, true);
    assert_eq!(
        refusal_rules(w.send(&observer(), said)),
        [L::NotAllowed],
        "an action that Picket carried out should not count as independent evidence"
    );
    assert_eq!(w.sre_phase_state().episodes, 0);
}
