//! Which workloads each incident involves, which others exist, and what is muted.

use super::routes::Routes;
use picket_core::ids::{AgentKind, EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::pages::Need;
use picket_core::steering::Steering;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this many incidents, the older half of those that have ended is forgotten. A later message
/// about one of them says that its details are left out.
const INCIDENTS_MAX: usize = 8192;

/// What the bus says about incidents and workloads, and the coordinator about mutes.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    pub incidents: BTreeMap<IncidentId, Parties>,
    /// `None` until the bus has been read.
    pub names: Option<FleetNames>,
    /// With the coordinator's present time. Nothing is muted until it has answered.
    pub mutes: Option<(Steering, Timestamp)>,
    /// Without their steps, and only until their incident ends. One may arrive before its incident.
    pub investigations: BTreeMap<IncidentId, PublishedInvestigation>,
}

/// The workloads, Services and nodes of all clusters.
#[derive(Clone, Debug, Default)]
pub struct FleetNames {
    /// Each namespace, as a service without a name.
    pub(super) namespaces: BTreeSet<ServiceId>,
    /// By their name up to its first dot, because a dot ends a word.
    pub(super) by_name: BTreeMap<String, Vec<ServiceId>>,
}

impl FleetNames {
    pub fn add_all(&mut self, found: impl IntoIterator<Item = ServiceId>) {
        for one in found {
            let namespace = ServiceId::new(one.cluster.clone(), &one.namespace, "");
            self.namespaces.insert(namespace);
            let name = one.workload_name().split('.').next().unwrap_or_default();
            let namesakes = self.by_name.entry(name.to_owned()).or_default();
            if let Err(at) = namesakes.binary_search(&one) {
                namesakes.insert(at, one);
            }
        }
    }
}

/// The workloads of an incident. The sets only grow, because a page keeps its first words.
#[derive(Clone, Debug, Default)]
pub struct Parties {
    pub agent: Option<AgentKind>,
    /// Those whose teams are paged: the harmed ones, and the one with the fault.
    pub affected: BTreeSet<ServiceId>,
    /// Those whose state, changes or output a text may retell without their name.
    pub retold: BTreeSet<ServiceId>,
    /// All that a text may call by their bare name.
    pub named: BTreeSet<ServiceId>,
    /// The entries whose diagnoses are part of these sets.
    pub entries: BTreeSet<EntryId>,
    /// What is wrong with a node or the cluster. It names no workload.
    pub shared_fault: Option<String>,
    pub has_recovered: bool,
    pub ended_at: Option<Timestamp>,
}

impl Surroundings {
    /// Adds a version of an incident. `named` are all services that the record names.
    pub fn add(&mut self, record: &IncidentRecord, named: &[&ServiceId]) {
        let incident = &record.incident;
        let parties = self.incidents.entry(incident.id.clone()).or_default();
        (parties.agent, parties.has_recovered) = (Some(incident.agent), record.has_recovered);
        parties.ended_at =
            (incident.status == IncidentStatus::Resolved).then_some(incident.updated_at);
        let fault = incident.shared_fault().and_then(|one| one.fault.as_ref());
        parties.shared_fault = fault.map(|fault| fault.present.clone());
        parties.entries.extend(record.entry.clone());
        if parties.ended_at.is_some() {
            self.investigations.remove(&incident.id);
        }
        parties.named.extend(named.iter().copied().cloned());

        let mut retold = vec![&incident.service];
        retold.extend(record.diagnosis.as_ref().and_then(|one| one.place()));
        let harmed = (incident.anomalies.iter())
            .filter(|one| one.confirmed_harm().is_some() || one.is_down());
        // The observer lists only workloads that are broken.
        let broken = incident.services.iter().filter(|_| record.is_from_api());
        let harmed = harmed.map(|anomaly| &anomaly.service).chain(broken);
        let affected = harmed.chain(retold.iter().copied());
        (parties.affected).extend(affected.filter(|one| !one.namespace.is_empty()).cloned());

        if let Some(diagnosis) = &record.diagnosis {
            retold.extend(
                diagnosis
                    .verdict
                    .remedy()
                    .map(|(_, action)| &action.service),
            );
            retold.extend(diagnosis.details.new_error.iter().map(|(one, _)| one));
            if let Some(assessment) = &diagnosis.details.assessment {
                retold.push(&assessment.place);
                retold.extend(assessment.error.iter().map(|(one, _)| one));
                retold.extend(assessment.log_patterns.iter().map(|(one, _)| one));
            }
        }
        parties.retold.extend(retold.into_iter().cloned());
        for suspect in &record.suspects {
            let object = &suspect.change.object;
            let namespace = match object.kind.as_str() {
                "Namespace" => object.name.as_str(),
                _ => object.namespace.as_str(),
            };
            let changed = ServiceId {
                namespace: namespace.to_owned(),
                ..suspect.workload.clone()
            };
            parties.retold.extend([suspect.workload.clone(), changed]);
        }
        self.forget_ended();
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
        for run in found.earlier.iter_mut().chain([&mut found.investigation]) {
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

    /// Returns an investigation only if the receiver may read about all that the model has read.
    pub(crate) fn investigation_for(
        &self,
        incident: &IncidentId,
        receiver: &str,
        routes: &Routes,
    ) -> Option<&PublishedInvestigation> {
        let found = self.investigations.get(incident)?;
        let (own, others) = found.services.split_first()?;
        // Each stands for its namespace, and a route for one workload opens only that of its messages.
        let shows_namespace = |service: &ServiceId| {
            let namespace = ServiceId::new(service.cluster.clone(), &service.namespace, "");
            (service.cluster == own.cluster && service.namespace == own.namespace)
                || routes.shows(receiver, &namespace)
        };
        (routes.shows(receiver, own) && others.iter().all(shows_namespace)).then_some(found)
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
                need.affected.clone_from(&parties.affected);
                need.page.context.agent = parties.agent.or(need.page.context.agent);
            }
        }
    }
}
