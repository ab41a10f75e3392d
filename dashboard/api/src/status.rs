//! The top bar, the overview and the signed-in user.

use crate::agents::Amounts;
use crate::approvals::Story;
use crate::restrictions::{Restriction, RestrictionCounts};
use crate::routes::Role;
use crate::wire::{Clock, Entry, Freshness, Headline, Incident, Lease, Safety};
use serde::{Deserialize, Serialize};

/// Who the caller is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Me {
    /// The name under which commands are recorded, such as `human:kim`.
    pub name: String,
    /// False if the dashboard has no sign-in and acts as one configured user.
    pub is_signed_in: bool,
    /// The highest role that the caller has anywhere.
    pub role: Role,
    /// True if the caller sees only some clusters, namespaces or agents.
    pub is_limited: bool,
    /// A warning for every page, such as an address that others reach without sign-in.
    pub warning: String,
    /// The commands that concern the whole mesh and that the caller may send: `stop`, `resume`,
    /// `access`, `restore`.
    pub can: Vec<String>,
}

/// What every page shows. The live stream sends it as the event `status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub clock: Clock,
    pub headline: Headline,
    pub safety: Safety,
    pub freshness: Freshness,
    pub counts: Counts,
    pub versions: Versions,
}

/// Counts of what the caller sees.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub incidents_open: u32,
    pub incidents_needing_person: u32,
    /// Actions and requests of admins that wait for an approval.
    pub approvals: u32,
    /// Open findings with a saving.
    pub savings: u32,
    pub monthly_saving_usd: f64,
    /// Open findings without a saving.
    pub risks: u32,
    pub judgements_due: u32,
    pub restrictions: RestrictionCounts,
    /// Every cluster that the caller sees.
    pub clusters: Vec<ClusterCounts>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterCounts {
    pub name: String,
    pub incidents_open: u32,
    /// With the requests of admins, which concern every cluster.
    pub approvals: u32,
    pub restrictions: RestrictionCounts,
}

impl Counts {
    /// Returns the counts of a cluster, or those of all for an empty name.
    #[must_use]
    pub fn of(&self, cluster: &str) -> Option<ClusterCounts> {
        if !cluster.is_empty() {
            return self.clusters.iter().find(|of| of.name == cluster).cloned();
        }
        Some(ClusterCounts {
            name: String::new(),
            incidents_open: self.incidents_open,
            approvals: self.approvals,
            restrictions: self.restrictions.clone(),
        })
    }
}

/// Each number changes when the caller's data of that kind do. A page then loads them again. The
/// numbers have no order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Versions {
    pub incidents: u32,
    /// Entries and approvals.
    pub entries: u32,
    pub findings: u32,
    pub agents: u32,
    pub policy: u32,
}

/// Whether Picket is safe, what it is doing, and what needs the user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    pub status: Status,
    /// The entries that wait for an approval or a review, most urgent first; at most ten.
    pub needs_you: Vec<Entry>,
    /// The actions in progress; at most ten.
    pub acting: Vec<Entry>,
    /// The actions that ended last; at most five.
    pub recent: Vec<Entry>,
    /// Open incidents, worst first; at most ten.
    pub incidents: Vec<Incident>,
    pub leases: Vec<Lease>,
    /// What explains the first of `needs_you`.
    pub stories: Vec<Story>,
    /// The last repair that has ended, unless its diagnosis is judged or the caller may not judge it.
    pub to_judge: Option<Incident>,
    pub blind_spots: Vec<BlindSpot>,
    /// Empty unless a step is known to be left.
    pub checklist: Vec<SetupStep>,
    /// The active freezes, and then the caps.
    pub restrictions: Vec<Restriction>,
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SetupKind {
    #[default]
    Metrics,
    Receiver,
    Heartbeat,
    Writes,
    Assist,
}

/// Something that a new installation needs. A step that is done has no cluster and no texts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SetupStep {
    pub kind: SetupKind,
    pub is_done: bool,
    /// The cluster to begin with.
    pub cluster: Option<String>,
    /// What is missing.
    pub what: String,
    /// What the caller can do about it.
    pub next: String,
    /// The path at which the dashboard serves the guide for this step; may be empty.
    pub guide: String,
}

/// Something that Picket cannot see at present, because a source fails or a limit drops data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlindSpot {
    /// `None` if it concerns all clusters.
    pub cluster: Option<String>,
    /// A fixed name, as in the metric `picket_blind_spots`.
    pub kind: String,
    pub what: String,
    pub fix: String,
}

/// What Picket has achieved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Results {
    /// The incidents of the last seven days; `None` if the store has not answered.
    pub incidents: Option<u32>,
    /// True if there were more, and these are the newest.
    pub is_partial: bool,
    /// Those of them that ended after a repair that helped.
    pub repaired: u32,
    /// From the first symptom to the last, for those.
    pub median_recovery_ms: Option<i64>,
    pub savings: Vec<Amounts>,
}
