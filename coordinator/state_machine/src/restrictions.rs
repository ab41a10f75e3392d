//! Adds and ends the freezes and caps of teams. They exist from [`RuleLevel::SELECTORS`] on.

use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, policy};
use picket_core::access::{Access, Grant, Permission, Target};
use picket_core::coordination::Command;
use picket_core::ids::{Principal, ServiceId};
use picket_core::limits::LimitRule;
use picket_core::phase::Phase;
use picket_core::policy::{PolicyView, Restriction, RestrictionRule};

/// Maximum number of restrictions for one role and scope. There is no limit on their sum, which one
/// team could use up: only admins create scopes.
pub(crate) const PER_TEAM_MAX: usize = 32;

impl State {
    /// Returns the policy and the restrictions, as far as they concern the caller.
    #[must_use]
    pub fn policy_view(&self, access: &Access) -> PolicyView {
        let whole = PolicyView {
            policy: self.policy(),
            restrictions: self.policy_record.restrictions.clone(),
            knows_selectors: self.knows_selectors(),
            ..PolicyView::default()
        };
        whole.shown_to(access)
    }

    /// Returns the workloads that the observers have last reported, as far as the caller sees them.
    #[must_use]
    pub fn workloads_for(&self, access: &Access) -> Vec<ServiceId> {
        let served = self.clusters.iter().filter(|(of, _)| !self.is_shut_out(of));
        served
            .filter_map(|(_, book)| book.facts.as_ref())
            .flat_map(|facts| facts.services.keys())
            .filter(|service| access.sees(&Target::service(service)))
            .cloned()
            .collect()
    }

    pub(crate) fn knows_selectors(&self) -> bool {
        self.rule_level() >= RuleLevel::SELECTORS
    }
}

fn find<'a>(state: &'a State, id: &str) -> Option<&'a Restriction> {
    state
        .policy_record
        .restrictions
        .iter()
        .find(|one| one.id == id)
}

/// Returns the restriction that the command adds or ends.
pub(crate) fn named_by(state: &State, who: &Principal, command: &Command) -> Option<Restriction> {
    match command {
        Command::Restrict { rule } => {
            Restriction::new(&state.access_of(who), (**rule).clone(), state.now()).ok()
        }
        Command::EndRestriction { id } => find(state, id).cloned(),
        _ => None,
    }
}

pub(crate) fn add(state: &mut State, who: &Principal, rule: &RestrictionRule) -> Reply {
    let now = state.now();
    let new = match Restriction::new(&state.access_of(who), rule.clone(), now) {
        Ok(new) => new,
        Err(violation) => {
            return Reply::Refused {
                violations: vec![violation],
            };
        }
    };
    if find(state, &new.id).is_some() {
        return Reply::Done;
    }
    prune(state);
    let all = &state.policy_record.restrictions;
    let is_full =
        |owner: &Grant| all.iter().filter(|one| one.owners.contains(owner)).count() >= PER_TEAM_MAX;
    if new.owners.iter().any(is_full) {
        return bounds::capacity_refusal(state.wording().too_many_restrictions(PER_TEAM_MAX));
    }
    state.policy_record.restrictions.push(new.clone());
    state.policy_record.count_change();
    policy::cancel_unclaimed(state, |_, entry| {
        new.cap_on(entry.agent(), entry.view.work.action()) == Some(Phase::Observe)
    });
    Reply::Done
}

/// Returns `None` if the restriction does not exist, or the user may not end it.
pub(crate) fn permission_to_end(state: &State, who: &Principal, id: &str) -> Option<Permission> {
    find(state, id)?.permission_to_end(&state.access_of(who))
}

/// The refusal does not tell whether another team has a restriction with this id.
pub(crate) fn end(state: &mut State, who: &Principal, id: &str) -> Reply {
    if permission_to_end(state, who, id).is_none() {
        return Reply::refused(
            LimitRule::Role,
            state.wording().not_own_restriction(who, id),
        );
    }
    remove(state, |one| one.id == id);
    Reply::Done
}

/// Removes the freezes that have ended.
pub(crate) fn prune(state: &mut State) {
    let now = state.now();
    remove(state, |one| one.rule.has_ended(now));
}

fn remove(state: &mut State, is_over: impl Fn(&Restriction) -> bool) {
    let record = &mut state.policy_record;
    let count = record.restrictions.len();
    record.restrictions.retain(|one| !is_over(one));
    if record.restrictions.len() < count {
        record.count_change();
    }
}
