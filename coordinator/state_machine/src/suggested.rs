//! The limits of the actions that language models suggest. They exist from
//! [`RuleLevel::SUGGESTIONS`] on.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::state::State;
use crate::{bounds, denials, facts, ledger, preview, suggested_amounts, suggesters};
use picket_core::access::UserKind;
use picket_core::action::Action;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::ledger::{EntryState, LedgerEvent};
use picket_core::limits::{LimitRule, Violation};
use picket_core::origin::Origin;
use picket_core::requested::check_requested;
use picket_core::suggested::{Suggester, Suggestion, SuggestionRequest};

/// Suggestions may fill one part in this many of the ledger, so that they never crowd out a repair.
const LEDGER_PARTS: usize = 16;

pub(crate) fn is_model(who: &Principal) -> bool {
    matches!(who, Principal::User(user) if user.kind == UserKind::Model)
}

/// Without sign-in, whoever can suggest could also approve. Only a demonstration accepts that.
pub(crate) fn may_suggest(state: &State, who: &Principal) -> bool {
    match who {
        Principal::Agent(kind) => *kind == AgentKind::Sre,
        Principal::Human(_) => state.settings.demonstration,
        _ => is_model(who),
    }
}

/// Returns the model's part in the entry.
pub(crate) fn attribute(who: &Principal, suggestion: &SuggestionRequest) -> Suggestion {
    let token = match who {
        Principal::User(user) => user.owner_and_token(),
        _ => None,
    };
    let (owner, name) = match token {
        Some((owner, name)) => (owner.to_string(), name),
        None => (who.to_string(), suggestion.model.as_str()),
    };
    let by = Suggester {
        // Another spelling of an address must not escape a suspension.
        owner: owner.to_ascii_lowercase(),
        name: name.to_owned(),
    };
    let reason = suggestion.request.why.clone();
    Suggestion { by, reason }
}

/// Adds what refuses only a new suggestion.
pub(crate) fn examine(state: &State, entry: &Entry, refusals: &mut Vec<Violation>) {
    // The other reasons would only mislead.
    if !state.settings.allow_suggestions {
        *refusals = violation(state, entry).into_iter().collect();
        return;
    }
    let action = entry.view.work.action();
    refusals.extend(open_violation(state, action));
    refusals.extend(denials::violation_for_models(state, action));
    refusals.extend(suggesters::rate_violation(state, entry));
}

fn open_entries(state: &State) -> impl Iterator<Item = &Entry> + Clone {
    let open = state.open.iter().filter_map(|id| state.entries.get(id));
    open.filter(|e| e.view.state != EntryState::Inconclusive)
}

fn open_violation(state: &State, action: &Action) -> Option<Violation> {
    let (wording, service) = (state.wording(), &action.service);
    let mut suggestions = open_entries(state).filter(|e| e.view.is_only_suggested());
    let max = state.settings.entries_open_max.div_ceil(LEDGER_PARTS);
    if suggestions.clone().count() >= max {
        let why = wording.too_many_open_suggestions(max);
        return Some(bounds::capacity_violation(why));
    }
    let why = match suggestions.find(|e| e.view.work.action().service == *service) {
        Some(other) => wording.suggestion_is_open(other.id(), service),
        None => {
            let is_same = |e: &&Entry| e.is_before_claim() && e.view.work.action() == action;
            wording.offered_already(open_entries(state).find(is_same)?.id())
        }
    };
    Some(Violation::new(LimitRule::TargetBusy, None, why))
}

/// Takes the place of the manifest in every check of the limits, up to the claim.
pub(crate) fn violation(state: &State, entry: &Entry) -> Option<Violation> {
    use LimitRule as L;
    let (action, wording) = (entry.view.work.action(), state.wording());
    let (owner, service) = (&entry.view.suggestion.as_ref()?.by.owner, &action.service);
    let known = facts::of_service(state, service);
    let (rule, why) = if !state.settings.allow_suggestions {
        (L::UserPolicy, wording.suggestions_not_allowed())
    } else if state.suggestions.view.suspended.contains_key(owner) {
        (L::NotAllowed, wording.suggester_suspended(owner))
    } else if let Some(role) = unable_role(state, &service.cluster) {
        let why = wording.cannot_take_suggestions(role, &service.cluster);
        (L::NotPossible, why)
    } else if !known.is_some_and(|known| known.is_harmed) {
        (L::NotNeeded, wording.suggestion_without_harm(service))
    } else if !Origin::Suggestion.kinds().contains(&action.kind()) {
        (L::NotAllowed, wording.not_suggestible(action.kind()))
    } else {
        let is_requestable = Origin::Request.kinds().contains(&action.kind());
        return suggested_amounts::violation(state, action)
            .or_else(|| check_requested(action, known).filter(|_| is_requestable));
    };
    Some(Violation::new(rule, None, why))
}

/// An older observer would not grade a suggestion, and an older actuator would push it to git at once.
fn unable_role(state: &State, cluster: &ClusterName) -> Option<&'static str> {
    if state.rule_level() >= RuleLevel::ASSUMED_ABILITIES {
        return None;
    }
    let book = state.clusters.get(cluster)?;
    let roles = [
        ("observer", book.observer_epoch),
        ("actuator", book.actuator_epoch),
    ];
    let mut unable = roles.into_iter();
    let unable = unable.find(|(_, epoch)| !book.able_to_suggest.contains(epoch));
    unable.map(|(role, _)| role)
}

/// Ends the suggestions that can no longer run, so that nobody is asked to approve them.
pub(crate) fn cancel_outdated(state: &mut State) {
    if state.rule_level() < RuleLevel::SUGGESTIONS {
        return;
    }
    let waiting = open_entries(state).filter(|e| {
        // A merged pull request must still get its grade.
        e.view.suggestion.is_some() && e.is_before_claim() && e.view.merged_request().is_none()
    });
    let outdated = waiting.filter_map(|e| {
        let service = &e.view.work.action().service;
        let why = match facts::of_service(state, service) {
            Some(known) if !known.is_harmed && state.settings.allow_suggestions => {
                state.wording().harm_has_ended(service)
            }
            _ => violation(state, e)?.message(),
        };
        let reason = Violation::new(LimitRule::NotNeeded, None, why);
        let is_news = e.view.violations != [reason.clone()];
        is_news.then(|| (e.id().clone(), e.view.pull_request().is_some(), reason))
    });
    let outdated: Vec<_> = outdated.collect();
    for (id, has_pull_request, reason) in outdated {
        if has_pull_request {
            preview::withdraw_request(state, &id, reason);
        } else {
            _ = ledger::transition_with(state, &id, LedgerEvent::Cancel, |e| {
                e.view.violations = vec![reason]
            });
        }
    }
}
