//! Proposals whose cause a language model named.

use super::*;
use picket_core::phase::ModelRecord;

pub(super) fn judge(w: &mut World, id: &EntryId, cause: &str, correct: bool) {
    let proposal = w.entry(id).proposal;
    let episode = format!("{}|{cause}", proposal.action.service);
    let mut adjudication = verdict(proposal.incident, &episode, correct);
    adjudication.diagnosed = cause != "abstained";
    assert_eq!(w.judge(adjudication), Reply::Done);
}

#[test]
fn is_refused_below_level_thirteen_in_either_command() {
    let mut w = World::at_level(RuleLevel(12));
    let proposal = Box::new(by_model(more_memory(1)));
    let plain = Command::Propose {
        proposal: proposal.clone(),
    };
    for command in [plain, Command::ProposeForModel { proposal }] {
        w.expect_refused(&SRE, command, L::NotAllowed);
    }
    assert_eq!(w.state.entries(10), []);
}

#[test]
fn needs_approval_in_autonomous_and_its_harm_counts_against_the_agent() {
    let mut w = World::new();
    let proposal = Box::new(more_memory(1));
    w.expect_refused(&SRE, Command::ProposeForModel { proposal }, L::Malformed);

    let id = w.expect_asked(by_model(more_memory(1)));
    assert!(w.entry(&id).safeguard().unwrap().reason.contains("sage"));
    w.approve_and_refresh(&id);
    w.carry_out(&id);
    w.grade(&id, regressed_outcome());
    // The undo needs no approval.
    w.claim(&w.entry(&id).child.unwrap());
    let known = w.sre_phase_state();
    assert_eq!((known.episodes, known.correct), (1, 0));
    assert_eq!(known.models.unwrap().regressed, 1);
}

#[test]
fn low_confidence_is_left_to_the_approver() {
    let mut w = World::new();
    let unsure = with_confidence(0.4, more_memory(1));
    assert_eq!(w.expect_denied(unsure.clone()), [L::Confidence]);
    let (id, _) = w.propose(by_model(unsure));
    assert_eq!(w.violated_rules(&id), [L::NeedsPerson, L::Confidence]);
    w.approve_and_refresh(&id);
    w.claim(&id);
}

#[test]
fn verdicts_count_for_the_models_and_as_abstentions_of_the_agent() {
    let mut w = World::in_phase_with(Phase::Observe, |settings| settings.judge_one_in = 1);
    let ids = [1, 2, 3, 4].map(|n| w.propose(by_model(more_memory(n))).0);
    let due = &w.state.status().phases[&AgentKind::Sre].judgements_due;
    assert_eq!(due.len(), 0, "an unanswered one would count as wrong");

    judge(&mut w, &ids[0], "abstained", false);
    judge(&mut w, &ids[1], more_memory(2).cause.as_str(), true);
    let by_hand = manual_change_command(&ids[2], w.observer, true);
    w.expect_done(&observer(), by_hand);
    // The agent's reasoner has named another cause since.
    judge(&mut w, &ids[3], "memory_leak", true);

    let known = w.sre_phase_state();
    let expected = ModelRecord {
        episodes: 3,
        correct: 2,
        regressed: 0,
    };
    assert_eq!(known.models, Some(expected));
    assert_eq!((known.episodes, known.correct, known.abstained), (1, 1, 3));
}
