//! Tells when several agents want to change one workload, and what is decided for each of them.

use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use std::collections::{BTreeMap, BTreeSet};

/// The wishes of the open incidents.
#[derive(Default)]
pub struct Conflicts {
    wishes: BTreeMap<IncidentId, Wish>,
    /// The lines that were last returned for each workload.
    told: BTreeMap<ServiceId, Vec<String>>,
}

struct Wish {
    service: ServiceId,
    agent: AgentKind,
    words: String,
}

impl Conflicts {
    /// Takes the newest record of an incident. Returns the lines to print: nothing unless it changes
    /// a conflict.
    pub fn update(&mut self, record: &IncidentRecord) -> Vec<String> {
        let incident = &record.incident;
        let verdict = record.diagnosis.as_ref().map(|one| &one.verdict);
        let action = match verdict {
            _ if incident.status == IncidentStatus::Resolved => {
                self.wishes.remove(&incident.id);
                return Vec::new();
            }
            Some(verdict)
                if verdict.cause().is_some()
                    && let Some((_, action)) = verdict.remedy() =>
            {
                action
            }
            _ => return Vec::new(),
        };
        let (service, agent) = (&action.service, incident.agent);
        let decision = record.decision.as_deref().unwrap_or("not proposed yet");
        let wish = Wish {
            service: service.clone(),
            agent,
            words: format!("  {agent} wants {}: {decision}", action.kind().as_str()),
        };
        self.wishes.insert(incident.id.clone(), wish);
        let rivals = || self.wishes.values().filter(|it| it.service == *service);
        let agents: BTreeSet<_> = rivals().map(|wish| wish.agent).collect();
        if agents.len() < 2 {
            return Vec::new();
        }
        let mut lines = vec![format!(
            "conflict   {} agents want to change {service}",
            agents.len()
        )];
        lines.extend(rivals().map(|wish| wish.words.clone()));
        if self.told.insert(service.clone(), lines.clone()).as_ref() == Some(&lines) {
            lines.clear();
        }
        lines
    }
}
