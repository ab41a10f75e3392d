//! What Picket cannot see at present, because a source fails or a limit drops data.

use crate::access::{Access, Target};
use crate::ids::ClusterName;
use serde::{Deserialize, Serialize};

/// A limit is reported for this long after it last dropped something.
pub const REPORTED_FOR_MS: i64 = 600_000;
/// The kind that says that a language model gives no answers.
pub const MODEL_FAILS: &str = "model_fails";
/// The kind that says that incidents wait for the hourly spending cap.
pub const MODEL_BUDGET: &str = "model_budget";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BlindSpot {
    /// `None` if it concerns every cluster of the component that reports it.
    #[serde(default)]
    pub cluster: Option<ClusterName>,
    /// A fixed name, such as `prometheus_down`. It is a label of the metric.
    pub kind: String,
    /// One sentence on what is not seen, and why.
    pub what: String,
    /// One sentence on what helps.
    pub fix: String,
    /// True if a source lacks data but nothing is dropped. Only `picket doctor` shows these.
    #[serde(default)]
    pub is_notice: bool,
}

impl BlindSpot {
    #[must_use]
    pub fn new(kind: &str, what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            cluster: None,
            kind: kind.to_owned(),
            what: what.into(),
            fix: fix.into(),
            is_notice: false,
        }
    }

    /// A role goes on without the coordinator, and reports that in this way.
    #[must_use]
    pub fn without_coordinator(error: &crate::ports::PortError) -> Self {
        Self::new(
            "no_coordinator",
            format!("Picket pages, but repairs nothing and learns of no new mute: {error}."),
            "Start the coordinator, or check the network to it.",
        )
    }

    #[must_use]
    pub fn in_cluster(mut self, cluster: &ClusterName) -> Self {
        self.cluster = Some(cluster.clone());
        self
    }

    #[must_use]
    pub fn concerns(&self, cluster: &ClusterName) -> bool {
        self.cluster.as_ref().is_none_or(|own| own == cluster)
    }

    /// Returns what a caller may know of it. Its sentences can name any workload of its cluster.
    #[must_use]
    pub fn shown_to(mut self, access: &Access) -> Option<Self> {
        let target = match &self.cluster {
            Some(cluster) if !access.sees_cluster(cluster) => return None,
            Some(cluster) => Target::cluster(cluster),
            None => Target::mesh(),
        };
        if !access.sees(&target) {
            "Some data do not reach Picket.".clone_into(&mut self.what);
            "Ask an admin to run `picket doctor`.".clone_into(&mut self.fix);
        }
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{AccessScope, CallerKind, Grant, Role};

    #[test]
    fn team_learns_only_that_its_cluster_has_one() {
        let scope = AccessScope {
            clusters: [ClusterName::from("east")].into(),
            namespaces: ["shop".to_owned()].into(),
            ..AccessScope::default()
        };
        let team = Access {
            who: "user:kim".to_owned(),
            kind: CallerKind::Person,
            grants: vec![Grant {
                role: Role::Viewer,
                scope,
            }],
        };
        let shown = |cluster: &str| {
            let spot = BlindSpot::new("limit", "bank/pay", "bank/pay");
            spot.in_cluster(&cluster.into()).shown_to(&team)
        };
        assert_eq!(shown("west"), None);
        let own = shown("east").unwrap();
        assert!(!own.what.contains("bank") && !own.fix.contains("bank"));
    }
}
