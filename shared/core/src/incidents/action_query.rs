//! Asks the SRE agent over the bus what it makes of an action that a person considers. The answer
//! permits nothing: the person sends the action to the coordinator, which decides.

use crate::action::{Action, Digest, Remediation};
use crate::change::FieldChange;
use crate::ids::{IncidentId, ServiceId};
use crate::ports::{Bus, PortResult};
use crate::requests::Requested;
use crate::revert::Revert;
use crate::signal::sanitize_subject_token;
use crate::topics;
use serde::{Deserialize, Serialize};

/// An action as a person names it. Picket chooses a value that is left out.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum WantedAction {
    Restart,
    Rollback {
        to_revision: Option<i64>,
    },
    Scale {
        replicas: Option<u32>,
    },
    /// Returns to the last good state. Only a person may ask for it.
    Restore,
    /// This and the following are for suggestions. `change` is a [`Revert::number`].
    Revert {
        change: u32,
    },
    MemoryLimit {
        bytes: Option<u64>,
    },
    CpuRequest {
        millicores: Option<u64>,
    },
}

impl Revert {
    /// Returns the start of its digest, by which a model chooses it.
    #[must_use]
    pub fn number(&self) -> u32 {
        u32::from_str_radix(&self.digest().0[..7], 16).unwrap_or_default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionQuery {
    pub service: ServiceId,
    pub wanted: WantedAction,
    /// Without it, the agent takes an open incident of the workload, if there is one.
    pub incident: Option<IncidentId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionReview {
    pub action: Action,
    /// Empty for a restart, for a rollback whose fields Picket does not know, and for an action that
    /// names its own edits.
    pub changes: Vec<FieldChange>,
    /// Clauses, the strongest first.
    pub objections: Vec<String>,
    /// Sentences without a full stop.
    pub costs: Vec<String>,
    /// The agent's open incident by which it judged the action.
    pub incident: Option<IncidentId>,
    /// The workloads that the objections may name. Some may belong to other teams.
    pub parties: Vec<ServiceId>,
}

/// The error says why there is no such action.
pub type ActionAnswer = Result<ActionReview, String>;

impl ActionQuery {
    /// Returns what follows the prefix in the topics of the query and of its answer.
    #[must_use]
    pub fn key(&self) -> String {
        let digest = Digest::of(&serde_json::to_vec(self).unwrap_or_default());
        format!(
            "{}.{digest}",
            sanitize_subject_token(self.service.cluster.as_str())
        )
    }

    /// Returns true if this is the action that was asked about. Answers are unsigned, and an agent
    /// must not get a person to request an action of its own choice.
    #[must_use]
    pub fn is_answered_by(&self, action: &Action) -> bool {
        let is_same = match (self.wanted, &action.remediation) {
            (WantedAction::Restart, Remediation::RolloutRestart)
            | (WantedAction::Restore, Remediation::Change { .. }) => true,
            (
                WantedAction::Rollback { to_revision: asked },
                Remediation::Rollback { to_revision },
            ) => asked.is_none_or(|asked| asked == *to_revision),
            (WantedAction::Scale { replicas: asked }, Remediation::Scale { replicas, from }) => {
                asked.map_or(replicas > from, |asked| asked == *replicas)
            }
            (WantedAction::Revert { change }, Remediation::RevertChange { revert }) => {
                revert.number() == change
            }
            (
                WantedAction::MemoryLimit { bytes },
                Remediation::SetMemoryLimit { limit_bytes, .. },
            ) => bytes.is_none_or(|asked| asked == *limit_bytes),
            (WantedAction::CpuRequest { millicores }, Remediation::SetRequests { changes }) => {
                matches!(&changes[..], [change] if change.resource == Requested::Cpu && millicores.is_none_or(|asked| asked == change.to))
            }
            _ => false,
        };
        is_same && action.service == self.service
    }

    /// Sends the query, and returns the revision to pass to [`Self::answer`].
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn send(&self, bus: &impl Bus) -> PortResult<u64> {
        let earlier = bus
            .get(&topics::ACTION_ANSWER.at(self.key()).name, 0)
            .await?;
        topics::ACTION_QUERY.at(self.key()).put(bus, self).await?;
        Ok(earlier.map_or(0, |value| value.revision))
    }

    /// Returns `None` until the agent has answered.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn answer(
        &self,
        bus: &impl Bus,
        mut revision: u64,
    ) -> PortResult<Option<ActionAnswer>> {
        topics::ACTION_ANSWER
            .at(self.key())
            .get_new(bus, &mut revision)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_cannot_choose_another_action() {
        let scale = |replicas| Remediation::Scale { replicas, from: 3 };
        for (replicas, name, remediation, expected) in [
            (Some(2), "cart", scale(2), true),
            (None, "cart", scale(4), true),
            (None, "cart", scale(2), false),
            (Some(2), "cart", scale(4), false),
            (Some(2), "db", scale(2), false),
            (Some(2), "cart", Remediation::RolloutRestart, false),
        ] {
            let query = ActionQuery {
                service: ServiceId::new("east", "shop", "cart"),
                wanted: WantedAction::Scale { replicas },
                incident: None,
            };
            let action = Action {
                service: ServiceId::new("east", "shop", name),
                remediation,
            };
            assert_eq!(query.is_answered_by(&action), expected, "{action:?}");
        }
    }
}
