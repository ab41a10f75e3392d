//! The scenarios for the planted faults that concern roles. Each returns true if the fault occurs.

use super::*;
use picket_core::access::{AccessChange, Binding, Role, SecondAdmin, Subject, User, UserKind};

/// Applies a command without the checks of [`World::send`], which would panic.
fn send_unchecked(w: &mut World, who: Principal, command: Command) -> Reply {
    w.said += 1;
    let request = Request {
        request_id: format!("unchecked-{}", w.said).into(),
        command,
    };
    apply(&mut w.state, &AttributedRequest::new(who, request), w.now).answer
}

fn grant_approver_in_shop(w: &mut World, name: &str) -> Reply {
    let mut binding = Binding::everywhere(Subject::User(name.into()), Role::Approver);
    binding.scope.namespaces.insert("shop".into());
    send_unchecked(w, human(), AccessChange::GrantRole { binding }.into())
}

/// Returns true if the last of these approvals completes that of a new action in the namespace.
fn is_approved(settings: Settings, namespace: &str, users: &[User]) -> bool {
    let mut w = World::with_settings_and_phase(settings, Phase::Assist);
    let (id, _) = w.propose(memory_limit_proposal(service(namespace, 1)));
    for user in users {
        grant_approver_in_shop(&mut w, &user.name);
        let approve = Command::Approve {
            entry: id.clone(),
            digest: w.entry(&id).digest,
            stop_epoch: 0,
        };
        send_unchecked(&mut w, user.clone().into(), approve);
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
    let grant = AccessChange::GrantAssist {
        cluster: CLUSTER.into(),
        agent: None,
        stop_epoch: 0,
        why: String::new(),
    };
    w.send(&human(), grant.into());
    send_unchecked(&mut w, human(), Command::Stop { keep_undos: false });
    !check_invariants(&w.state).is_empty()
}

pub(super) fn agent_acts_alone_in_assist() -> bool {
    let settings = Settings {
        allow_requests: true,
        ..demo_settings()
    };
    let mut w = World::with_settings_and_phase(settings, Phase::Assist);
    let mut proposal = Box::new(restart_proposal(service("shop", 1)));
    proposal.cause = picket_core::requested::REQUESTED;
    let agent = Principal::Agent(proposal.agent);
    send_unchecked(&mut w, agent, Command::Propose { proposal });
    !w.leases().is_empty()
}
