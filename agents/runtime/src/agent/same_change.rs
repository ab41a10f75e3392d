//! Makes one incident of the cases that one change has caused. The first case lends it its id. The
//! others go on, but their records say `merged_into`, and their pages stay off the bus.

use super::Agent;
use crate::IncidentCase;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{ClusterName, IncidentId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{ProblemPage, keys_of_write};
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::topics;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// What the incident of a change has beyond its cases.
#[derive(Debug)]
pub(crate) struct ChangeIncident {
    pub cluster: ClusterName,
    /// A case belongs to it if its own keys share one with these.
    pub keys: BTreeSet<String>,
    opened_at: Timestamp,
    /// The highest so far, and when it last rose.
    severity: Severity,
    worsened_at: Option<Timestamp>,
    /// When the first case opened again while others lasted.
    reopened_at: Option<Timestamp>,
    /// As it is on the bus.
    pub page: Option<ProblemPage>,
    /// The pages that are still open on the bus under the ids of the other cases.
    replaced_pages: Vec<ProblemPage>,
    /// The cases that have changed since it was last published.
    pub changed: BTreeSet<IncidentId>,
}

impl ChangeIncident {
    fn new(record: &IncidentRecord, keys: BTreeSet<String>, page: Option<ProblemPage>) -> Self {
        Self {
            cluster: record.incident.service.cluster.clone(),
            keys,
            opened_at: record.incident.opened_at,
            severity: record.incident.severity,
            worsened_at: record.worsened_at,
            reopened_at: None,
            page,
            replaced_pages: Vec::new(),
            changed: BTreeSet::new(),
        }
    }

    pub fn open_page(&self) -> Option<&ProblemPage> {
        self.page.as_ref().filter(|page| page.over_at.is_none())
    }

    /// Returns when the first case opened again for another reason. It cannot leave, because the
    /// incident has its id.
    fn other_fault_at(&self, case: &IncidentCase) -> Option<Timestamp> {
        let is_other = case.united_in.is_none()
            && case.due_page().is_some()
            && self.keys.is_disjoint(&case.suspicion.changes);
        self.reopened_at.filter(|_| is_other)
    }

    /// Returns the record and the page for these cases.
    fn describe(
        &mut self,
        id: &IncidentId,
        mut cases: Vec<&IncidentCase>,
        now: Timestamp,
    ) -> Option<(IncidentRecord, Option<ProblemPage>)> {
        cases.sort_by_key(|case| {
            let claim = (self.other_fault_at(case), case.claim_to_speak());
            (Reverse(claim), case.incident.opened_at)
        });
        let (speaker, others) = cases.split_first()?;
        let mut record = speaker.record();
        for case in others {
            let part = case.record();
            record.add_part(&part, case.open_offer());
            record.incident.updated_at = record.incident.updated_at.max(part.incident.updated_at);
            record.has_recovered &= part.has_recovered || part.incident.merged_into.is_some();
        }
        if record.incident.severity > self.severity {
            self.severity = record.incident.severity;
            self.worsened_at = Some(now);
        }
        // It goes on only in an incident that is not one of its own cases.
        if record.incident.merged_into.is_some() {
            let is_own = |into: &IncidentId| cases.iter().any(|case| case.incident.id == *into);
            let mut targets = cases.iter().flat_map(|case| &case.incident.merged_into);
            record.incident.merged_into = targets.find(|into| !is_own(into)).cloned();
        }
        record.incident.id = id.clone();
        record.incident.opened_at = self.opened_at;
        record.incident.severity = self.severity;
        record.worsened_at = self.worsened_at;
        if let Some(diagnosis) = &mut record.diagnosis {
            diagnosis.incident = id.clone();
        }
        let due: Vec<_> = cases.iter().filter_map(|case| case.due_page()).collect();
        if due.is_empty() {
            let mut page = self.open_page().cloned();
            if let Some(page) = &mut page {
                page.context.workloads.clone_from(&record.incident.services);
                if record.incident.status == IncidentStatus::Open {
                    page.context.is_handled = true;
                } else {
                    page.end_with(&record);
                }
            }
            return Some((record, page));
        }
        let mut page = speaker.page_of(record.clone(), now);
        page.is_about_action &= speaker.due_page().is_some();
        let (context, parts) = (&mut page.context, due.iter().map(|page| &page.context));
        context.same_change = due.iter().map(|page| page.workload.clone()).collect();
        // The requests for approval stand for the page only if each workload has one.
        context.action_severity = parts
            .clone()
            .map(|part| part.action_severity)
            .min()
            .flatten();
        context.action_targets = parts
            .clone()
            .flat_map(|part| part.action_targets.clone())
            .collect();
        context.is_offer = parts.clone().any(|part| part.is_offer);
        context.has_suspension = parts.clone().all(|part| part.has_suspension);
        let open = cases.iter().filter(|case| case.is_open());
        context.causes = open.flat_map(|case| case.keys_of_cause()).collect();
        let of_parts = parts.filter_map(|part| part.cut_off_at);
        let later_fault_at = of_parts.chain(self.other_fault_at(speaker)).max();
        context.cut_off_at = context.cut_off_at.max(later_fault_at);
        Some((record, Some(page.following(self.open_page()))))
    }
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Returns the cases for which the incident stands.
    pub(crate) fn cases_of<'a>(
        &'a self,
        id: &'a IncidentId,
    ) -> impl Iterator<Item = &'a IncidentCase> {
        let cases = self.cases.values();
        cases.filter(move |case| case.shown_id() == id)
    }

    /// Returns the id of the case that has proposed the entry, or of an open one that shares it. A
    /// proposal names the incident that people see.
    pub(super) fn proposer_of(&self, entry: &LedgerEntry) -> IncidentId {
        let named = &entry.proposal.incident;
        let has_entry = |case: &&IncidentCase| case.entry.as_ref() == Some(&entry.id);
        let sharer = self.cases_of_plan(&entry.id).first().copied();
        let case = sharer.or_else(|| self.cases.get(named).filter(has_entry));
        let case = case.or_else(|| self.cases.values().find(has_entry));
        case.map_or(named, |case| &case.incident.id).clone()
    }

    /// Unites the cases of a cluster that blame the same change.
    pub(super) fn unite_cases(&mut self, cluster: &ClusterName) {
        let candidates = self.cases.values().filter(|case| {
            case.incident.service.cluster == *cluster && case.may_unite() && self.can_page(case)
        });
        let candidates: Vec<_> = candidates.map(|case| case.incident.id.clone()).collect();
        let mut by_key = BTreeMap::new();
        for (id, change) in &self.changes {
            if change.cluster == *cluster && self.cases_of(id).any(IncidentCase::is_open) {
                by_key.extend(change.keys.iter().map(|key| (key.clone(), id.clone())));
            }
        }
        for id in candidates {
            let case = &self.cases[&id];
            let blames_other = self.changes.get(case.shown_id()).is_some_and(|change| {
                let own = &case.suspicion.changes;
                !own.is_empty() && !change.keys.is_empty() && change.keys.is_disjoint(own)
            });
            if blames_other && !self.leave_change(&id) {
                continue;
            }
            let case = &self.cases[&id];
            let Some(keys) = case.keys_of_change().cloned() else {
                continue;
            };
            let mut home = case.shown_id().clone();
            for key in &keys {
                if let Some(other) = by_key.get(key).filter(|other| **other != home).cloned() {
                    let (from, into) = if self.claim_to_last(&home) > self.claim_to_last(&other) {
                        (other, home)
                    } else {
                        (home, other)
                    };
                    self.merge_incident(&from, &into);
                    for owner in by_key.values_mut().filter(|owner| **owner == from) {
                        owner.clone_from(&into);
                    }
                    home = into;
                }
            }
            by_key.extend(keys.iter().map(|key| (key.clone(), home.clone())));
            if let Some(change) = self.changes.get_mut(&home) {
                change.keys.extend(keys);
            }
        }
    }

    /// Of two incidents, the one lasts that people already know, and else the older.
    fn claim_to_last(&self, id: &IncidentId) -> (bool, bool, bool, Reverse<Option<Timestamp>>) {
        let is_known = self
            .cases_of(id)
            .any(|case| case.paged || case.entry.is_some());
        let is_changed = self.cases_of(id).any(IncidentCase::is_changed_itself);
        let opened_at = self.cases_of(id).map(|case| case.incident.opened_at).min();
        let is_united = self.changes.contains_key(id);
        (is_known, is_united, is_changed, Reverse(opened_at))
    }

    fn merge_incident(&mut self, from: &IncidentId, into: &IncidentId) {
        let [Some(merged), Some(mut change)] = [from, into].map(|id| {
            self.changes.remove(id).or_else(|| {
                let case = self.cases.get(id)?;
                let (keys, page) = (&case.suspicion.changes, &case.paging.published);
                Some(ChangeIncident::new(
                    &case.record(),
                    keys.clone(),
                    page.clone(),
                ))
            })
        }) else {
            return;
        };
        tracing::info!(id = %from, %into, "Merging an incident into that of the same change");
        change.replaced_pages.extend(merged.open_page().cloned());
        change.replaced_pages.extend(merged.replaced_pages);
        change.keys.extend(merged.keys);
        for (id, case) in &mut self.cases {
            if case.shown_id() == from {
                case.united_in = Some(into.clone());
                change.changed.insert(id.clone());
            }
        }
        self.changes.insert(into.clone(), change);
    }

    /// Gives a case its own incident again. Returns false for the first case, which has no other.
    fn leave_change(&mut self, id: &IncidentId) -> bool {
        let Some(case) = self.cases.get_mut(id) else {
            return false;
        };
        let Some(left) = case.united_in.take() else {
            return false;
        };
        tracing::info!(%id, %left, "The incident may have another cause, and goes on alone");
        case.paging.published.take_if(|page| page.over_at.is_none());
        case.paging.has_new_trouble = true;
        if let Some(change) = self.changes.get_mut(&left) {
            change.changed.insert(left);
        }
        true
    }

    /// Whatever opens a case again may have nothing to do with the change.
    pub(super) fn reopen_apart(&mut self, id: &IncidentId, now: Timestamp) {
        if self.leave_change(id) {
            return;
        }
        let lasts = self.changes.contains_key(id) && self.cases_of(id).any(IncidentCase::is_open);
        match self.changes.get_mut(id) {
            Some(change) if lasts || !change.changed.is_empty() => change.reopened_at = Some(now),
            _ => drop(self.changes.remove(id)),
        }
    }

    /// Continues the incident of a change that an earlier process has published.
    pub(super) async fn continue_change(&mut self, id: &IncidentId) -> PortResult<()> {
        let bus = &self.ports.bus;
        if !self.changes.contains_key(id)
            && let Some(record) = topics::INCIDENT.at(id).get_new(bus, &mut 0).await?
        {
            let page = topics::INCIDENT_PAGE.at(id).get_new(bus, &mut 0).await?;
            let keys = record.blamed_suspects().flat_map(keys_of_write).collect();
            let change = ChangeIncident::new(&record, keys, page);
            self.changes.insert(id.clone(), change);
        }
        Ok(())
    }

    /// Publishes the record of a case. That of a change waits for the end of the step, because it
    /// would otherwise be written once for each of its cases.
    pub(crate) async fn put_record(&mut self, id: &IncidentId) -> PortResult<()> {
        let Some(case) = self.cases.get(id) else {
            return Ok(());
        };
        if let Some(change) = self.changes.get_mut(case.shown_id()) {
            change.changed.insert(id.clone());
            return Ok(());
        }
        let record = case.own_record();
        topics::INCIDENT.at(id).put(&self.ports.bus, &record).await
    }

    /// Publishes the incidents of changes whose cases have changed.
    pub(crate) async fn publish_changes(&mut self, now: Timestamp) -> PortResult<()> {
        let (bus, mut result) = (&self.ports.bus, Ok(()));
        for (id, change) in &mut self.changes {
            if !change.changed.is_empty() {
                result = result.and(publish_change(bus, id, change, &self.cases, now).await);
            }
        }
        result
    }

    /// The cases of a change are forgotten together, because its last record tells of them all.
    pub(crate) fn remove_expired_cases(&mut self, now: Timestamp) {
        let kept = self.cases.values().filter(|case| case.should_keep(now));
        let kept = kept.map(IncidentCase::shown_id);
        let kept = kept.filter(|id| self.changes.contains_key(id));
        let kept: BTreeSet<_> = kept.cloned().collect();
        self.changes.retain(|id, _| kept.contains(id));
        self.cases
            .retain(|_, case| case.should_keep(now) || kept.contains(case.shown_id()));
    }
}

/// The merged records and pages go last. A receiver would otherwise hear that its page has ended,
/// and be paged anew.
async fn publish_change(
    bus: &impl Bus,
    id: &IncidentId,
    change: &mut ChangeIncident,
    all: &BTreeMap<IncidentId, IncidentCase>,
    now: Timestamp,
) -> PortResult<()> {
    let cases = all.values().filter(|case| case.shown_id() == id).collect();
    if let Some((record, page)) = change.describe(id, cases, now) {
        topics::INCIDENT.at(id).put(bus, &record).await?;
        if let Some(page) = page.filter(|page| change.page.as_ref() != Some(page)) {
            topics::INCIDENT_PAGE.at(id).put(bus, &page).await?;
            change.page = Some(page);
        }
    }
    for page in &mut change.replaced_pages {
        page.over_at = Some(now);
        page.context.is_merged = true;
        let topic = topics::INCIDENT_PAGE.at(&page.incident);
        topic.put(bus, page).await?;
    }
    change.replaced_pages.clear();
    for changed in &change.changed {
        if let Some(case) = all.get(changed).filter(|case| case.united_in.is_some()) {
            let record = case.own_record();
            topics::INCIDENT.at(changed).put(bus, &record).await?;
        }
    }
    change.changed.clear();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{anomaly, incident};
    use picket_core::anomaly::Symptom;

    #[test]
    fn a_later_fault_of_any_case_reaches_the_page() {
        let now = Timestamp(3_600_000);
        let [first, mut second] = ["first", "second"].map(|id| {
            let mut incident = incident(id);
            incident.anomalies.push(anomaly(Symptom::CrashLoop, 3_600));
            let mut case = IncidentCase::new(incident, now, now);
            case.paging.published = Some(case.page(now));
            case
        });
        let id = &first.incident.id;
        second.united_in = Some(id.clone());
        second.paging.published.as_mut().unwrap().context.cut_off_at = Some(now);
        let mut change = ChangeIncident::new(&first.record(), BTreeSet::new(), None);
        let (_, page) = change.describe(id, vec![&first, &second], now).unwrap();
        assert_eq!(page.unwrap().context.cut_off_at, Some(now));
    }
}
