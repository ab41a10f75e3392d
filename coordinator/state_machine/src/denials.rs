//! Once an operator denies an action, no agent can propose that kind of action on that workload
//! again for the same incident, until a person asks again.
//!
//! The ledger removes ended entries when there are too many, so a busy hour could remove a denial
//! while its incident continues. Therefore denials are kept here.

use crate::data::denials::Denial;
use crate::data::steering::Halt;
use crate::level::RuleLevel;
use crate::second_offer;
use crate::state::State;
use picket_core::access::{Permission, Target};
use picket_core::action::Action;
use picket_core::ids::{EntryId, IncidentId, Principal};
use picket_core::limits::{LimitRule, Violation};
use picket_core::steering::IncidentRef;
use picket_core::time::DAY_MS;

/// A denial is forgotten after this long without another denial or proposal of the same action.
pub(crate) const RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// A denied suggestion is recorded under this incident, so that it binds no agent's own offer.
const SUGGESTIONS: &str = "(suggestions)";

/// Records that an operator has denied an entry.
pub(crate) fn record_denial(state: &mut State, id: &EntryId, who: &Principal) {
    if state.rule_level() < RuleLevel::FINAL_DENIALS {
        return;
    }
    let Some(entry) = state.entries.get(id).filter(|entry| !entry.is_undo()) else {
        return;
    };
    let incident = match entry.view.suggestion {
        Some(_) => SUGGESTIONS.into(),
        None => entry.view.proposal.incident.clone(),
    };
    let action = entry.view.work.action().clone();
    state.denials.remove_matching(&incident, &action);
    let (kind, by, at) = (action.kind(), who.to_string(), state.now());
    state.denials.push_and_evict_oldest(Denial {
        incident,
        service: action.service,
        kind,
        by,
        at,
    });
}

/// Returns a violation if an operator has denied this action for the incident, and restarts the
/// denial's retention period.
pub(crate) fn check_denial_and_extend_retention(
    state: &mut State,
    incident: &IncidentId,
    action: &Action,
) -> Option<Violation> {
    if state.rule_level() < RuleLevel::FINAL_DENIALS {
        return None;
    }
    prune(state);
    let denial = state.denials.remove_matching(incident, action)?;
    let why = state
        .wording()
        .denied_before(&denial.by, denial.kind, &denial.service, incident);
    state.denials.push_and_evict_oldest(Denial {
        at: state.now(),
        ..denial
    });
    Some(Violation::new(LimitRule::DeniedBefore, None, why))
}

/// Returns a violation if a person has denied this kind of action on the workload within a day,
/// whoever proposed it and for whichever incident.
pub(crate) fn violation_for_models(state: &State, action: &Action) -> Option<Violation> {
    recent_denial(state, action, |_| true)
}

/// The same, if what the person denied was a suggestion.
pub(crate) fn violation_of_denied_suggestion(state: &State, action: &Action) -> Option<Violation> {
    recent_denial(state, action, |denial| {
        denial.incident.as_str() == SUGGESTIONS
    })
}

fn recent_denial(
    state: &State,
    action: &Action,
    counts: impl Fn(&Denial) -> bool,
) -> Option<Violation> {
    let (service, kind) = (&action.service, action.kind());
    let mut all = state.denials.0.iter();
    let is_denied = all.any(|denial| {
        denial.service == *service
            && denial.kind == kind
            && state.now().since_ms(denial.at) < DAY_MS
            && counts(denial)
    });
    is_denied.then(|| {
        let why = state.wording().suggestion_denied_before(kind, service);
        Violation::new(LimitRule::DeniedBefore, None, why)
    })
}

/// Lifts the incident's denials in the namespaces of the person's role. The actions then need approval.
pub(crate) fn lift(state: &mut State, who: &Principal, incident: &IncidentRef) {
    let access = state.access_of(who);
    for denial in std::mem::take(&mut state.denials.0) {
        let target = Target::service(&denial.service).of_agent(incident.agent);
        if denial.incident == incident.id && access.may(Permission::Judge, &target) {
            second_offer::demand_approval(state, denial.service, denial.kind, Halt::Denial);
        } else {
            state.denials.0.push_back(denial);
        }
    }
}

/// Removes denials that are too old.
pub(crate) fn prune(state: &mut State) {
    let now = state.now();
    while state
        .denials
        .0
        .front()
        .is_some_and(|denial| now.since_ms(denial.at) >= RETENTION_MS)
    {
        state.denials.0.pop_front();
    }
}
