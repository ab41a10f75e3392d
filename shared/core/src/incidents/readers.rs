//! What each team may read about an incident.
//!
//! Every fact in a record belongs to a workload. [`IncidentRecord::shown_to`] keeps those of the
//! reader's workloads, and pages, the dashboard and the command line word what is left. No sentence
//! of a diagnosis is searched for names.
//!
//! A team learns the names of the workloads that its own call or are called by, and the figures of
//! those calls. It reads no other team's logs, values or objects.

mod diagnosis;
mod entries;
mod parties;
mod view;

pub use parties::suspected_teams;

use crate::access::{Access, NameMask, Target};
use crate::ids::{AgentKind, ClusterName, ServiceId};
use crate::incident_record::IncidentRecord;
use crate::ledger::EntryState;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use view::View;

/// How much of an incident a team with a workload in it reads.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Sharing {
    #[default]
    OwnPart,
    /// The teams trust each other: `mesh.share_incidents`.
    Everything,
}

/// A user, a receiver of pages, or a model.
pub struct Reader<'a> {
    reads: Box<dyn Fn(&ServiceId) -> bool + Send + Sync + 'a>,
    sharing: Sharing,
}

impl<'a> Reader<'a> {
    /// `reads` returns true for the reader's workloads. A whole cluster has no namespace and no name.
    pub fn new(reads: impl Fn(&ServiceId) -> bool + Send + Sync + 'a, sharing: Sharing) -> Self {
        Self {
            reads: Box::new(reads),
            sharing,
        }
    }

    /// Returns a caller as the reader of this agent's incidents.
    #[must_use]
    pub fn of_caller(access: &'a Access, agent: AgentKind, sharing: Sharing) -> Self {
        let reads = move |workload: &ServiceId| {
            // A model that looks into a host or a node has the empty namespace, but not the cluster.
            let target = if workload.namespace.is_empty() && workload.name.is_empty() {
                Target::cluster(&workload.cluster)
            } else {
                Target::service(workload)
            };
            access.sees(&target.of_agent(agent))
        };
        Self::new(reads, sharing)
    }

    #[must_use]
    pub fn reads(&self, workload: &ServiceId) -> bool {
        (self.reads)(workload)
    }

    /// Returns true if nothing is kept from it in an incident of this cluster that it may open.
    #[must_use]
    pub fn reads_whole_incidents(&self, cluster: &ClusterName) -> bool {
        self.sharing == Sharing::Everything || self.reads(&ServiceId::new(cluster.clone(), "", ""))
    }

    /// Returns true if it may read a text with the data of these workloads. A host outside the
    /// cluster has no data of its own.
    pub fn reads_all<'w>(&self, workloads: impl IntoIterator<Item = &'w ServiceId>) -> bool {
        workloads
            .into_iter()
            .all(|workload| workload.is_outside() || self.reads(workload))
    }

    /// Returns the mask for the reasons of the coordinator and the grader, which reach a record as
    /// text. It knows the `related` workloads by their bare names.
    pub fn mask<'w>(&self, related: impl IntoIterator<Item = &'w ServiceId>) -> NameMask<'_> {
        NameMask::of_reader(|workload| self.reads_all([workload]), related)
    }
}

/// What a team learns of the other teams' part of an incident.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OtherTeams {
    /// `None` if the fault is the reader's own.
    pub fault: Option<ForeignFault>,
    /// The workloads that suffer from the reader's fault.
    pub harmed: Vec<ServiceId>,
}

/// A fault from which the reader's workloads suffer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForeignFault {
    /// `None` in the records of earlier releases, which promised to hide it.
    pub workload: Option<ServiceId>,
    pub is_down: bool,
    /// What is wrong, if it is something that all teams share, such as a node or the cluster's DNS.
    pub shared: Option<String>,
    /// How far its repair has got.
    pub repair: Option<EntryState>,
    /// The receivers that get the page for it. Only the notifier knows them.
    pub receivers: Option<Vec<String>>,
}

impl IncidentRecord {
    /// Returns the incident as the reader may see it, or `None` if it concerns none of the reader's
    /// workloads. Its `service` is then one of those, so that the team acknowledges and mutes its
    /// own part.
    #[must_use]
    pub fn shown_to(&self, reader: &Reader<'_>) -> Option<Cow<'_, Self>> {
        let own = self.workload_of(reader)?;
        if reader.reads_whole_incidents(&own.cluster) {
            return Some(Cow::Borrowed(self));
        }
        Some(Cow::Owned(View::new(self, reader, own).record()))
    }
}
