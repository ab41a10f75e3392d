//! What each incident says, whom it affects, and what is muted.

use super::routes::Routes;
use crate::bridge::queue::SharedChange;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::pages::{Need, ProblemPage};
use picket_core::readers::Sharing;
use picket_core::steering::{IncidentRef, Steering};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Beyond this many incidents, the older half of those that have ended is forgotten. A later message
/// about one of them has no details.
const INCIDENTS_MAX: usize = 8192;

/// What the bus says about incidents and workloads, and the coordinator about mutes.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    pub incidents: BTreeMap<IncidentId, Parties>,
    /// With the coordinator's present time. Nothing is muted until it has answered.
    pub mutes: Option<(Steering, Timestamp)>,
    /// Without their steps, and only until their incident ends. One may arrive before its incident.
    pub investigations: BTreeMap<IncidentId, PublishedInvestigation>,
}

/// An incident and its workloads.
#[derive(Clone, Debug, Default)]
pub struct Parties {
    pub agent: Option<AgentKind>,
    /// Its newest record, until it ends.
    pub record: Option<Arc<IncidentRecord>>,
    /// Those whose teams are paged, in the order in which they came. The list only grows, because a
    /// team that has got the page must hear of its end.
    pub affected: Vec<ServiceId>,
    /// The entries that its records have named.
    pub entries: BTreeSet<EntryId>,
    pub merged_into: Option<IncidentId>,
    pub has_recovered: bool,
    pub ended_at: Option<Timestamp>,
}

impl Parties {
    pub fn add_affected(&mut self, workload: ServiceId) {
        if !self.affected.contains(&workload) {
            self.affected.push(workload);
        }
    }
}

impl Surroundings {
    /// Adds a version of an incident.
    pub fn add(&mut self, record: IncidentRecord) {
        let incident = &record.incident;
        let parties = self.incidents.entry(incident.id.clone()).or_default();
        parties.agent = Some(incident.agent);
        parties.merged_into.clone_from(&incident.merged_into);
        parties.has_recovered = record.has_recovered;
        parties.ended_at =
            (incident.status == IncidentStatus::Resolved).then_some(incident.updated_at);
        let offers = record.details().same_change.iter();
        let offers = offers.filter_map(|broken| broken.offer.clone());
        parties.entries.extend(offers.chain(record.entry.clone()));
        for workload in record.paged_workloads() {
            parties.add_affected(workload);
        }
        if parties.ended_at.is_some() {
            self.investigations.remove(&incident.id);
            parties.record = None;
        } else {
            parties.record = Some(Arc::new(record));
        }
        self.forget_ended();
    }

    /// Returns the open incident of the change that this entry repairs a part of.
    pub(super) fn change_of(&self, entry: &LedgerEntry) -> Option<SharedChange> {
        let own = &entry.proposal.incident;
        let id = self.incidents.get(own)?.merged_into.as_ref().unwrap_or(own);
        let record = self.incidents.get(id)?.record.as_ref()?;
        let parts = self.incidents.iter();
        let parts =
            parts.filter(|(part, known)| *part == id || known.merged_into.as_ref() == Some(id));
        (!record.details().same_change.is_empty()).then(|| SharedChange {
            incident: id.clone(),
            entries: parts.flat_map(|(_, known)| known.entries.clone()).collect(),
        })
    }

    /// Returns true if a mute keeps the page from the team of this workload.
    pub(super) fn is_muted(&self, page: &ProblemPage, workload: &ServiceId) -> bool {
        let Some((steering, now)) = self.mutes.as_ref().filter(|_| !page.is_about_action) else {
            return false;
        };
        let incident = IncidentRef {
            id: page.incident.clone(),
            service: workload.clone(),
            agent: page.context.agent.unwrap_or(AgentKind::Sre),
        };
        let worsened_at = page.context.worsened_at.max(page.context.cut_off_at);
        let mut mutes = steering.mutes_of(&incident, page.since, worsened_at, *now);
        mutes.next().is_some()
    }

    /// Adds what a model has found about an incident that has not ended.
    pub fn add_investigation(&mut self, mut found: PublishedInvestigation) {
        let parties = self.incidents.get(&found.incident);
        if parties.is_some_and(|parties| parties.ended_at.is_some()) {
            return;
        }
        if self.investigations.len() >= INCIDENTS_MAX {
            self.investigations
                .retain(|id, _| self.incidents.contains_key(id));
        }
        let of_owner = found.of_owner.iter_mut().map(|own| &mut own.investigation);
        let runs = found.earlier.iter_mut().chain([&mut found.investigation]);
        for run in runs.chain(of_owner) {
            run.steps = Vec::new();
            if let Some(second) = &mut run.second {
                second.steps = Vec::new();
            }
        }
        self.investigations.insert(found.incident.clone(), found);
    }

    /// Returns the known incidents that a model looks into, or has looked into.
    pub fn investigated(&self) -> impl Iterator<Item = &IncidentId> {
        let all = self.investigations.keys();
        all.filter(|id| self.incidents.contains_key(id))
    }

    /// Returns the version of an investigation that the receiver may read.
    pub(crate) fn investigation_for(
        &self,
        incident: &IncidentId,
        receiver: &str,
        routes: &Routes,
    ) -> Option<&PublishedInvestigation> {
        self.investigations.get(incident)?.readable(|services| {
            let own = &services[0];
            // Each stands for its namespace.
            let namespace =
                |one: &ServiceId| ServiceId::new(one.cluster.clone(), &one.namespace, "");
            let reader = routes.reader(receiver, own);
            let mut others = services[1..].iter().map(namespace);
            // A conclusion only follows a page, so its receiver has a part in the incident.
            routes.sharing() == Sharing::Everything
                || (routes.shows(receiver, own) && others.all(|other| reader.reads(&other)))
        })
    }

    /// Returns false while no incident has been read from the bus.
    pub(crate) fn has_ended(&self, incident: &IncidentId) -> bool {
        let parties = self.incidents.get(incident);
        parties.map_or(!self.incidents.is_empty(), |parties| {
            parties.ended_at.is_some()
        })
    }

    fn forget_ended(&mut self) {
        if self.incidents.len() <= INCIDENTS_MAX {
            return;
        }
        let mut ends = Vec::from_iter(self.incidents.values().filter_map(|one| one.ended_at));
        ends.sort_unstable();
        if let Some(&middle) = ends.get(ends.len() / 2) {
            (self.incidents).retain(|_, one| one.ended_at.is_none_or(|at| at > middle));
        }
    }

    /// Adds to each open page what its incident says.
    pub fn complete(&self, needs: &mut [Need]) {
        for need in needs.iter_mut().filter(|need| need.page.over_at.is_none()) {
            if let Some(parties) = self.incidents.get(&need.page.incident) {
                need.affected = parties.affected.iter().cloned().collect();
                need.page.context.agent = parties.agent.or(need.page.context.agent);
            }
        }
    }
}
