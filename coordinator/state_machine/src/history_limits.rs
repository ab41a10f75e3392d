//! Limits that depend on the history of a cluster: how many actions there were, how many failed,
//! whether an action reverses an earlier one, and whether the cluster was observed for long enough.

use crate::data::cluster::RecentAction;
use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::planted::{Fault, is_planted};
use crate::reply::Reply;
use crate::state::State;
use picket_core::action::Action;
use picket_core::coordination::BreakerView;
use picket_core::freeze::check_freezes;
use picket_core::ids::{AgentKind, ClusterName, EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::oscillation::reversal_reason;

/// Returns the freeze of the policy or of a team that covers the action.
pub(crate) fn freeze_violation(
    state: &State,
    agent: AgentKind,
    action: &Action,
) -> Option<Violation> {
    let now = state.now();
    let of_teams = state.policy_record.restrictions.iter();
    let freezes = state
        .settings
        .freezes
        .iter()
        .filter(|one| state.knows_selectors() || one.names_exactly(&action.service))
        .chain(of_teams.filter_map(|one| one.freeze_on(agent, action, now)));
    check_freezes(freezes, agent, action, now)
}

pub(crate) fn breaker_violation(state: &State, cluster: &ClusterName) -> Option<Violation> {
    let breaker = state.clusters.get(cluster)?.recent.breaker.as_ref()?;
    let is_forgotten =
        is_planted(Fault::BreakerClosesWithTime) && state.now().since_ms(breaker.since) > 60_000;
    let why = state.wording().breaker_open(cluster, &breaker.why);
    (!is_forgotten).then(|| Violation::new(LimitRule::BreakerOpen, None, why))
}

/// Returns the history-based limits that the action violates. The caller exempts undos.
pub(crate) fn find_violations(state: &State, entry: &Entry) -> Vec<Violation> {
    let (now, rules, action) = (
        state.now(),
        &state.settings.limits,
        entry.view.work.action(),
    );
    let looks =
        !(is_planted(Fault::FreezeOnlyAtProposal) && entry.view.state == EntryState::Permitted);
    let frozen = freeze_violation(state, entry.agent(), action);
    let mut broken = state.worded(frozen.filter(|_| looks));
    let cluster = entry.cluster();
    let Some(recent) = state.clusters.get(cluster).map(|book| &book.recent) else {
        return broken;
    };
    broken.extend(breaker_violation(state, cluster));
    let hour_ago = now.plus_ms(-state.settings.hour_ms);
    let acts = recent.acts.iter().filter(|act| act.at > hour_ago).count();
    if acts >= rules.max_actions_per_hour as usize {
        let why = state
            .wording()
            .rate_limit(acts, cluster, rules.max_actions_per_hour);
        broken.push(Violation::new(LimitRule::RateLimit, None, why));
    }
    let watched_ms = recent.watched_since.map_or(0, |since| now.since_ms(since));
    if watched_ms < rules.warmup_ms {
        let why = state
            .wording()
            .warming_up(cluster, watched_ms / 1000, rules.warmup_ms / 1000);
        broken.push(Violation::new(LimitRule::ColdStart, None, why));
    }
    broken
}

/// Returns a violation if the action reverses another action of the last hour. It then needs an
/// operator's approval.
pub(crate) fn oscillation_violation(state: &State, entry: &Entry) -> Option<Violation> {
    if entry.is_undo() {
        return None;
    }
    let action = entry.view.work.action();
    let recent = &state.clusters.get(entry.cluster())?.recent;
    let hour_ago = state.now().plus_ms(-state.settings.hour_ms);
    let parts = action.parts();
    let acts = recent.acts.iter().rev();
    let here =
        acts.filter(|act| act.at > hour_ago && act.service.namespace == action.service.namespace);
    let mut earlier = here.flat_map(|act| {
        let (service, remediation) = (act.service.clone(), act.remediation.clone());
        Action {
            service,
            remediation,
        }
        .parts()
    });
    let why = earlier.find_map(|done| {
        let mut same = parts.iter().filter(|part| part.service == done.service);
        let why = same.find_map(|part| {
            reversal_reason(&part.remediation, &done.remediation, state.wording())
        })?;
        Some(state.wording().oscillation(&done.service, why))
    })?;
    Some(Violation::new(LimitRule::Oscillation, None, why))
}

/// Adds a claimed action to the cluster's history of the last hour, unless it is an undo.
pub(crate) fn record_claim(state: &mut State, id: &EntryId) {
    let (now, hour_ms) = (state.now(), state.settings.hour_ms);
    let Some(entry) = state.entries.get(id).filter(|entry| !entry.is_undo()) else {
        return;
    };
    let action = entry.view.work.action();
    let agent = (state.rule_level() >= RuleLevel::AGENT_POLICIES).then_some(entry.agent());
    if let Some(book) = state.clusters.get_mut(entry.cluster()) {
        book.recent.acts.push_back(RecentAction {
            at: now,
            service: action.service.clone(),
            remediation: action.remediation.clone(),
            agent,
        });
        book.recent.prune(now.plus_ms(-hour_ms));
    }
}

/// Records that a claimed action has changed to state `to`. Too many failures within an hour open
/// the breaker, because they show that Picket's assumptions about the cluster are wrong.
pub(crate) fn record_outcome(state: &mut State, cluster: &ClusterName, to: EntryState) {
    let wording = state.wording();
    let is_bad = matches!(
        to,
        EntryState::Undoing
            | EntryState::Inconclusive
            | EntryState::Indeterminate
            | EntryState::UndoFailed
    );
    if !is_bad {
        return;
    }
    let (now, hour_ms, most) = (
        state.now(),
        state.settings.hour_ms,
        state.settings.limits.breaker_failures as usize,
    );
    let Some(book) = state.clusters.get_mut(cluster) else {
        return;
    };
    book.recent.failures.push_back(now);
    book.recent.prune(now.plus_ms(-hour_ms));
    let failures = book.recent.failures.len();
    if failures >= most && book.recent.breaker.is_none() {
        let why = wording.breaker_cause(failures).into();
        book.recent.breaker = Some(BreakerView { since: now, why });
    }
}

/// Closes the cluster's circuit breaker at an operator's request.
pub(crate) fn reset_breaker(state: &mut State, who: &Principal, cluster: &ClusterName) -> Reply {
    let Some(book) = state.clusters.get_mut(cluster) else {
        return Reply::refused(
            LimitRule::NotAllowed,
            state.wording().no_breaker(who, cluster),
        );
    };
    book.recent.breaker = None;
    book.recent.failures.clear();
    Reply::Done
}
