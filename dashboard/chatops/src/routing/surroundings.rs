//! Which workloads each incident involves, which others exist, and what is muted.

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
    pub has_recovered: bool,
    pub ended_at: Option<Timestamp>,
    /// Kept only while the incident is open, and without its steps.
    pub investigation: Option<Box<PublishedInvestigation>>,
}

impl Surroundings {
    /// Adds a version of an incident. `named` are all services that the record names.
    pub fn add(&mut self, record: &IncidentRecord, named: &[&ServiceId]) {
        let incident = &record.incident;
        let parties = self.incidents.entry(incident.id.clone()).or_default();
        (parties.agent, parties.has_recovered) = (Some(incident.agent), record.has_recovered);
        parties.ended_at =
            (incident.status == IncidentStatus::Resolved).then_some(incident.updated_at);
        parties.entries.extend(record.entry.clone());
        parties
            .investigation
            .take_if(|_| parties.ended_at.is_some());
        parties.named.extend(named.iter().copied().cloned());

        let mut retold = vec![&incident.service];
        retold.extend(record.diagnosis.as_ref().and_then(|one| one.place()));
        let harmed = (incident.anomalies.iter()).filter(|one| one.confirmed_harm().is_some());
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

    /// Adds what a model has found about an incident that is known and open.
    pub fn add_investigation(&mut self, mut found: PublishedInvestigation) {
        let parties = self.incidents.get_mut(&found.incident);
        if let Some(parties) = parties.filter(|parties| parties.ended_at.is_none()) {
            found.investigation.steps = Vec::new();
            parties.investigation = Some(Box::new(found));
        }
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
