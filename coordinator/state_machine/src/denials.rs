//! A person's denial is final for an incident: no agent can propose that kind of action on that
//! workload again.
//!
//! The ledger removes ended entries when there are too many, so a busy hour could remove a denial
//! while its incident continues. Therefore denials are kept here.

use crate::level::RuleLevel;
use crate::state::State;
use picket_core::action::{Action, RemediationKind};
use picket_core::ids::{EntryId, IncidentId, Principal, ServiceId};
use picket_core::limits::{LimitRule, Violation};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// A denial is removed if it was not repeated, and the action was not proposed, for this long.
pub(crate) const RETENTION_MS: i64 = 7 * 24 * 3_600_000;
/// Maximum number of denials. Beyond it, the oldest is removed.
const DENIALS_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Denial {
    incident: IncidentId,
    service: ServiceId,
    kind: RemediationKind,
    by: String,
    /// Time of the denial, or of the last proposal that it refused.
    at: Timestamp,
}

impl Denial {
    fn matches(&self, incident: &IncidentId, action: &Action) -> bool {
        self.incident == *incident && self.service == action.service && self.kind == action.kind()
    }
}

/// The denials, ordered by `at`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Denials(VecDeque<Denial>);

impl Denials {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn take(&mut self, incident: &IncidentId, action: &Action) -> Option<Denial> {
        let place = self.0.iter().position(|denial| denial.matches(incident, action))?;
        self.0.remove(place)
    }

    fn put(&mut self, denial: Denial) {
        self.0.push_back(denial);
        if self.0.len() > DENIALS_MAX {
            self.0.pop_front();
        }
    }
}

/// Records that a person has denied an entry.
pub(crate) fn record(state: &mut State, id: &EntryId, who: &Principal) {
    if state.rule_level() < RuleLevel::SECOND {
        return;
    }
    let Some(entry) = state.entries.get(id).filter(|entry| !entry.is_undo()) else { return };
    let (incident, action) = (entry.view.proposal.incident.clone(), entry.view.work.action().clone());
    state.denials.take(&incident, &action);
    let (kind, by, at) = (action.kind(), who.to_string(), state.now());
    state.denials.put(Denial { incident, service: action.service, kind, by, at });
}

/// Returns the violation if a person has denied this action for the incident. The denial is then
/// kept for the full time again.
pub(crate) fn check_and_refresh(state: &mut State, incident: &IncidentId, action: &Action) -> Option<Violation> {
    if state.rule_level() < RuleLevel::SECOND {
        return None;
    }
    prune(state);
    let denial = state.denials.take(incident, action)?;
    let why = format!("{} denied {} on {} for {incident}", denial.by, denial.kind, denial.service);
    state.denials.put(Denial { at: state.now(), ..denial });
    Some(Violation::new(LimitRule::DeniedBefore, None, why))
}

/// Removes denials that are too old.
pub(crate) fn prune(state: &mut State) {
    let now = state.now();
    while state.denials.0.front().is_some_and(|denial| now.since_ms(denial.at) >= RETENTION_MS) {
        state.denials.0.pop_front();
    }
}
