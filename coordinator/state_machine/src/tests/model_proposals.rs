//! Proposals whose cause a language model named.

use super::foreign::{manual_change_evidence_command, sre_phase_state};
use super::guards::approve;
use super::workload_kinds::world_at_rule_level;
use super::world::*;
use crate::{Reply, RuleLevel, Settings};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Adjudication;
use picket_core::phase::{ModelRecord, Phase};
use picket_core::proposal::Proposal;

const SRE: Principal = Principal::Agent(AgentKind::Sre);

fn more_memory(n: usize) -> Proposal {
    memory_limit_proposal(service("shop", n))
}

pub(super) fn judge(w: &mut World, id: &EntryId, cause: &str, correct: bool) {
    let proposal = w.entry(id).proposal;
    let adjudication = Adjudication {
        incident: proposal.incident,
        opened_at: None,
        agent: proposal.agent,
        episode: format!("{}|{cause}", proposal.action.service),
        correct,
        diagnosed: cause != "abstained",
        stated: None,
        by: String::new(),
        at: w.now,
    };
    let reply = w.send(&human(), Command::Adjudicate { adjudication });
    assert_eq!(reply, Reply::Done);
}

#[test]
fn is_refused_below_level_thirteen_in_either_command() {
    let mut w = world_at_rule_level(RuleLevel(12));
    let proposal = Box::new(by_model(more_memory(1)));
    let plain = Command::Propose {
        proposal: proposal.clone(),
    };
    for command in [plain, Command::ProposeForModel { proposal }] {
        assert_eq!(refusal_rules(w.send(&SRE, command)), [L::NotAllowed]);
    }
    assert_eq!(w.state.entries(10), []);
}

#[test]
fn needs_approval_in_autonomous_and_its_harm_counts_against_the_agent() {
    let mut w = World::new();
    let proposal = Box::new(more_memory(1));
    let unmarked = w.send(&SRE, Command::ProposeForModel { proposal });
    assert_eq!(refusal_rules(unmarked), [L::Malformed]);

    let (id, _) = w.propose(by_model(more_memory(1)));
    assert_eq!(w.entry_state(&id), EntryState::AwaitingApproval);
    assert!(w.entry(&id).safeguard().unwrap().reason.contains("sage"));
    approve(&mut w, &id);
    w.claim(&id);
    w.report(&id, applied_report());
    w.grade(&id, regressed_outcome());
    // The undo needs no approval.
    w.claim(&w.entry(&id).child.unwrap());
    let known = sre_phase_state(&w);
    assert_eq!((known.episodes, known.correct), (1, 0));
    assert_eq!(known.models.unwrap().regressed, 1);
}

#[test]
fn low_confidence_is_left_to_the_approver() {
    let mut w = World::new();
    let unsure = Proposal {
        confidence: 0.4,
        ..more_memory(1)
    };
    assert_eq!(w.expect_denied(unsure.clone()), [L::Confidence]);
    let (id, _) = w.propose(by_model(unsure));
    assert_eq!(w.violated_rules(&id), [L::NeedsPerson, L::Confidence]);
    approve(&mut w, &id);
    w.claim(&id);
}

#[test]
fn verdicts_count_for_the_models_and_as_abstentions_of_the_agent() {
    let settings = Settings {
        judge_one_in: 1,
        ..demo_settings()
    };
    let mut w = World::with_settings_and_phase(settings, Phase::Observe);
    let ids = [1, 2, 3, 4].map(|n| w.propose(by_model(more_memory(n))).0);
    let due = &w.state.status().phases[&AgentKind::Sre].judgements_due;
    assert_eq!(due.len(), 0, "an unanswered one would count as wrong");

    judge(&mut w, &ids[0], "abstained", false);
    judge(&mut w, &ids[1], more_memory(2).cause.as_str(), true);
    let by_hand = manual_change_evidence_command(&w, &ids[2], true);
    assert_eq!(w.send(&observer(), by_hand), Reply::Done);
    // The agent's reasoner has named another cause since.
    judge(&mut w, &ids[3], "memory_leak", true);

    let known = sre_phase_state(&w);
    let expected = ModelRecord {
        episodes: 3,
        correct: 2,
        regressed: 0,
    };
    assert_eq!(known.models, Some(expected));
    assert_eq!((known.episodes, known.correct, known.abstained), (1, 1, 3));
}
