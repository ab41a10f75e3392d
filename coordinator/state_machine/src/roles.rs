//! Runs the commands of users under their roles, and changes the bindings.

use crate::apply::dispatch;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{activity, assist, bounds, permission, second_admin, taken};
use picket_core::access::{
    Access, AccessChange, AccessScope, Binding, Bindings, Permission, Role, RolesView, Subject,
    Target,
};
use picket_core::coordination::{AttributedRequest, Command};
use picket_core::ids::Principal;
use picket_core::limits::{LimitRule, Violation};
use picket_core::scope::Scope;

/// Maximum number of bindings and narrowed certificates together. Every call of a user scans them.
const BINDINGS_MAX: usize = 2048;

impl State {
    /// Returns what a caller may see and do.
    #[must_use]
    pub fn access_of(&self, who: &Principal) -> Access {
        let mut access = access_by(self, &self.access.bindings, who);
        if who.cluster().is_some_and(|own| self.is_shut_out(own)) {
            access.grants.clear();
        }
        access
    }

    /// Returns the bindings, the requests for a second admin and the use of certificates.
    #[must_use]
    pub fn roles(&self) -> RolesView {
        let requests = self.access.requests.iter();
        RolesView {
            bindings: self.access.bindings.clone(),
            second_admin: self.access.second_admin,
            requests: requests.map(|request| request.view.clone()).collect(),
            certificates: self.access.certificates.clone(),
            needs_first_admin: needs_first_admin(self),
        }
    }
}

fn access_by(state: &State, bindings: &Bindings, who: &Principal) -> Access {
    if state.rule_level() < RuleLevel::CASELESS_BINDINGS {
        return bindings.access_by(who, |one, other| one == other);
    }
    bindings.access_of(who)
}

/// The first admin must not be a way around the second admin.
fn needs_first_admin(state: &State) -> bool {
    !state.access.had_admin && !state.access.second_admin.grant_role
}

/// Returns true if a node below rule level 8 could not parse the command or its sender.
fn is_needed_for(sender: &Principal, command: &Command) -> bool {
    let is_new_sender = matches!(
        sender,
        Principal::SignIn | Principal::Notifier | Principal::Recorder | Principal::User(_)
    );
    is_new_sender
        || matches!(command, Command::ChangeAccess { .. })
        || leased_scopes(command).iter().any(Scope::is_election)
}

/// Returns true if the command ends the suspension that a restore begins.
fn confirms_restored_access(command: &Command) -> bool {
    matches!(command, Command::ChangeAccess { change } if **change == AccessChange::ConfirmRestoredAccess)
}

/// Returns the scopes that a command about leases names.
pub(crate) fn leased_scopes(command: &Command) -> &[Scope] {
    match command {
        Command::AcquireLease { scopes, .. } | Command::QueueLease { scopes, .. } => scopes,
        Command::RenewLease { scope, .. } | Command::ReleaseLease { scope, .. } => {
            std::slice::from_ref(scope)
        }
        _ => &[],
    }
}

/// Carries out a valid command. If a user sent it, the user's role must allow it, and it is
/// recorded under the user's name.
pub(crate) fn dispatch_if_allowed(state: &mut State, attributed: &AttributedRequest) -> Reply {
    let (who, command) = (&attributed.principal, &attributed.request.command);
    let is_user = matches!(who, Principal::Human(_) | Principal::User(_));
    if !is_user || state.rule_level() < RuleLevel::ROLES {
        return dispatch(state, attributed);
    }
    let Some(need) = permission::needed_for(state, who, command) else {
        return dispatch(state, attributed);
    };
    // The command may remove what its description is made from.
    let described = activity::describe(state, who, command, need.targets.first());
    let reply = match permission::check(state, who, &need) {
        Err(violation) => Reply::Refused {
            violations: vec![violation],
        },
        Ok(()) if second_admin::is_required(state, command, need.permission) => {
            second_admin::ask(state, attributed)
        }
        Ok(()) => dispatch(state, attributed),
    };
    activity::count_certificate_use(state, who);
    if let Some(described) = described {
        activity::record(state, described, &reply);
    }
    reply
}

pub(crate) fn change_access(
    state: &mut State,
    attributed: &AttributedRequest,
    change: &AccessChange,
) -> Reply {
    let who = &attributed.principal;
    match change {
        AccessChange::GrantRole { binding } => {
            let mut bindings = state.access.bindings.clone();
            bindings.grant(binding);
            replace_bindings(state, who, bindings)
        }
        AccessChange::RevokeRole { binding } => {
            let mut bindings = state.access.bindings.clone();
            if !bindings.revoke(binding) {
                let why = state.wording().unknown_binding(binding);
                return Reply::refused(LimitRule::NotAllowed, why);
            }
            replace_bindings(state, who, bindings)
        }
        AccessChange::GrantFirstAdmin { name } => {
            let reply = grant_first_admin(state, name);
            if let Some(described) =
                activity::describe(state, who, &attributed.request.command, None)
            {
                activity::record(state, described, &reply);
            }
            reply
        }
        AccessChange::SetSecondAdmin { required } => {
            state.access.second_admin = *required;
            Reply::Done
        }
        AccessChange::ConfirmRequest { request, digest } => {
            second_admin::confirm(state, who, request, digest)
        }
        AccessChange::RejectRequest { request } => second_admin::reject(state, request),
        AccessChange::GrantAssist {
            cluster,
            agent,
            stop_epoch,
            why,
        } => assist::grant(state, who, cluster, *agent, *stop_epoch, why),
        AccessChange::RevokeAssist { cluster, agent } => assist::revoke(state, cluster, *agent),
        AccessChange::RestoreAutonomy { stop_epoch, why } => {
            taken::restore(state, who, *stop_epoch, why)
        }
        AccessChange::ConfirmRestoredAccess => {
            state.access.bindings.suspended_by = None;
            Reply::Done
        }
    }
}

/// The sender must remain an admin, so that the mesh always has one.
fn replace_bindings(state: &mut State, who: &Principal, bindings: Bindings) -> Reply {
    let access = access_by(state, &bindings, who);
    if !access.may(Permission::Administer, &Target::mesh()) {
        let why = state.wording().own_admin_role(who);
        return Reply::refused(LimitRule::NotAllowed, why);
    }
    let count = |bindings: &Bindings| bindings.all.len() + bindings.narrowed.len();
    let before = count(&state.access.bindings);
    if count(&bindings) > BINDINGS_MAX.max(before) {
        return bounds::capacity_refusal(state.wording().too_many_bindings(before, BINDINGS_MAX));
    }
    state.access.had_admin |= bindings.all.iter().any(|binding| {
        matches!(binding.subject, Subject::User(_) | Subject::Group(_))
            && binding.role == Role::Admin
            && binding.scope == AccessScope::default()
    });
    state.access.bindings = bindings;
    Reply::Done
}

fn grant_first_admin(state: &mut State, name: &str) -> Reply {
    let binding = Binding::everywhere(Subject::User(name.to_owned()), Role::Admin);
    // The sign-in process may repeat the command after a crash.
    if !needs_first_admin(state) && !state.access.bindings.all.contains(&binding) {
        let why = state.wording().first_admin_exists(name);
        return Reply::refused(LimitRule::NotAllowed, why);
    }
    state.access.bindings.grant(&binding);
    state.access.had_admin = true;
    Reply::Done
}

/// Refuses a command about access while the rule level that introduced it is not in force.
pub(crate) fn check_in_force(
    state: &State,
    sender: &Principal,
    command: &Command,
) -> Result<(), Violation> {
    if state.rule_level() < RuleLevel::ROLES && is_needed_for(sender, command) {
        let why = state.wording().roles_not_in_force();
        return Err(Violation::new(LimitRule::NotAllowed, None, why));
    }
    if state.rule_level() < RuleLevel::RESTORED_ACCESS && confirms_restored_access(command) {
        let why = state.wording().access_confirmation_not_in_force();
        return Err(Violation::new(LimitRule::NotAllowed, None, why));
    }
    Ok(())
}
