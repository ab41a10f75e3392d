//! Random test steps for users with roles. The checks read only the bindings and the ledger.

use super::*;
use crate::autonomy_samples::restore_autonomy_command;
use picket_core::access::{
    AccessChange, Binding, Confirmed, Role, SecondAdmin, Subject, User, UserKind,
};

fn user_name(user: u8) -> String {
    format!("u{user}")
}

fn binding_of(user: u8, role: Role, namespace: Option<&str>) -> Binding {
    let mut binding = Binding::everywhere(Subject::User(user_name(user)), role);
    binding
        .scope
        .namespaces
        .extend(namespace.map(str::to_owned));
    binding
}

impl CheckedWorld {
    pub(super) fn run_role_step(&mut self, act: &RoleMove) {
        match *act {
            RoleMove::Grant {
                user,
                role,
                limited,
            } => {
                let role = Role::ALL[usize::from(role)];
                self.grant(binding_of(user, role, limited.then_some("pay")));
            }
            RoleMove::Revoke { which } => {
                let all: Vec<_> = self.w.state.roles().bindings.all.into_iter().collect();
                if let Some(binding) = all.get(usize::from(which)).cloned() {
                    self.change_access(AccessChange::RevokeRole { binding });
                }
            }
            RoleMove::ApproveTwice { in_shop, approvers } => {
                let id = self.propose_for_two_approvers(if in_shop { "shop" } else { "pay" });
                for (user, way) in approvers {
                    self.grant(binding_of(user, Role::Approver, Some("shop")));
                    self.approve_as(&id, user, way);
                }
            }
            RoleMove::SecondAdmin { grant_role } => {
                let required = SecondAdmin {
                    grant_role,
                    ..SecondAdmin::default()
                };
                self.change_access(AccessChange::SetSecondAdmin { required });
            }
            RoleMove::Confirm { by_sender } => {
                let Some(asked) = self.w.state.roles().requests.pop() else {
                    return;
                };
                let (request, digest) = (asked.id, asked.digest);
                let who = if by_sender {
                    human()
                } else {
                    human_principal(0)
                };
                let confirm = AccessChange::ConfirmRequest { request, digest };
                let reply = self.w.send(&who, confirm.into());
                assert_eq!(reply == Reply::Done, !by_sender, "{who}: {reply:?}");
            }
            RoleMove::GrantAssist { late } => {
                let stop_epoch = self.shown_stop_epoch(late);
                let grant = grant_assist(CLUSTER, None, stop_epoch);
                self.send_authorisation(stop_epoch, grant.into());
            }
            RoleMove::RevokeAssist => self.change_access(revoke_assist(CLUSTER)),
            RoleMove::RestoreAutonomy { late } => {
                let stop_epoch = self.shown_stop_epoch(late);
                self.send_authorisation(stop_epoch, restore_autonomy_command(stop_epoch));
            }
            RoleMove::Elect => {
                let command = acquire_command(vec![Scope::election(&Principal::Notifier)], 20_000);
                self.w.send(&Principal::Notifier, command);
            }
        }
    }

    fn change_access(&mut self, change: AccessChange) {
        self.w.send(&human(), change.into());
    }

    fn grant(&mut self, binding: Binding) {
        let before = self.w.state.roles();
        self.change_access(AccessChange::GrantRole { binding });
        assert!(
            !before.second_admin.grant_role || self.w.state.roles().bindings == before.bindings,
            "one admin granted a role although two are needed"
        );
    }

    fn propose_for_two_approvers(&mut self, namespace: &str) -> EntryId {
        let mut policy = Box::new(self.w.state.policy());
        if policy.two_person_severities.is_empty() {
            policy.version += 1;
            policy.two_person_severities = vec![2];
            self.w.send(&human(), Command::SetPolicy { policy });
        }
        self.w.post_facts();
        let target = service(namespace, 8 + (self.w.said % 8) as usize);
        let mut proposal = memory_limit_proposal(target);
        proposal.severity = Severity::Two;
        self.w.propose(proposal).0
    }

    /// I7: only a person whose role covers the action approves it, and neither one person nor one
    /// process gives both approvals.
    fn approve_as(&mut self, id: &EntryId, user: u8, way: u8) {
        let entry = self.w.entry(id);
        let kind = match way {
            0 | 1 => UserKind::Person,
            2 | 3 => UserKind::Chat,
            _ => UserKind::Service,
        };
        let mut caller = User::new(kind, &user_name(user));
        caller.confirmed = (way == 1).then(|| Confirmed {
            id: id.to_string(),
            digest: entry.digest.clone(),
        });
        let namespace = &entry.work.action().service.namespace;
        let has_role = self.w.state.roles().bindings.all.iter().any(|binding| {
            let namespaces = &binding.scope.namespaces;
            binding.subject == Subject::User(user_name(user))
                && binding.role != Role::Viewer
                && (namespaces.is_empty() || namespaces.contains(namespace))
        });
        let who = Principal::from(caller);
        let reply = self.w.approve_as(&who, id);
        if matches!(reply, Reply::Refused { .. }) {
            return;
        }
        assert!(
            has_role && kind != UserKind::Service,
            "{who} approved {id} (I7)"
        );
        if let (Reply::Done, Some(first)) = (reply, self.w.entry(id).first_approved_by) {
            let is_same_process = way == 0 || (kind == UserKind::Chat && first.starts_with("chat"));
            assert!(
                !is_same_process && !first.ends_with(&user_name(user)),
                "{first} and {who} count as two approvers of {id} (I7)"
            );
        }
    }
}
