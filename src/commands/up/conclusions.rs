//! Follows what the model concludes about the problems.

use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::investigation::{Investigation, InvestigationEnd, PublishedInvestigation};
use picket_core::ports::{Bus, PortResult};
use picket_core::topics;
use picket_core::words::ConclusionWords;
use std::collections::BTreeMap;

/// The open incidents of a mesh, and their investigations.
#[derive(Default)]
pub struct Conclusions {
    incidents: BTreeMap<IncidentId, Incident>,
    published: BTreeMap<IncidentId, PublishedInvestigation>,
    incidents_revision: u64,
    published_revision: u64,
}

impl Conclusions {
    /// Reads what has changed.
    pub async fn refresh(&mut self, bus: &impl Bus) -> PortResult<()> {
        // In this order, the incident of each investigation is known at the end.
        let topic = topics::INVESTIGATION.all();
        for found in topic.read_new(bus, &mut self.published_revision).await? {
            // While a failed run is tried again, its error is all that there is to show.
            let known = self
                .published
                .get(&found.incident)
                .map(PublishedInvestigation::shown);
            let has_failed = known.is_some_and(|run| has_ended(run) && run.conclusion.is_none());
            if !has_failed || has_ended(&found.investigation) {
                self.published.insert(found.incident.clone(), found);
            }
        }
        let topic = topics::INCIDENT.all();
        for record in topic.read_new(bus, &mut self.incidents_revision).await? {
            let incident = record.incident;
            self.incidents.insert(incident.id.clone(), incident);
        }
        self.incidents
            .retain(|_, incident| incident.status == IncidentStatus::Open);
        self.published
            .retain(|id, _| self.incidents.contains_key(id));
        Ok(())
    }

    /// Returns the run on the workload's own incident, or else on one that includes the workload.
    pub fn about(&self, workload: &ServiceId) -> Option<&Investigation> {
        let incidents = self.incidents.values();
        incidents
            .filter(|incident| incident.services.contains(workload))
            .filter_map(|incident| Some((incident, self.published.get(&incident.id)?.shown())))
            .max_by_key(|(incident, run)| (incident.service == *workload, run.conclusion.is_some()))
            .map(|(_, run)| run)
    }
}

pub fn has_ended(run: &Investigation) -> bool {
    !matches!(
        run.end,
        InvestigationEnd::Queued | InvestigationEnd::Running
    )
}

/// Returns the lines that stand under a problem. A model's text cannot steer the terminal.
pub fn describe(run: &Investigation) -> String {
    let words = ConclusionWords::of(run, run.offer.as_ref()).text();
    let command = run.conclusion.iter().flat_map(|found| &found.command);
    let command = command.map(|command| format!("The model's command, unchecked: {command}"));
    let mut text = String::new();
    for line in words.lines().map(str::to_owned).chain(command) {
        text.extend(["       >> ", &line.replace(char::is_control, " "), "\n"]);
    }
    text
}
