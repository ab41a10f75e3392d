//! Tells a run in one plain line for each fault, repair and result.

use picket_core::coordination::LedgerEntry;
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::outcome::{Containment, Outcome};
use picket_core::words::{IncidentWords, describe_entry};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Story {
    /// The incidents whose fault has been told.
    faults: BTreeMap<IncidentId, IncidentRecord>,
    /// The incidents that have had a repair, whose result stands for theirs.
    repaired: BTreeSet<IncidentId>,
    told: BTreeSet<(IncidentId, String)>,
}

impl Story {
    fn tell(
        &mut self,
        incident: &IncidentId,
        label: &str,
        service: &ServiceId,
        text: &str,
    ) -> Option<String> {
        let line = format!("{label:<10} {service}: {text}");
        self.told
            .insert((incident.clone(), line.clone()))
            .then_some(line)
    }

    pub fn of_incident(&mut self, record: &IncidentRecord) -> Option<String> {
        let incident = &record.incident;
        let (id, service) = (&incident.id, &incident.service);
        let is_open = incident.status == IncidentStatus::Open;
        // Waste is no fault, and a merged incident is part of one that has its own line.
        if incident.is_episode()
            || incident.merged_into.is_some()
            || !(is_open || self.faults.contains_key(id))
        {
            None
        } else if self.faults.insert(id.clone(), record.clone()).is_none() {
            self.tell(id, "fault", service, &IncidentWords::of(record).title)
        } else if is_open && record.needs_person_since.is_some() && record.entry.is_none() {
            self.tell(
                id,
                "page",
                service,
                "Picket has no safe repair, and calls a person",
            )
        } else if !is_open && !self.repaired.contains(id) {
            self.tell(id, "result", service, "over, without a repair by Picket")
        } else {
            None
        }
    }

    pub fn of_entry(&mut self, entry: &LedgerEntry) -> Option<String> {
        let (id, service) = (&entry.proposal.incident, &entry.work.action().service);
        let is_applied = entry
            .history
            .iter()
            .any(|(_, state)| *state == EntryState::Observing);
        if entry.parent.is_some() || !is_applied {
            return None;
        }
        let record = self.faults.get(id);
        let result = match (entry.state, &entry.outcome) {
            (EntryState::Observing, _) => {
                let label = if entry.proposal.monthly_saving_usd.is_some() {
                    "saving"
                } else {
                    "repair"
                };
                let text = describe_entry(entry, record);
                self.repaired.insert(id.clone());
                return self.tell(id, label, service, &text);
            }
            (EntryState::RolledBack, _) => "that did not help, so Picket has undone it",
            (EntryState::UndoFailed | EntryState::Inconclusive, _) => {
                "unclear, so Picket calls a person"
            }
            (EntryState::Settled, Some(outcome)) if let Some(step) = outcome.containment() => {
                (step != Containment::Prepared).then_some(step.as_str())?
            }
            (EntryState::Settled, Some(Outcome::Recovered { .. })) if record.is_some() => {
                "recovered"
            }
            (EntryState::Settled, Some(Outcome::Recovered { .. })) => "still healthy",
            (EntryState::Settled, _) => "that did not help",
            _ => return None,
        };
        self.tell(id, "result", service, result)
    }
}
