//! The polled state of the mesh as one caller may see it. Every page is built from a view, so that
//! none can forget a filter.

use crate::inventory::Inventory;
use crate::pages::conclusions;
use crate::pages::entries::made_at;
use crate::pages::playbook_form;
use crate::project::PolledState;
use crate::wire::{Entry, Incident, Tone};
use crate::{diff, entry_view, in_force, incident_view};
use picket_core::access::{Access, Permission, Target, is_same_person};
use picket_core::blind_spot::BlindSpot;
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::ids::{AgentKind, ClusterName, EntryId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::ledger::EntryState;
use picket_core::origin::Origin;
use picket_core::outcome::Adjudication;
use picket_core::parts::{Part, merged_blind_spots};
use picket_core::readers::{Reader, Sharing};
use picket_core::steering::{Mute, Remark};
use picket_core::time::Timestamp;
use picket_core::words::{PagingWords, Undelivered};
use picket_store::{NameMask, restrict_incident, shown_investigation};
use std::sync::Arc;

pub struct View {
    pub access: Access,
    pub sharing: Sharing,
    /// Only what the caller sees. Show its entries and incidents through [`Self::entry`] and
    /// [`Self::incident`], because their texts can name other teams' workloads. Of an incident
    /// that begins in another team's workload, it has the caller's part.
    pub polled: PolledState,
    /// Without the notices.
    pub blind_spots: Vec<BlindSpot>,
    unfiltered: Arc<PolledState>,
    /// Not filtered, because it is large and each page needs little of it.
    pub inventory: Arc<Inventory>,
    /// The time on the mesh's clock.
    pub now: Timestamp,
    /// What keeps pages from people.
    pub undelivered: Option<Undelivered>,
}

/// Returns the namespace of the team that owns the incident.
pub fn incident_target(record: &IncidentRecord) -> Target {
    Target::service(record.owner()).of_agent(record.incident.agent)
}

pub fn has_lasted_until(record: &IncidentRecord, at: Timestamp) -> bool {
    record.incident.status == IncidentStatus::Open || at <= record.incident.updated_at
}

/// A person can also ask for an action on one of the incident's workloads without naming it.
pub fn belongs_to(entry: &LedgerEntry, record: &IncidentRecord) -> bool {
    let (incident, at) = (&record.incident, made_at(entry));
    entry.proposal.incident == incident.id
        || (entry.proposal.is_requested()
            && !incident.is_episode()
            && incident.services.contains(&entry.work.action().service)
            && incident.onset <= at
            && has_lasted_until(record, at))
}

impl View {
    pub fn new(
        access: Access,
        sharing: Sharing,
        unfiltered: Arc<PolledState>,
        inventory: Arc<Inventory>,
        now: Timestamp,
    ) -> Self {
        let mut polled = PolledState::clone(&unfiltered);
        polled.entries.retain(|entry| access.sees_entry(entry));
        polled.incidents.retain(|_, record| {
            let first = &record.incident;
            if access.sees(&Target::service(&first.service).of_agent(first.agent)) {
                return true;
            }
            // Lists and maps then place the incident in the caller's namespace.
            let part = restrict_incident(record, &access, Sharing::OwnPart);
            part.map(|part| *record = Arc::new(part)).is_some()
        });
        polled.investigations.retain(|id, published| {
            let whole = unfiltered.incidents.get(id);
            let shown =
                whole.and_then(|whole| shown_investigation(&access, sharing, whole, published));
            let Some(shown) = shown else {
                return false;
            };
            if !std::ptr::eq(shown, &**published) {
                *published = Arc::new(shown.clone());
            }
            true
        });
        if !access.sees_policy() {
            let whole = polled.policy.take().map(Arc::unwrap_or_clone);
            polled.policy = whole.map(|policy| Arc::new(policy.shown_to(&access)));
        }
        polled
            .telemetry
            .retain(|cluster, _| access.sees_cluster(cluster));
        for senders in polled.unattributed.values_mut() {
            senders.retain(|one| access.sees(&Target::cluster(&one.cluster.as_str().into())));
        }
        polled.parts.retain(|state| match &state.part {
            Part::Observer { cluster }
            | Part::Actuator { cluster }
            | Part::ClusterGateway { cluster } => access.sees_cluster(cluster),
            Part::Agent { kind } => access.sees_agent(*kind),
            _ => true,
        });
        for state in &mut polled.parts {
            let spots = std::mem::take(&mut state.blind_spots).into_iter();
            let losses = spots.filter(|spot| !spot.is_notice);
            state.blind_spots = losses.filter_map(|spot| spot.shown_to(&access)).collect();
        }
        if !access.sees(&Target::mesh()) {
            // An error can name any workload.
            for failure in polled
                .parts
                .iter_mut()
                .filter_map(|state| state.failure.as_mut())
            {
                "Its log has the error.".clone_into(&mut failure.why);
            }
        }
        if let Some(status) = &mut polled.status {
            access.filter_status(status, |_, id| {
                let whole = unfiltered.incidents.get(id.as_str());
                whole.is_some_and(|whole| access.sees(&incident_target(whole)))
            });
        }
        Self {
            access,
            sharing,
            blind_spots: merged_blind_spots(&polled.parts),
            polled,
            unfiltered,
            inventory,
            now,
            undelivered: None,
        }
    }

    pub const fn status(&self) -> Option<&CoordinatorStatus> {
        self.polled.status.as_ref()
    }

    /// Returns an incident on the bus, whichever team it belongs to.
    pub fn whole_incident(&self, id: &str) -> Option<&IncidentRecord> {
        self.unfiltered.incidents.get(id).map(|record| &**record)
    }

    /// Returns an investigation on the bus, whoever may read it.
    pub fn whole_investigation(&self, id: &str) -> Option<&PublishedInvestigation> {
        self.unfiltered.investigations.get(id).map(|found| &**found)
    }

    pub fn reader(&self, agent: AgentKind) -> Reader<'_> {
        Reader::of_caller(&self.access, agent, self.sharing)
    }

    /// Returns the caller's part of an incident; `None` if it has none.
    pub fn part_of(&self, whole: &IncidentRecord) -> Option<IncidentRecord> {
        restrict_incident(whole, &self.access, self.sharing)
    }

    /// Returns true if the fault of this whole incident lies in the caller's namespaces.
    pub fn owns(&self, whole: &IncidentRecord) -> bool {
        self.access.sees(&incident_target(whole))
    }

    pub fn live_entry(&self, id: &EntryId) -> Option<&LedgerEntry> {
        self.polled.entries.iter().find(|entry| entry.id == *id)
    }

    /// Returns the open incidents, worst first. Episodes of findings are no incidents.
    pub fn open_incidents(&self) -> Vec<&IncidentRecord> {
        let records = self.polled.incidents.values().map(|record| &**record);
        let mut open: Vec<_> = records
            .filter(|one| one.incident.status == IncidentStatus::Open && !one.incident.is_episode())
            .collect();
        open.sort_by_key(|one| {
            let incident = &one.incident;
            let newest_first = std::cmp::Reverse(incident.opened_at);
            (
                incident.outage().is_none(),
                incident.severity.number(),
                one.needs_person_since.is_none(),
                newest_first,
            )
        });
        open
    }

    /// Returns since when an incident needs a person, unless its entry already waits for one.
    pub fn needs_person_since(&self, record: &IncidentRecord) -> Option<Timestamp> {
        let since = record.needs_person_since?;
        let entry = record.entry.as_ref().and_then(|id| self.live_entry(id));
        let waits = entry
            .is_some_and(|entry| incident_view::needs_operator(&entry_view::present_state(entry)));
        (!waits).then_some(since)
    }

    /// Returns the acknowledgement of an open incident, and the longest mute of the caller's part.
    pub fn response_to(&self, shown: &IncidentRecord) -> (Option<&Remark>, Option<&Mute>) {
        match self.status() {
            Some(status) if shown.incident.status == IncidentStatus::Open => (
                shown.acknowledgement(&status.steering),
                shown.mute(&status.steering, self.now),
            ),
            _ => (None, None),
        }
    }

    /// Returns a person's judgement of this occurrence of the incident, if it is still on the bus.
    pub fn grade_of(&self, record: &IncidentRecord) -> Option<&Adjudication> {
        let grade = self.inventory.grades.get(&record.incident.id);
        grade.filter(|grade| grade.at >= record.incident.opened_at)
    }

    /// Returns the clusters that any component has reported.
    pub fn clusters(&self) -> std::collections::BTreeSet<&ClusterName> {
        let mut names: std::collections::BTreeSet<_> = self.polled.telemetry.keys().collect();
        names.extend(
            self.status()
                .into_iter()
                .flat_map(|status| status.facts_age_ms.keys()),
        );
        let members = self
            .status()
            .into_iter()
            .flat_map(|status| &status.fleet.members);
        let invited =
            members.filter(|(_, one)| one.stage == picket_core::fleet::JoinStage::Invited);
        names.extend(invited.map(|(name, _)| name));
        names.extend(
            self.polled
                .parts
                .iter()
                .filter_map(|state| state.part.cluster()),
        );
        names
    }

    fn mask(&self, service: &ServiceId, record: Option<&IncidentRecord>) -> NameMask<'_> {
        let mut related = record
            .map(IncidentRecord::named_services)
            .unwrap_or_default();
        related.push(service);
        let facts = self
            .inventory
            .workloads
            .get(service)
            .and_then(|one| one.facts.as_ref());
        related.extend(facts.into_iter().flat_map(|facts| &facts.dependants));
        NameMask::new(&self.access, related)
    }

    /// Converts an entry that the caller sees.
    pub fn entry(&self, entry: &LedgerEntry) -> Entry {
        self.entry_of_incident(entry, self.whole_incident(entry.proposal.incident.as_str()))
    }

    /// Like [`Self::entry`], for an entry whose incident may no longer be on the bus.
    pub fn entry_of_incident(&self, entry: &LedgerEntry, record: Option<&IncidentRecord>) -> Entry {
        let mut entry = entry.clone();
        self.access.filter_entry(&mut entry);
        let reader = self.reader(entry.proposal.agent);
        entry.proposal.show_to(&reader, record);
        let service = &entry.work.action().service;
        let phase = self
            .status()
            .and_then(|status| status.phases.get(&entry.proposal.agent));
        let phase = phase.map(|view| view.state.phase_in(&service.cluster));
        let mut shown = entry_view::to_entry_view(&entry, phase);
        let present = self
            .inventory
            .workloads
            .get(service)
            .map(|one| &one.readings);
        shown.diff = diff::describe_change(&entry, present, record);
        if let Some(advice) = conclusions::advice_for_caller(self, &entry) {
            entry_view::add_advice(&mut shown, advice);
        }
        shown.who_else = self.who_else(&entry);
        shown.playbook_draft = playbook_form::draft(self, &entry, record);
        shown.title = picket_core::words::describe_entry(&entry, record);
        let undo = entry.child.as_ref().and_then(|id| self.live_entry(id));
        if let Some(result) = undo.and_then(|undo| entry_view::describe_undo(&entry, undo)) {
            let separator = if shown.outcome.is_empty() { "" } else { "; " };
            shown.outcome.extend([separator, result.as_str()]);
        }
        let may = |permission| self.access.may(permission, &Target::entry(&entry));
        let choices = entry.choices.as_deref();
        let obstacle = choices.and_then(|all| all.obstacle.as_ref());
        let waits = entry.state == EntryState::AwaitingApproval;
        if let Some(limit) = obstacle.filter(|_| waits || may(Permission::Undo)) {
            shown.obstacle = in_force::describe_obstacle(self, &entry, limit);
        }
        let first = choices.and_then(|all| all.first_approver.as_deref());
        let has_approved = first.is_some_and(|first| is_same_person(first, &self.access.who));
        shown.can.retain(|command| match command.as_str() {
            "approve" => !has_approved && may(Permission::Approve),
            "deny" => may(Permission::Approve),
            _ => may(Permission::Undo),
        });
        if self.access.sees(&Target::mesh()) {
            return shown;
        }
        // The reasons of the coordinator, the actuator and the grader may name any workload.
        let mask = self.mask(service, record);
        let reasons = shown.rules.iter_mut().map(|rule| &mut rule.reason);
        let texts = [
            &mut shown.title,
            &mut shown.asked_because,
            &mut shown.outcome,
            &mut shown.report,
            &mut shown.patch,
            &mut shown.patch_lines,
            &mut shown.patch_note,
            &mut shown.obstacle,
        ];
        for text in reasons.chain(texts) {
            *text = mask.apply(text);
        }
        shown
    }

    fn who_else(&self, entry: &LedgerEntry) -> String {
        let severity = entry.policy_severity().number();
        let policy = self.polled.policy.as_deref().map(|view| &view.policy);
        let needs_two = |n: u8| policy.is_some_and(|all| all.two_person_severities.contains(&n));
        let origin = entry.proposal.origin();
        match &entry.first_approved_by {
            _ if entry.state != EntryState::AwaitingApproval => String::new(),
            _ if entry.pull_request().is_some() => String::new(),
            Some(first) => format!("{first} has approved. A second person must agree."),
            None if needs_two(severity) && entry.policy_severity() == entry.severity => {
                format!("Severity {severity} needs two people's approval.")
            }
            None if needs_two(severity) => "An offer needs two people's approval.".to_owned(),
            None if needs_two(2) && origin.rules().lacks_diagnosis => {
                let subject = match origin {
                    Origin::Mitigation => "A mitigation",
                    Origin::Suggestion => "A suggestion",
                    _ => "A requested action",
                };
                format!("{subject} needs two people's approval.")
            }
            None => String::new(),
        }
    }

    /// Converts an incident; `None` if the caller does not see it. `stored` is its entry if that has
    /// left the ledger.
    pub fn incident(
        &self,
        record: &IncidentRecord,
        stored: Option<&LedgerEntry>,
    ) -> Option<Incident> {
        // The record may be a part from `polled`.
        let whole = self
            .whole_incident(record.incident.id.as_str())
            .filter(|whole| {
                whole.incident.opened_at == record.incident.opened_at
                    && whole.incident.service != record.incident.service
            });
        let record = whole.unwrap_or(record);
        let part = self.part_of(record)?;
        let named = part.entry.as_ref().or(record.entry.as_ref());
        let live = named.and_then(|id| self.live_entry(id));
        let entry = live.filter(|entry| entry.proposal.incident == record.incident.id);
        let entry = entry
            .or(stored)
            .filter(|entry| self.access.sees_entry(entry));
        let is_open = record.incident.status == IncidentStatus::Open;
        let requested = self.polled.entries.iter().filter(|one| {
            is_open
                && one.proposal.is_requested()
                && one.parent.is_none()
                && belongs_to(one, record)
        });
        let entry = requested.chain(entry).max_by_key(|one| {
            (
                !one.state.is_terminal(),
                !one.is_only_suggested(),
                made_at(one),
            )
        });
        let shown_entry = entry.map(|entry| self.entry_of_incident(entry, Some(record)));
        let outcome = entry.and_then(|entry| entry.outcome.as_ref());
        let mut shown = incident_view::to_incident_view(&part, shown_entry.as_ref(), outcome);
        let (acknowledgement, mute) = self.response_to(&part);
        shown.acknowledged_by = acknowledgement.map(|one| one.by.clone());
        shown.muted_until_ms = mute.map(|one| one.until.0);
        if let Some(words) = PagingWords::of(record, mute, self.undelivered) {
            shown.not_paged = words.label.map(str::to_owned);
            shown.paging = words.text;
        }
        if mute.is_some_and(|mute| record.worsened_at > Some(mute.since)) {
            let severity = record.incident.severity;
            shown.state.words += ", worse since the mute";
            shown.state.tone = Tone::Bad;
            let note = format!("It has worsened to {severity}, and the mute holds its page back.");
            shown.words.notes.insert(0, note);
        }
        Some(shown)
    }
}
