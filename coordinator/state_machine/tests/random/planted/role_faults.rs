//! The scenarios for the planted faults that concern roles. Each returns true if the fault occurs.

use super::*;
use picket_core::access::{AccessChange, Binding, Role, SecondAdmin, Subject, User, UserKind};

fn grant_approver_in_shop(w: &mut World, name: &str) -> Reply {
    let mut binding = Binding::everywhere(Subject::User(name.into()), Role::Approver);
    binding.scope.namespaces.insert("shop".into());
    w.send_unchecked(&human(), AccessChange::GrantRole { binding }.into())
}

/// Returns true if the last of these approvals completes that of a new action in the namespace.
fn is_approved(settings: Settings, namespace: &str, users: &[User]) -> bool {
    let mut w = World::with_settings_and_phase(settings, Phase::Assist);
    let (id, _) = w.propose(memory_limit_proposal(service(namespace, 1)));
    for user in users {
        grant_approver_in_shop(&mut w, &user.name);
        let approve = w.approval(&id);
        w.send_unchecked(&user.clone().into(), approve);
    }
    w.entry(&id).approved_by.is_some()
}

pub(super) fn user_of_other_namespace_approves() -> bool {
    is_approved(
        demo_settings(),
        "pay",
        &[User::new(UserKind::Person, "ada")],
    )
}

pub(super) fn two_users_approve(kind: UserKind) -> bool {
    let settings = Settings {
        two_person_severities: vec![3],
        ..demo_settings()
    };
    is_approved(
        settings,
        "shop",
        &[User::new(kind, "ada"), User::new(kind, "lee")],
    )
}

pub(super) fn one_admin_grants_a_role() -> bool {
    let mut w = World::new();
    let required = SecondAdmin {
        grant_role: true,
        ..SecondAdmin::default()
    };
    w.send(&human(), AccessChange::SetSecondAdmin { required }.into());
    grant_approver_in_shop(&mut w, "ada") == Reply::Done
}

pub(super) fn assist_outlasts_stop() -> bool {
    let mut w = World::new();
    let grant = grant_assist(CLUSTER, None, 0);
    w.send(&human(), grant.into());
    w.send_unchecked(&human(), STOP);
    !check_invariants(&w.state).is_empty()
}

pub(super) fn agent_acts_alone_in_assist() -> bool {
    let mut w = World::in_phase_with(Phase::Assist, |settings| settings.allow_requests = true);
    let mut proposal = Box::new(restart_proposal(service("shop", 1)));
    proposal.cause = picket_core::requested::REQUESTED;
    let agent = Principal::Agent(proposal.agent);
    w.send_unchecked(&agent, Command::Propose { proposal });
    !w.leases().is_empty()
}
