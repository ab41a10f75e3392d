//! The components of the mesh, and their names.

use crate::ids::{AgentKind, ClusterName};
use crate::signal::sanitize_subject_token;
use crate::topics;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One of Picket's components.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "snake_case")]
pub enum Part {
    /// The telemetry bus. It sends no reports; listeners query it.
    Bus,
    Gateway,
    Observer {
        /// The cluster that it reads.
        cluster: ClusterName,
    },
    Agent {
        /// Which of the agents this is.
        kind: AgentKind,
    },
    /// A node of the coordinator. It sends no reports on the bus; the Raft leader knows whether it
    /// answers.
    Coordinator {
        /// The node's id in the Raft group.
        id: u64,
    },
    Actuator {
        /// The cluster that it changes.
        cluster: ClusterName,
    },
    /// The dashboard's server.
    Dashboard,
    /// Chat and paging: the notifier that sends at present.
    Chat,
    /// The recorder, if it is a process of its own.
    Recorder,
    /// The hub's endpoint for joined clusters.
    Hub,
    /// The gateway of a joined cluster.
    ClusterGateway {
        cluster: ClusterName,
    },
}

impl Part {
    /// Returns the cluster, if the component works for only one.
    #[must_use]
    pub const fn cluster(&self) -> Option<&ClusterName> {
        match self {
            Self::Observer { cluster }
            | Self::Actuator { cluster }
            | Self::ClusterGateway { cluster } => Some(cluster),
            _ => None,
        }
    }

    /// Returns the display name: `observer of east`.
    #[must_use]
    pub fn title(&self) -> String {
        match self {
            Self::Bus => "bus".to_owned(),
            Self::Gateway => "gateway".to_owned(),
            Self::Observer { cluster } => format!("observer of {cluster}"),
            Self::Agent {
                kind: AgentKind::Sre,
            } => "SRE agent".to_owned(),
            Self::Agent {
                kind: AgentKind::FinOps,
            } => "FinOps agent".to_owned(),
            Self::Agent {
                kind: AgentKind::SecOps,
            } => "SecOps agent".to_owned(),
            Self::Agent { kind } => format!("{kind} agent"),
            Self::Coordinator { id } => format!("coordinator {id}"),
            Self::Actuator { cluster } => format!("actuator of {cluster}"),
            Self::Dashboard => "dashboard".to_owned(),
            Self::Chat => "chat".to_owned(),
            Self::Recorder => "recorder".to_owned(),
            Self::Hub => "hub's endpoint".to_owned(),
            Self::ClusterGateway { cluster } => format!("gateway of {cluster}"),
        }
    }

    /// Describes the effect on users while the component is down.
    #[must_use]
    pub fn describe_outage_effect(&self) -> String {
        match self {
            Self::Bus => "no telemetry or incident updates arrive".to_owned(),
            Self::Gateway => "no new telemetry arrives".to_owned(),
            Self::Observer { cluster } => {
                format!("{cluster} is not watched, so Picket takes no actions there")
            }
            Self::Agent {
                kind: AgentKind::Sre,
            } => "new faults are not detected".to_owned(),
            Self::Agent {
                kind: AgentKind::FinOps,
            } => "new waste is not detected".to_owned(),
            Self::Agent {
                kind: AgentKind::SecOps,
            } => "new threats are not detected".to_owned(),
            Self::Agent { kind } => format!("the checks of the {kind} agent do not run"),
            Self::Coordinator { .. } => {
                "Picket still pages, but it repairs only while most coordinator nodes run"
                    .to_owned()
            }
            Self::Actuator { cluster } => format!("no actions can run in {cluster}"),
            Self::Dashboard => "the web UI and its controls are unavailable".to_owned(),
            Self::Chat => "no messages or approval requests are sent to chat".to_owned(),
            Self::Recorder => "past incidents and decisions may be missing".to_owned(),
            Self::Hub => "joined clusters are cut off".to_owned(),
            Self::ClusterGateway { cluster } => format!("no new telemetry arrives from {cluster}"),
        }
    }

    /// Returns the bus topic of its reports.
    #[must_use]
    pub fn topic(&self) -> String {
        topics::PART
            .at(sanitize_subject_token(&self.to_string()))
            .name
    }

    pub(super) const fn sends_health_reports(&self) -> bool {
        !matches!(self, Self::Bus | Self::Coordinator { .. })
    }
}

impl fmt::Display for Part {
    /// Writes the name that metrics and topics use: `observer-east`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bus => f.write_str("bus"),
            Self::Gateway => f.write_str("gateway"),
            Self::Observer { cluster } => write!(f, "observer-{cluster}"),
            Self::Agent { kind } => write!(f, "agent-{kind}"),
            Self::Coordinator { id } => write!(f, "coordinator-{id}"),
            Self::Actuator { cluster } => write!(f, "actuator-{cluster}"),
            Self::Dashboard => f.write_str("dashboard"),
            Self::Chat => f.write_str("chat"),
            Self::Recorder => f.write_str("recorder"),
            Self::Hub => f.write_str("hub"),
            Self::ClusterGateway { cluster } => write!(f, "gateway-{cluster}"),
        }
    }
}
