//! Records the phases and grants that STOP takes, so that an admin can restore them in one step.
//! Anyone may set STOP, and a false alarm must not cost what took weeks to earn.
//!
//! An event that would have ended one of them, had STOP not come first, bars the step.

use crate::authority;
use crate::data::phases::{TakenAutonomy, TakenByStop};
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::limits::{LimitRule, Message};
use picket_core::phase::{HeldAutonomy, Phase, PhaseState};
use std::collections::BTreeMap;

/// Returns the record for a STOP that is about to be set. While STOP is set, another one takes
/// nothing, so the record stays. A later one keeps what could still have been restored.
pub(crate) fn before_stop(state: &State) -> Option<TakenByStop> {
    if state.stop.set || state.rule_level() < RuleLevel::RESTORABLE_AUTONOMY {
        return state.phases.taken.clone();
    }
    let mut all = state.phases.by_agent.clone();
    if state.rule_level() >= RuleLevel::LASTING_STOP_RECORD && barred(state).is_none() {
        for (agent, held) in all_taken(state) {
            give_back(all.entry(*agent).or_default(), held.clone());
        }
    }
    let from: BTreeMap<_, _> = all
        .into_iter()
        .filter(|(_, known)| known.phase > Phase::Observe || !known.assist_in.is_empty())
        .map(|(agent, known)| {
            let held = TakenAutonomy {
                phase: known.phase,
                by_fiat: known.by_fiat,
                promoted_under: known.promoted_under,
                assist_in: known.assist_in,
            };
            (agent, held)
        })
        .collect();
    (!from.is_empty()).then_some(TakenByStop { from, barred: None })
}

/// Lowers nothing that the agent has gained since. Returns true if its phase has risen.
fn give_back(known: &mut PhaseState, held: TakenAutonomy) -> bool {
    let rises = held.phase > known.phase;
    if rises {
        known.phase = held.phase;
        known.by_fiat = held.by_fiat;
        known.promoted_under = held.promoted_under;
    }
    for (cluster, grant) in held.assist_in {
        known.assist_in.entry(cluster).or_insert(grant);
    }
    rises
}

fn all_taken(state: &State) -> impl Iterator<Item = (&AgentKind, &TakenAutonomy)> {
    state.phases.taken.iter().flat_map(|taken| &taken.from)
}

/// Returns what STOP took and no promotion or grant has brought back.
pub(crate) fn still_missing(state: &State) -> Vec<HeldAutonomy> {
    let missing = all_taken(state).filter_map(|(agent, held)| {
        let known = state.phases.by_agent.get(agent)?;
        let clusters = held.assist_in.keys();
        let lost = clusters.filter(|cluster| !known.assist_in.contains_key(*cluster));
        Some(HeldAutonomy {
            agent: *agent,
            phase: if held.phase > known.phase {
                held.phase
            } else {
                Phase::Observe
            },
            assist_in: lost.cloned().collect(),
        })
    });
    missing.filter(|held| !held.is_empty()).collect()
}

pub(crate) fn barred(state: &State) -> Option<Message> {
    state.phases.taken.as_ref()?.barred.clone()
}

pub(crate) fn bar(state: &mut State, why: Message) {
    if let Some(taken) = &mut state.phases.taken {
        taken.barred.get_or_insert(why);
    }
}

/// Bars the step if STOP took anything from this agent.
pub(crate) fn bar_for_agent(state: &mut State, agent: AgentKind, why: Message) {
    if all_taken(state).any(|(of, _)| *of == agent) {
        bar(state, why);
    }
}

/// Bars the step if it would undo this demotion, even one of an agent that is still in Observe.
pub(crate) fn bar_after_demotion(state: &mut State, agent: AgentKind, to: Phase) {
    if all_taken(state).any(|(of, held)| *of == agent && held.phase > to) {
        bar(state, state.wording().demotion_since_stop(agent));
    }
}

/// Bars the step if STOP took a grant in this cluster, where grants have now been ended.
pub(crate) fn bar_for_cluster(state: &mut State, cluster: &ClusterName) {
    if all_taken(state).any(|(_, held)| held.assist_in.contains_key(cluster)) {
        bar(state, state.wording().grants_ended_since_stop(cluster));
    }
}

/// Restores what STOP took, unless it was set again since this epoch.
pub(crate) fn restore(state: &mut State, who: &Principal, shown: u64, why: &str) -> Reply {
    if let Err(violation) = authority::check_shown_stop_epoch(state, shown) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let (wording, now) = (state.wording(), state.now());
    if state.stop.set {
        return Reply::refused(LimitRule::Stopped, wording.stop_is_set(&state.stop.by));
    }
    if still_missing(state).is_empty() {
        return Reply::refused(LimitRule::NotAllowed, wording.nothing_to_restore());
    }
    if let Some(why) = barred(state) {
        return Reply::refused(LimitRule::NotAllowed, wording.not_restorable(why));
    }
    let taken = state.phases.taken.take();
    for (agent, held) in taken.into_iter().flat_map(|taken| taken.from) {
        let known = state.phases.by_agent.entry(agent).or_default();
        if give_back(known, held) {
            known.since = now;
            known.because = format!("{who} restored it after STOP: {why}");
        }
    }
    Reply::Done
}
