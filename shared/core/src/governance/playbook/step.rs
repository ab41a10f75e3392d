//! What a person can do about a playbook on one workload.

use crate::access::{Permission, Target};
use crate::action::Digest;
use crate::config::Span;
use crate::coordination::Command;
use crate::ids::{AgentKind, ServiceId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An admin must look at an unattended repair again at least this often.
pub const APPROVAL_DAYS_MAX: i64 = 90;

/// The content of [`Command::ControlPlaybook`]. Each description starts with the permitted sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum PlaybookStep {
    /// Admin, but no token: gives a standing approval, or replaces it.
    Approve {
        /// The digest of the playbook that the admin saw.
        digest: Digest,
        /// 1 s to 90 days.
        duration_ms: i64,
        /// The STOP counter (epoch) that the admin saw.
        stop_epoch: u64,
    },
    /// Operator: ends the standing approval.
    Revoke,
    /// Operator, but no token: ends the suspension. Runs and failures then count from zero.
    Resume,
}

impl PlaybookStep {
    #[must_use]
    pub fn into_command(self, playbook: &str, service: &ServiceId) -> Command {
        Command::ControlPlaybook {
            playbook: playbook.to_owned(),
            service: service.clone(),
            step: Box::new(self),
        }
    }

    /// Returns the permission that the sender needs for each of the targets.
    #[must_use]
    pub fn need(&self, service: &ServiceId) -> (Permission, Vec<Target>) {
        let own = Target::service(service).of_agent(AgentKind::Sre);
        match self {
            // The audit files the command under its first target, where the team can read it.
            Self::Approve { .. } => (
                Permission::LoosenPolicy,
                vec![own, Target::mesh().of_agent(AgentKind::Sre)],
            ),
            Self::Revoke => (Permission::TightenPolicy, vec![own]),
            Self::Resume => (Permission::Resume, vec![own]),
        }
    }

    /// Returns what the step does. The audit stores this text, so changing it needs a new rule level.
    #[must_use]
    pub fn summary(&self, playbook: &str, service: &ServiceId) -> String {
        match self {
            Self::Approve { duration_ms, .. } => {
                let span = Span::from_ms((*duration_ms).max(0));
                format!("let the playbook {playbook} run unattended on {service} for {span}")
            }
            Self::Revoke => format!("end the standing approval of {playbook} on {service}"),
            Self::Resume => format!("resume the playbook {playbook} on {service}"),
        }
    }
}
