//! Remembers who has judged which incident, so that each counts once. It applies from
//! [`RuleLevel::SINGLE_VERDICTS`] on.

use crate::data::phases::FirstVerdict;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use picket_core::action::Digest;
use picket_core::ids::Principal;
use picket_core::limits::LimitRule;
use picket_core::outcome::Adjudication;

/// Keeps the snapshot small. For an older verdict, the dashboard asks the store before it sends another.
const VERDICTS_MAX: usize = 4096;

/// Answers a verdict on an incident that has one already. Repeating the first is no mistake.
pub(crate) fn answer_if_judged(state: &State, new: &Adjudication) -> Option<Reply> {
    let incident = Digest::of(new.incident.as_str().as_bytes());
    let first = state.phases.verdicts.iter().rfind(|known| {
        known.incident == incident
            && known.agent == new.agent
            && new.opened_at.is_none_or(|opened_at| known.at >= opened_at)
    })?;
    if first.correct == new.correct && first.episode == new.episode {
        return Some(Reply::Done);
    }
    let verdict = if first.correct { "right" } else { "wrong" };
    let why = state.wording().already_judged(first.by.as_str(), verdict);
    Some(Reply::refused(LimitRule::NotAllowed, why))
}

pub(crate) fn remember(state: &mut State, who: &Principal, verdict: &Adjudication) {
    if state.rule_level() < RuleLevel::SINGLE_VERDICTS {
        return;
    }
    // An agent's clock may be ahead, and its incident must not seem to have opened after the verdict.
    let at = state.now().max(verdict.opened_at.unwrap_or_default());
    let all = &mut state.phases.verdicts;
    if all.len() >= VERDICTS_MAX {
        all.pop_front();
    }
    all.push_back(FirstVerdict {
        incident: Digest::of(verdict.incident.as_str().as_bytes()),
        agent: verdict.agent,
        episode: verdict.episode.clone(),
        correct: verdict.correct,
        by: who.to_string(),
        at,
    });
}
