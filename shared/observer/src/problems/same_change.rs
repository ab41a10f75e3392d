//! One change can break several workloads, as a quota or a script of like edits does. They
//! share one incident, which lasts until the last of them works again.

use super::ProblemIncidents;
use crate::to_json_bytes;
use picket_core::change::Suspect;
use picket_core::cluster_problem::ClusterProblem;
use picket_core::details::BrokenWorkload;
use picket_core::ids::ServiceId;
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::keys_of_write;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// A workload whose problem belongs to the incident of `lead`.
pub(super) struct Part {
    pub lead: ServiceId,
    pub record: IncidentRecord,
}

impl ProblemIncidents {
    /// Leaves each change one incident, with its worst problem. Returns the other workloads, each
    /// with the workload whose incident includes it.
    pub(super) fn unite(
        &mut self,
        problems: &[ClusterProblem],
        now: Timestamp,
    ) -> BTreeMap<ServiceId, ServiceId> {
        let mut leads = self.leads(problems, now);
        // The incident of a workload that was repaired first goes on with the others.
        let mut moves = Vec::new();
        for (workload, record) in &self.open {
            if !self.seen_at.contains_key(workload) {
                let keys: BTreeSet<_> = record.blamed_suspects().flat_map(keys_of_change).collect();
                let is_still_broken = |other: &&ServiceId| {
                    let best = self.suspects_of(other).first();
                    best.is_some_and(|best| keys_of_change(best).any(|key| keys.contains(&key)))
                };
                let mut broken = record.incident.services.iter().filter(is_still_broken);
                let lead = broken.find_map(|other| leads.get(other));
                moves.extend(lead.map(|lead| (workload.clone(), lead.clone())));
            }
        }
        leads.retain(|workload, lead| workload != lead);
        moves.extend(leads.clone());
        for (workload, lead) in moves {
            if let Some(record) = self.open.remove(&workload) {
                self.hand_over(record, lead, now);
            }
        }
        leads
    }

    /// Returns the workloads that a change has broken, each with the one that leads them.
    fn leads(&self, problems: &[ClusterProblem], now: Timestamp) -> BTreeMap<ServiceId, ServiceId> {
        let mut candidates: Vec<_> = problems.iter().collect();
        candidates.sort_by_key(|problem| {
            let known = self.open.get(&problem.workload);
            let has_paged = known.map(|record| record.needs_person_since.is_some());
            (
                problem.affected.is_empty(),
                problem.impact,
                std::cmp::Reverse(has_paged),
            )
        });
        let (mut first, mut leads) = (BTreeMap::<String, &ServiceId>::new(), BTreeMap::new());
        for problem in candidates {
            let workload = &problem.workload;
            if let Some(best) = self.suspects_of(workload).first()
                && self.covering(problem).is_none()
                && !self.is_aftermath(problem, now)
                && !self.first_scan.predates_first_scan(workload)
                && !self.has_earlier_fault(workload, best)
            {
                let keys: Vec<_> = keys_of_change(best).collect();
                let known = keys.iter().find_map(|key| first.get(key).copied());
                let lead = known.unwrap_or(workload);
                for key in keys {
                    first.entry(key).or_insert(lead);
                }
                leads.insert(workload.clone(), lead.clone());
            }
        }
        leads
    }

    /// Returns true if the workload has an incident from before the change, which would swallow the
    /// pages of the others.
    pub(super) fn has_earlier_fault(&self, workload: &ServiceId, suspect: &Suspect) -> bool {
        self.open.get(workload).is_some_and(|record| {
            record.is_named_after(workload)
                && suspect.is_later_than(&record.incident, record.trouble.as_ref())
        })
    }

    /// Gives an incident to `lead`, or merges it into the one that `lead` has.
    fn hand_over(&mut self, mut record: IncidentRecord, lead: ServiceId, now: Timestamp) {
        let Some(into) = self.open.get(&lead) else {
            self.open.insert(lead, record);
            return;
        };
        let (id, into) = (&record.incident.id, &into.incident.id);
        tracing::info!(%id, %into, "Merging an incident into that of the same change");
        let topic = IncidentRecord::topic(id);
        record.incident.merged_into = Some(into.clone());
        record.incident.status = IncidentStatus::Resolved;
        record.incident.updated_at = now;
        record.needs_person_since = None;
        record.quiet = None;
        self.outbox.add(topic, to_json_bytes(&record));
    }

    /// Adds to an incident the other workloads that its change breaks, and those that it broke.
    pub(super) fn add_parts(&self, record: &mut IncidentRecord, parts: &[Part], now: Timestamp) {
        let workload = record.incident.service.clone();
        for part in parts.iter().filter(|part| part.lead == workload) {
            record.add_part(&part.record, None);
        }
        let Some(known) = self.open.get(&workload) else {
            return;
        };
        // The parts are judged anew each time, so only the earlier record knows these times.
        if record.needs_person_since.is_some() {
            record.needs_person_since = known.needs_person_since.or(record.needs_person_since);
        }
        if record.incident.severity > known.incident.severity {
            record.worsened_at = Some(now);
        }
        let listed = known.details().same_change.iter();
        let listed = listed.map(|broken| &broken.workload);
        // The hub accepts an incident only if its id comes from one of its workloads.
        let mut all = std::iter::once(&workload).chain(&known.incident.services);
        let first = all.find(|other| known.is_named_after(other));
        for earlier in listed.chain([&known.incident.service]).chain(first) {
            if !record.incident.services.contains(earlier) {
                record.incident.services.push(earlier.clone());
                let ended = BrokenWorkload {
                    workload: earlier.clone(),
                    offer: None,
                    is_over: true,
                };
                record.list_broken(ended, known.suspect_of(earlier));
            }
        }
    }
}

/// The problems that the API shows last, so all writes to one object count as one change.
fn keys_of_change(suspect: &Suspect) -> impl Iterator<Item = String> + use<> {
    let object = format!("{:?}", suspect.change.object);
    keys_of_write(suspect).into_iter().chain([object])
}
