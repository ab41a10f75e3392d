//! The commands that change who may do what, and what the coordinator keeps about them.

use super::{Binding, Bindings, Target};
use crate::action::Digest;
use crate::coordination::Command;
use crate::ids::{AgentKind, ClusterName};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The changes that need a second admin.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SecondAdmin {
    pub loosen_policy: bool,
    pub grant_role: bool,
    /// It also covers grants of Assist, raising a cluster's cap, and restoring what STOP took.
    pub raise_phase: bool,
}

impl SecondAdmin {
    /// Returns true if `next` lets one admin do something that needs two now.
    #[must_use]
    pub const fn is_relaxed_by(self, next: Self) -> bool {
        (self.loosen_policy && !next.loosen_policy)
            || (self.grant_role && !next.grant_role)
            || (self.raise_phase && !next.raise_phase)
    }
}

/// The content of [`Command::ChangeAccess`]. Each description starts with the permitted sender.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum AccessChange {
    /// Admin: adds a binding.
    GrantRole { binding: Binding },
    /// Admin: removes a binding. For a certificate without bindings, name the role of admin.
    RevokeRole { binding: Binding },
    /// Sign-in process: makes `user:NAME` an admin, unless a user or group has ever been one.
    GrantFirstAdmin { name: String },
    /// Admin: chooses the changes that need a second admin. Switching one off needs a second admin.
    SetSecondAdmin { required: SecondAdmin },
    /// Another admin: carries out a request that waits for a second admin.
    ConfirmRequest {
        request: String,
        /// The digest that the admin saw.
        digest: Digest,
    },
    /// Admin: drops a request that waits for a second admin.
    RejectRequest { request: String },
    /// Admin: lets an agent act with approval in one cluster, without a track record.
    GrantAssist {
        cluster: ClusterName,
        /// `None` for all agents that are registered now.
        agent: Option<AgentKind>,
        /// The STOP counter (epoch) that the admin saw. The grant is refused if STOP was set since.
        stop_epoch: u64,
        /// The reason to record.
        why: String,
    },
    /// Operator: takes back a grant of Assist.
    RevokeAssist {
        cluster: ClusterName,
        /// `None` for all agents.
        agent: Option<AgentKind>,
    },
    /// Admin: once STOP is released, restores the phases and grants that it took. Refused after a
    /// violation, another demotion, a wider manifest or a restore from backup.
    RestoreAutonomy {
        /// Identifies the STOP.
        stop_epoch: u64,
        /// The reason to record.
        why: String,
    },
    /// Admin: puts the bindings and the joined clusters of a restored backup in force.
    ConfirmRestoredAccess,
}

impl From<AccessChange> for Command {
    fn from(change: AccessChange) -> Self {
        Self::ChangeAccess {
            change: Box::new(change),
        }
    }
}

/// A command that waits for a second admin.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AdminRequest {
    /// `req-…`.
    pub id: String,
    /// The admin who sent the command.
    pub by: String,
    pub command: Command,
    /// Digest of `command`. The second admin's confirmation refers to it.
    pub digest: Digest,
    /// When the request expires, on the coordinator's clock.
    pub expires_at: Timestamp,
}

impl AdminRequest {
    /// Returns what the command does, in a few words.
    #[must_use]
    pub fn summary(&self) -> String {
        match &self.command {
            Command::SetPhase {
                agent, phase, why, ..
            }
            | Command::ChangePhase {
                agent, phase, why, ..
            } => format!("promote {agent} to {phase}: {why}"),
            Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
                format!("loosen the policy with version {}", policy.version)
            }
            Command::EndRestriction { id } => format!("end the freeze or cap {id}"),
            Command::ControlPlaybook {
                playbook,
                service,
                step,
            } => step.summary(playbook, service),
            Command::ChangeAccess { change } => change.summary(),
            Command::ChangeFleet { change } => change.summary(),
            _ => "carry out a command".to_owned(),
        }
    }
}

impl AccessChange {
    /// Returns what the change does, in a few words.
    #[must_use]
    pub fn summary(&self) -> String {
        let named = |agent: &Option<AgentKind>| {
            agent.map_or_else(|| "all agents".to_owned(), |agent| agent.to_string())
        };
        match self {
            Self::GrantRole { binding } => format!("bind {binding}"),
            Self::RevokeRole { binding } => format!("unbind {binding}"),
            Self::GrantFirstAdmin { name } => format!("make user:{name} the first admin"),
            Self::SetSecondAdmin { required } => {
                let all = [
                    (required.loosen_policy, "loosen the policy"),
                    (required.grant_role, "grant a role"),
                    (required.raise_phase, "raise a phase"),
                ];
                let on = all.into_iter().filter(|(on, _)| *on);
                match on.map(|(_, what)| what).collect::<Vec<_>>().as_slice() {
                    [] => "let one admin make every change".to_owned(),
                    on => format!("require a second admin to {}", on.join(" or ")),
                }
            }
            Self::ConfirmRequest { request, .. } => format!("confirm {request}"),
            Self::RejectRequest { request } => format!("reject {request}"),
            Self::GrantAssist {
                cluster,
                agent,
                why,
                ..
            } => format!("grant Assist in {cluster} to {}: {why}", named(agent)),
            Self::RevokeAssist { cluster, agent } => {
                format!("take back Assist in {cluster} from {}", named(agent))
            }
            Self::RestoreAutonomy { why, .. } => {
                format!("restore the phases and grants that STOP took: {why}")
            }
            Self::ConfirmRestoredAccess => "confirm the restored roles and clusters".to_owned(),
        }
    }
}

/// How a certificate `human:NAME` was used for commands.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateUse {
    pub commands: u64,
    /// The time of the latest command, on the coordinator's clock.
    pub last_at: Timestamp,
}

/// Who may do what. Admins and Picket's own processes can read it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RolesView {
    pub bindings: Bindings,
    pub second_admin: SecondAdmin,
    /// The commands that wait for a second admin, oldest first.
    pub requests: Vec<AdminRequest>,
    /// The certificates that have sent commands, by name.
    pub certificates: BTreeMap<String, CertificateUse>,
    /// True while the coordinator accepts [`AccessChange::GrantFirstAdmin`].
    pub needs_first_admin: bool,
}

/// A command of a user, with or without a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Activity {
    /// Rises with every record, also across restores.
    pub number: u64,
    /// The time on the coordinator's clock.
    pub at: Timestamp,
    /// `user:NAME`, `service:NAME`, `chat:NAME`, `human:NAME` for a certificate, or `sign-in`.
    /// A pull request has its cluster's actuator, and its merge `git:NAME`.
    pub by: String,
    /// The name of the command, or of its [`AccessChange`], in JSON: `approve`, `set_policy`…
    pub kind: String,
    /// The id of the entry, incident or request, or the name of the agent, cluster or subject.
    pub subject: String,
    pub target: Target,
    /// The user's reason, or the details of the command.
    pub comment: String,
    /// `done`, `waiting` for a second approver or admin, or `refused`.
    pub result: String,
}
