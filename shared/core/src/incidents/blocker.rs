//! What keeps a repair from being offered now. A ledger entry says only what applied at its time.

use crate::action::Action;
use crate::coordination::CoordinatorStatus;
use crate::freeze::FreezeTime;
use crate::ids::AgentKind;
use crate::phase::Phase;
use crate::policy::{PolicyView, RestrictionRule};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Its `Display` is a clause. An `id` is that of a [`crate::policy::Restriction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Blocker {
    Stop,
    /// STOP has ended, but the agent still lacks the phase that it took.
    NotRestored,
    Observe,
    ReadOnly,
    ClusterCap,
    Cap {
        id: String,
    },
    Freeze {
        id: String,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        why: String,
        /// `None` for a freeze that repeats.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        until: Option<Timestamp>,
    },
    Breaker,
}

impl Blocker {
    /// Returns the one with the widest reach, if several apply.
    #[must_use]
    pub fn find(
        agent: AgentKind,
        action: &Action,
        status: &CoordinatorStatus,
        policy: &PolicyView,
    ) -> Option<Self> {
        let (cluster, stop) = (&action.service.cluster, &status.stop);
        let own = status.phases.get(&agent).map(|view| &view.state);
        if stop.set {
            return Some(Self::Stop);
        }
        // The status shows this as a cap, but no grant passes it.
        let is_capped = own.is_some_and(|own| own.capped_in.get(cluster) == Some(&Phase::Observe));
        if is_capped && status.actuator_epochs.get(cluster) == Some(&0) {
            return Some(Self::ReadOnly);
        }
        if own.is_none_or(|own| own.phase_in(cluster) == Phase::Observe) {
            let was_taken = stop.taken.iter().any(|held| {
                held.agent == agent
                    && (held.phase > Phase::Observe || held.assist_in.contains(cluster))
            });
            return Some(match status.fleet.cap_of(cluster) {
                _ if was_taken && stop.not_restorable.is_none() => Self::NotRestored,
                Phase::Observe => Self::ClusterCap,
                _ => Self::Observe,
            });
        }
        if status.breakers.contains_key(cluster) {
            return Some(Self::Breaker);
        }
        let found = policy.obstacle_to_approval(agent, action, status.now)?;
        Some(match found.rule {
            RestrictionRule::Cap(_) => Self::Cap { id: found.id },
            RestrictionRule::Freeze(freeze) => Self::Freeze {
                id: found.id,
                why: freeze.why,
                until: match freeze.when {
                    FreezeTime::Between { until, .. } => Some(until),
                    _ => None,
                },
            },
        })
    }

    /// Returns what has to happen, as a clause.
    #[must_use]
    pub const fn way_out(&self) -> &'static str {
        match self {
            Self::Stop => "STOP ends and the agent's phase is restored",
            Self::NotRestored => "the agent's phase is restored",
            Self::Observe | Self::ClusterCap => "an admin grants Assist",
            Self::ReadOnly => "it may write to the cluster",
            Self::Cap { .. } => "the cap is lifted",
            Self::Freeze { .. } => "the freeze ends",
            Self::Breaker => "the breaker is reset",
        }
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stop => f.write_str("STOP is set"),
            Self::NotRestored => f.write_str("STOP returned the agent to Observe"),
            Self::Observe => f.write_str("the agent is in Observe"),
            Self::ReadOnly => f.write_str("the cluster is read-only"),
            Self::ClusterCap => f.write_str("the cluster is capped at Observe"),
            Self::Cap { id } => write!(f, "cap {id} keeps the agent in Observe here"),
            Self::Freeze { id, why, until } => {
                let end = until.map_or("for now".to_owned(), |at| {
                    format!("until {}", at.to_rfc3339())
                });
                let why = if why.is_empty() {
                    String::new()
                } else {
                    format!("“{why}”, ")
                };
                write!(f, "changes are frozen here {end} ({why}freeze {id})")
            }
            Self::Breaker => f.write_str("the cluster's circuit breaker is open"),
        }
    }
}
