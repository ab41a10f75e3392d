//! The roles and what each may do.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A role. Each may do everything that the ones before it may.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Viewer,
    Approver,
    Operator,
    Admin,
}

impl Role {
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Approver, Self::Operator, Self::Admin];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Approver => "approver",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl std::str::FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|role| role.as_str() == text);
        found.ok_or_else(|| {
            format!("`{text:.80}` is no role: use viewer, approver, operator or admin")
        })
    }
}

/// Something that a role may do.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    Read,
    /// Set STOP. It applies everywhere, whatever the scope of the role.
    Stop,
    /// Approve or deny an action.
    Approve,
    /// Judge a diagnosis, or ask for a new one.
    Judge,
    /// Undo an action, or resolve one whose result is unknown.
    Undo,
    /// Accept a finding, silence an incident, or mute pages.
    Acknowledge,
    /// Lower a phase, take back Assist, or discard an agent's track record.
    Demote,
    /// Change the policy so that it allows nothing new.
    TightenPolicy,
    /// Release STOP, close a circuit breaker, or resume a playbook.
    Resume,
    /// Take a lock.
    Lease,
    /// Change the policy in any way, or give a standing approval.
    LoosenPolicy,
    /// Raise a phase, or grant Assist.
    Promote,
    /// Manage roles, users, agents, clusters, coordinator nodes and backups.
    Administer,
    /// Acknowledge an incident, or add a note to it.
    Respond,
    /// Ask for a restart, a rollback or a number of replicas.
    RequestAction,
    /// Suggest an action, which people must then approve.
    Suggest,
}

impl Permission {
    pub const ALL: [Self; 16] = [
        Self::Read,
        Self::Stop,
        Self::Approve,
        Self::Judge,
        Self::Undo,
        Self::Acknowledge,
        Self::Demote,
        Self::TightenPolicy,
        Self::Resume,
        Self::Lease,
        Self::LoosenPolicy,
        Self::Promote,
        Self::Administer,
        Self::Respond,
        Self::RequestAction,
        Self::Suggest,
    ];

    /// Returns the lowest role that has this permission.
    #[must_use]
    pub const fn role(self) -> Role {
        match self {
            Self::Read | Self::Stop => Role::Viewer,
            Self::Approve | Self::Judge | Self::Respond => Role::Approver,
            Self::Undo
            | Self::Acknowledge
            | Self::Demote
            | Self::TightenPolicy
            | Self::Resume
            | Self::Lease
            | Self::RequestAction
            | Self::Suggest => Role::Operator,
            Self::LoosenPolicy | Self::Promote | Self::Administer => Role::Admin,
        }
    }
}

/// How a caller has proved who it is.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CallerKind {
    /// A person with a certificate `human:NAME`.
    Certificate,
    /// A person who has signed in.
    Person,
    /// A script or an assistant with a service token.
    Service,
    /// A person for whom the notifier vouches.
    Chat,
    /// One of Picket's own processes.
    Component,
    /// A language model with a person's token for suggestions.
    Model,
}

impl CallerKind {
    /// Returns false for the permissions that no role gives to such a caller.
    #[must_use]
    pub const fn can_have(self, permission: Permission) -> bool {
        use Permission as P;
        match self {
            Self::Certificate | Self::Person => true,
            Self::Service => !matches!(
                permission,
                P::Approve | P::Judge | P::Promote | P::Resume | P::RequestAction | P::Suggest
            ),
            // The notifier can name any user, so an admin's name must give it nothing more.
            Self::Chat => matches!(permission, P::Read | P::Stop | P::Approve | P::Respond),
            Self::Component => matches!(permission, P::Read),
            Self::Model => matches!(permission, P::Read | P::Suggest),
        }
    }
}
