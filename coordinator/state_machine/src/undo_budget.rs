//! Budget checks for an undo whose original action has already released its share of the disruption
//! budget (I4).

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{budget, facts};
use picket_core::action::RemediationKind;
use picket_core::limits::{LimitRule, Violation, check_budget};

/// Returns the number of pods that the undo takes down. Lifting a quarantine brings pods back and
/// takes none, so that it is always possible.
pub(crate) fn undo_pod_cost(state: &State, parent: &Entry) -> u32 {
    let lifts = parent.view.work.action().kind() == RemediationKind::Quarantine;
    if lifts && state.rule_level() >= RuleLevel::FOURTH {
        0
    } else {
        parent.view.cost_pods
    }
}

/// Checks that the disruption budget has room for the undo of an action that has already released
/// its reservation.
pub(crate) fn check_budget_allows_undo(state: &State, entry: &Entry) -> Result<(), Violation> {
    let (cluster, cost) = (entry.cluster(), undo_pod_cost(state, entry));
    if cost == 0 && entry.view.cost_pods > 0 {
        return Ok(());
    }
    let old = |why: String| Violation::new(LimitRule::StaleFacts, None, why);
    let Some(known) = state.clusters.get(cluster).and_then(|b| b.facts.as_ref()) else {
        return Err(old(state.wording().no_facts(cluster)));
    };
    // Pods of an action that has just released its reservation may still be down. Older cluster
    // facts attribute them to Picket, so the disruption budget would not count them at all [M10].
    if !facts::were_read_after_budget_release(state, cluster)
        && !is_planted(Fault::UndoAnewOnOldFacts)
    {
        return Err(old(state.wording().facts_predate_last_action(cluster)));
    }
    let reserved = budget::total_reservations(state, cluster, Some(entry.id()));
    let broken = check_budget(
        &state.settings.limits,
        budget::fleet_totals_at_rule_level(state.rule_level(), known),
        entry.view.work.action(),
        cost,
        &reserved,
        state.wording(),
    );
    match broken.into_iter().next() {
        None => Ok(()),
        Some(violation) if state.rule_level() < RuleLevel::FIFTH => Err(violation),
        Some(violation) => {
            Err(violation.with_setting_name(entry.view.work.action().kind(), state.wording()))
        }
    }
}

/// Returns why the disruption budget does not yet allow a queued undo, if neither the undo nor the
/// original action has a reservation. `None` for all other undos.
pub(crate) fn budget_violation(state: &State, entry: &Entry) -> Option<Violation> {
    let parent = entry
        .view
        .parent
        .as_ref()
        .and_then(|parent| state.entries.get(parent))?;
    if parent.reserves_budget() || entry.reserves_budget() || state.rule_level() < RuleLevel::FOURTH
    {
        return None;
    }
    check_budget_allows_undo(state, parent).err()
}
