//! Lets suggestions move replicas and resources only upwards, and only so far in a day. No policy
//! widens this.

use crate::data::suggestions::RaisedAmount;
use crate::facts;
use crate::state::State;
use picket_core::action::{Action, Remediation};
use picket_core::ids::EntryId;
use picket_core::limits::{LimitRule, Violation};
use picket_core::requests::Requested;
use picket_core::suggested::GROWTH_FACTOR_MAX;
use picket_core::time::DAY_MS;

/// One amount that an action sets.
struct Step {
    what: String,
    /// `None` if it is not set, or not known.
    from: Option<u64>,
    to: u64,
    /// `None` for replicas.
    unit: Option<Requested>,
}

/// The actuator checks the `from` of a request, and the observer reports the others.
fn steps(state: &State, action: &Action) -> Vec<Step> {
    let known = facts::of_service(state, &action.service);
    match &action.remediation {
        Remediation::Scale { replicas, .. } => vec![Step {
            what: "replicas".to_owned(),
            from: known.map(|known| known.desired.into()),
            to: (*replicas).into(),
            unit: None,
        }],
        Remediation::SetMemoryLimit {
            container,
            limit_bytes,
        } => vec![Step {
            what: format!("limit/{container}"),
            from: known.and_then(|known| known.memory_limits.get(container).copied()),
            to: *limit_bytes,
            unit: Some(Requested::Memory),
        }],
        other => {
            let changes = other.request_changes().iter();
            let steps = changes.map(|change| Step {
                what: format!("{}/{}", change.resource.key(), change.container),
                from: Some(change.from),
                to: change.to,
                unit: Some(change.resource),
            });
            steps.collect()
        }
    }
}

pub(crate) fn violation(state: &State, action: &Action) -> Option<Violation> {
    let why = steps(state, action).into_iter().find_map(|step| {
        let Some(from) = step.from.filter(|from| *from < step.to) else {
            return Some(state.wording().suggestion_lowers());
        };
        let earlier = state.suggestions.raised.iter().filter(|raised| {
            raised.service == action.service
                && raised.what == step.what
                && state.now().since_ms(raised.at) < DAY_MS
        });
        let lowest = earlier.map(|raised| raised.from).fold(from, u64::min);
        let most = lowest.max(1).saturating_mul(GROWTH_FACTOR_MAX);
        let shown = step
            .unit
            .map_or_else(|| most.to_string(), |unit| unit.format(most));
        (step.to > most).then(|| {
            state
                .wording()
                .suggestion_too_large(GROWTH_FACTOR_MAX, shown)
        })
    })?;
    Some(Violation::new(LimitRule::NotAllowed, None, why))
}

/// Records the amounts before a suggestion whose action begins, or whose pull request opens.
pub(crate) fn record(state: &mut State, id: &EntryId) {
    let Some(entry) = state
        .entries
        .get(id)
        .filter(|e| e.view.suggestion.is_some())
    else {
        return;
    };
    let (action, at) = (entry.view.work.action(), state.now());
    let steps = steps(state, action).into_iter();
    let raised = steps.map(|step| RaisedAmount {
        at,
        service: action.service.clone(),
        what: step.what,
        from: step.from.unwrap_or_default(),
    });
    let raised: Vec<_> = raised.collect();
    let all = &mut state.suggestions.raised;
    all.retain(|earlier| at.since_ms(earlier.at) < DAY_MS);
    all.extend(raised);
}
