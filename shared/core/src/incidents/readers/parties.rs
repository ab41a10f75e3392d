//! Whose fault an incident is, whom it harms, and whose data its record holds.

use super::Reader;
use crate::access::{Access, Permission};
use crate::change::Suspect;
use crate::diagnosis::{Diagnosis, Verdict};
use crate::ids::ServiceId;
use crate::incident::Incident;
use crate::incident_record::IncidentRecord;
use crate::steering::{IncidentRef, Remark, Steering};
use std::collections::BTreeSet;

/// Returns the workload of a suspect, and its object if that lies in another team's namespace.
pub fn suspected_teams(suspect: &Suspect) -> impl Iterator<Item = ServiceId> + use<> {
    let changed = changed_object(suspect);
    let is_elsewhere = changed.has_team() && changed.namespace != suspect.workload.namespace;
    std::iter::once(suspect.workload.clone()).chain(is_elsewhere.then_some(changed))
}

/// A Namespace belongs to its team, and every other object without a namespace to the platform.
fn changed_object(suspect: &Suspect) -> ServiceId {
    let object = &suspect.change.object;
    let namespace = match (object.kind.as_str(), object.namespace.as_str()) {
        ("Namespace", _) => &object.name,
        (_, "") => "_",
        (_, namespace) => namespace,
    };
    let cluster = suspect.workload.cluster.clone();
    ServiceId::of_workload(cluster, namespace, &object.kind, &object.name)
}

/// Returns the workloads at fault, given the suspect that is blamed.
fn at_fault(
    incident: &Incident,
    diagnosis: Option<&Diagnosis>,
    blamed: Option<&Suspect>,
) -> Vec<ServiceId> {
    let place = diagnosis
        .and_then(Diagnosis::place)
        .filter(|place| !place.is_outside());
    let mut workloads = vec![place.unwrap_or(&incident.service).clone()];
    if let Some(suspect) = blamed {
        let changed = changed_object(suspect);
        workloads.push(suspect.workload.clone());
        workloads.extend((changed.namespace != suspect.workload.namespace).then_some(changed));
    }
    if let Some(diagnosis) = diagnosis {
        let remedy = diagnosis.verdict.remedy();
        workloads.extend(remedy.map(|(_, action)| action.service.clone()));
        let broken = diagnosis.details.same_change.iter();
        workloads.extend(broken.map(|broken| broken.workload.clone()));
    }
    workloads
}

impl Incident {
    /// Returns a workload of each namespace that this state of the incident concerns.
    #[must_use]
    pub fn teams(&self, diagnosis: Option<&Diagnosis>, suspects: &[Suspect]) -> Vec<ServiceId> {
        let mut teams = at_fault(self, diagnosis, blamed_suspect(self, diagnosis, suspects));
        teams.push(self.service.clone());
        teams.extend(self.services.iter().cloned());
        teams.extend(suspects.first().map(|suspect| suspect.workload.clone()));
        let mut namespaces = BTreeSet::new();
        teams.retain(|workload| namespaces.insert(workload.namespace.clone()));
        teams
    }
}

/// The observer makes no diagnosis, so only a change that provably breaks the workload counts.
fn blamed_suspect<'a>(
    incident: &Incident,
    diagnosis: Option<&Diagnosis>,
    suspects: &'a [Suspect],
) -> Option<&'a Suspect> {
    let id = incident.id.as_str();
    if id.starts_with(IncidentRecord::API_ID_PREFIX) {
        return suspects
            .first()
            .filter(|suspect| suspect.is_certain && !suspect.is_hinted);
    }
    let blamed = diagnosis?.details.blamed_change.as_deref()?;
    suspects.iter().find(|suspect| blamed.is_of(suspect))
}

impl IncidentRecord {
    /// Returns the workloads whose teams own the incident, first the one with the fault. Until
    /// there is a diagnosis, that is the incident's own workload.
    #[must_use]
    pub fn at_fault(&self) -> Vec<ServiceId> {
        let diagnosis = self.diagnosis.as_ref();
        let blamed = blamed_suspect(&self.incident, diagnosis, &self.suspects);
        at_fault(&self.incident, diagnosis, blamed)
    }

    /// Returns the workload under which the incident is filed: its own, unless the fault lies in
    /// another namespace.
    #[must_use]
    pub fn owner(&self) -> &ServiceId {
        let first = &self.incident.service;
        let place = self.diagnosis.as_ref().and_then(Diagnosis::place);
        place
            .filter(|place| place.has_team() && place.namespace != first.namespace)
            .unwrap_or(first)
    }

    /// Returns the workloads whose teams get its page: those at fault, and the harmed ones.
    #[must_use]
    pub fn paged_workloads(&self) -> Vec<ServiceId> {
        let incident = &self.incident;
        let harmed = incident
            .anomalies
            .iter()
            .filter(|anomaly| anomaly.confirmed_harm().is_some() || anomaly.is_down())
            .map(|anomaly| &anomaly.service);
        // The observer lists only workloads that are broken.
        let broken = incident.services.iter().filter(|_| self.is_from_api());
        let mut workloads = self.at_fault();
        workloads.push(incident.service.clone());
        workloads.extend(harmed.chain(broken).cloned());
        workloads.retain(|workload| !workload.is_outside());
        workloads
    }

    /// Returns the workloads whose teams may open it, the most concerned first. A team keeps that
    /// right when its workload leaves the incident, because its page links here.
    #[must_use]
    pub fn parties(&self) -> Vec<ServiceId> {
        let incident = &self.incident;
        let mut workloads = vec![incident.service.clone()];
        workloads.extend(self.paged_workloads());
        workloads.extend(incident.services.iter().cloned());
        // The observer's page about that workload names this incident.
        workloads.extend(
            self.suspects
                .first()
                .map(|suspect| suspect.workload.clone()),
        );
        let earlier = self.trouble.iter().flat_map(|trouble| &trouble.teams);
        workloads.extend(earlier.cloned());
        workloads
    }

    /// Returns the workload that stands for the reader's part.
    #[must_use]
    pub fn workload_of(&self, reader: &Reader<'_>) -> Option<ServiceId> {
        if reader.reads(&self.incident.service) {
            return Some(self.incident.service.clone());
        }
        let mut parties = self.parties().into_iter();
        parties.find(|workload| reader.reads(workload))
    }

    /// Returns the name under which each team steers the incident.
    #[must_use]
    pub fn references(&self) -> Vec<IncidentRef> {
        let mut workloads = self.parties();
        let mut namespaces = BTreeSet::new();
        workloads.retain(|workload| namespaces.insert(workload.namespace.clone()));
        let reference = |service| IncidentRef {
            service,
            ..IncidentRef::from(&self.incident)
        };
        workloads.into_iter().map(reference).collect()
    }

    #[must_use]
    pub fn reference_of_owner(&self) -> IncidentRef {
        IncidentRef {
            service: self.owner().clone(),
            ..IncidentRef::from(&self.incident)
        }
    }

    /// Returns the name under which the caller has this permission for the incident. Without any, it
    /// is that of the incident's own workload, so that the refusal names a role.
    #[must_use]
    pub fn reference_for(&self, access: &Access, permission: Permission) -> IncidentRef {
        let mut references = self.references().into_iter();
        references
            .find(|reference| access.may(permission, &reference.target()))
            .unwrap_or_else(|| IncidentRef::from(&self.incident))
    }

    /// Returns the latest acknowledgement by one of its teams.
    #[must_use]
    pub fn acknowledgement<'a>(&self, steering: &'a Steering) -> Option<&'a Remark> {
        let references = self.references().into_iter();
        references
            .filter_map(|reference| steering.acknowledgement_of(&reference, self.incident.onset))
            .max_by_key(|remark| remark.at)
    }

    /// Returns the workloads whose changes the reasoning of the diagnosis may quote. A record of an
    /// earlier release does not say, so it may quote any that it names.
    pub(super) fn quoted(&self) -> BTreeSet<ServiceId> {
        let details = self.details();
        let is_of_other_part = |suspect: &&Suspect| {
            let mut broken = details.same_change.iter();
            broken.any(|broken| broken.workload == suspect.workload)
        };
        let suspects = self.suspects.iter().filter(|s| !is_of_other_part(s));
        let mut quoted: BTreeSet<_> = suspects.flat_map(suspected_teams).collect();
        match &details.quoted {
            Some(known) => quoted.extend(known.iter().cloned()),
            None if self.diagnosis.is_none() => {}
            None => quoted.extend(self.named_services().into_iter().cloned()),
        }
        quoted
    }

    /// Returns the workloads whose data it holds. Who reads all of them may read its sentences.
    #[must_use]
    pub fn sources(&self) -> BTreeSet<ServiceId> {
        let (incident, details) = (&self.incident, self.details());
        let mut sources = self.quoted();
        sources.extend(self.at_fault());
        sources.extend(self.suspects.iter().flat_map(suspected_teams));
        let mut others = vec![&incident.service];
        others.extend(&incident.services);
        others.extend(incident.anomalies.iter().map(|anomaly| &anomaly.service));
        others.extend(details.quotations().map(|(witness, _)| witness));
        others.extend(details.changed_secret.iter().map(|(user, _)| user));
        let measured = details.measurements.values();
        others.extend(measured.map(|measurement| &measurement.anomaly.service));
        if let Some(diagnosis) = &self.diagnosis {
            others.extend(diagnosis.verdict.cause().map(|(_, service)| service));
            others.extend(diagnosis.evidence.iter().flat_map(|piece| &piece.about));
        }
        if let Some(assessment) = &details.assessment {
            others.extend(assessment.observed.iter().flat_map(|(_, of)| of));
            if !assessment.rejected.is_empty() {
                others.extend(details.vetoed());
            }
        }
        sources.extend(others.into_iter().cloned());
        sources.extend(self.with_latest_diagnosis().iter().flat_map(Self::sources));
        sources
    }

    /// Returns the record with the diagnosis that has followed Picket's action, if there is one.
    pub(super) fn with_latest_diagnosis(&self) -> Option<Self> {
        let mut latest = self.details().latest.as_deref()?.clone();
        latest.details.latest = None;
        Some(Self {
            diagnosis: Some(latest),
            ..self.clone()
        })
    }

    /// Returns every service that it names.
    #[must_use]
    pub fn named_services(&self) -> Vec<&ServiceId> {
        let (incident, details) = (&self.incident, self.details());
        let mut services = vec![&incident.service];
        services.extend(&incident.services);
        services.extend(self.suspects.iter().map(|suspect| &suspect.workload));
        services.extend(self.decided().map(|decided| &decided.workload));
        services.extend(incident.subgraph.iter().flat_map(|(a, b)| [a, b]));
        for anomaly in &incident.anomalies {
            services.push(&anomaly.service);
            services.extend(&anomaly.peer);
        }
        services.extend(self.trouble.iter().flat_map(|trouble| &trouble.teams));
        if let Some(diagnosis) = &self.diagnosis {
            services.extend(diagnosis.ranking.iter().map(|cause| &cause.service));
            let remedy = diagnosis.verdict.remedy();
            services.extend(remedy.map(|(_, action)| &action.service));
            if let Verdict::Cause { service, .. } = &diagnosis.verdict {
                services.push(service);
            }
        }
        services.extend(details.same_change.iter().map(|broken| &broken.workload));
        services.extend(details.quotations().map(|(witness, _)| witness));
        if let Some(assessment) = &details.assessment {
            services.push(&assessment.place);
            services.extend(&assessment.parties);
        }
        services
    }
}
