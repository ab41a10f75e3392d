//! Repairs, and how far they have got.

use super::reading::{Reading, changed_tags};
use super::{one_line, upper_first};
use crate::action::{Action, Remediation};
use crate::case_decision::CaseDecision;
use crate::coordination::LedgerEntry;
use crate::diagnosis::{Abstention, Verdict};
use crate::incident_record::IncidentRecord;
use crate::kinds::Style;
use crate::ledger::EntryState;
use crate::outcome::{Receipt, Report};
use crate::proposal::Work;
use crate::quantity::parse_json_field;
use serde_json::Value;
use std::collections::BTreeMap;

/// What an action replaces, as far as that is known.
#[derive(Default)]
pub(crate) struct Replaced {
    pub memory_limit_bytes: Option<f64>,
    /// The version that a rollback takes out, and the one that it brings back.
    pub versions: (Option<String>, Option<String>),
}

impl Replaced {
    fn in_record(action: &Action, record: Option<&IncidentRecord>) -> Self {
        // The record describes only the newest of an incident's repairs.
        let is_about_it = |reading: &Reading<'_>| {
            (reading.verdict.and_then(Verdict::remedy)).is_some_and(|(_, own)| own == action)
        };
        let Some(mut reading) = record.map(Reading::new).filter(is_about_it) else {
            return Self::default();
        };
        reading.place = &action.service;
        // A rollback may skip revisions that were not healthy.
        let previous = reading.details.previous_revision;
        let previous = previous.or(reading.revision().map(|number| number - 1));
        let is_one_back = previous
            .is_some_and(|to_revision| action.remediation == Remediation::Rollback { to_revision });
        let tags = reading.versions();
        Self {
            memory_limit_bytes: reading.memory_limit_bytes(),
            versions: (
                reading.version(),
                tags.filter(|_| is_one_back).map(|(old, _)| old),
            ),
        }
    }

    fn with_receipt(mut self, receipt: &Receipt) -> Self {
        let mut before = receipt.before.iter();
        let limit = before.find(|(pointer, _)| pointer.ends_with("/limits/memory"));
        let limit = limit.and_then(|(_, value)| parse_json_field(value));
        self.memory_limit_bytes = limit.or(self.memory_limit_bytes);
        let images = first_image(&receipt.before).zip(first_image(&receipt.after));
        if let Some((bad, good)) = images.and_then(|(bad, good)| changed_tags(bad, good)) {
            self.versions = (Some(bad), Some(good));
        }
        self
    }
}

/// A receipt has either the image's own field or the whole pod template.
fn first_image(fields: &BTreeMap<String, Value>) -> Option<&str> {
    fields
        .iter()
        .find_map(|(pointer, value)| match pointer.ends_with("/image") {
            true => value.as_str(),
            false => value.pointer("/spec/containers/0/image")?.as_str(),
        })
}

/// Describes a repair without naming its workload: `Raise the memory limit from 32 to 48 MiB`.
#[must_use]
pub fn describe_repair(action: &Action, record: Option<&IncidentRecord>) -> String {
    describe(&action.remediation, Replaced::in_record(action, record))
}

/// Describes a repair or its undo, with the values that the actuator has seen.
#[must_use]
pub fn describe_entry(entry: &LedgerEntry, record: Option<&IncidentRecord>) -> String {
    let action = entry.work.action();
    let (start, receipt) = match (&entry.work, &entry.report) {
        (Work::Undo { receipt, .. }, _) => ("Undo: ", Some(receipt)),
        (_, Some(Report::Applied { receipt })) => ("", Some(receipt)),
        _ => ("", entry.pull_request().map(|one| &one.receipt)),
    };
    let known = Replaced::in_record(action, record);
    let known = receipt.into_iter().fold(known, Replaced::with_receipt);
    format!("{start}{}", describe(&action.remediation, known))
}

fn describe(remediation: &Remediation, replaced: Replaced) -> String {
    one_line(&remediation.describe(Style::Summary(replaced)))
}

/// Describes how far a repair has got.
#[must_use]
pub const fn describe_state(state: EntryState) -> &'static str {
    match state {
        EntryState::Denied => "denied",
        EntryState::Shadowed => "recorded only",
        EntryState::Queued => "queued",
        EntryState::AwaitingApproval => "waits for approval",
        EntryState::Approved => "approved",
        EntryState::Permitted => "starting",
        EntryState::Claimed => "being applied",
        EntryState::Observing => "checking the result",
        EntryState::Inconclusive => "result unclear",
        EntryState::Undoing => "being undone",
        EntryState::Indeterminate => "may or may not be applied",
        EntryState::UndoFailed => "undo failed",
        EntryState::Settled => "done",
        EntryState::Failed => "not applied",
        EntryState::RolledBack => "undone",
        EntryState::Expired => "expired",
        EntryState::Cancelled => "cancelled",
    }
}

/// Describes what Picket has decided about an incident. The stored text stays, for programs.
#[must_use]
pub fn describe_decision(record: &IncidentRecord) -> Option<String> {
    use CaseDecision as D;
    let reading = Reading::new(record);
    if let Some(fault) = reading.foreign_fault() {
        return Some(one_line(&reading.response_of_others(fault)));
    }
    let decision = reading.decision()?;
    let waits = matches!(
        reading.verdict,
        Some(Verdict::Abstained {
            why: Abstention::SelfHealing { .. } | Abstention::AwaitingOpinion
        })
    );
    // After its repair has helped, an agent diagnoses again only if the symptoms return.
    let details = reading.details;
    let has_relapsed =
        details.latest.is_some() && details.requested_entry.is_none() && !reading.is_past;
    Some(one_line(&match &decision {
        _ if let Some(blocker) = reading.blocker() => format!("Not offered: {blocker}"),
        D::Abstained(_) if waits && !reading.is_over => "Waiting".to_owned(),
        D::Abstained(_) | D::LeftToPerson(_) => "No repair".to_owned(),
        D::Fixed(_) if has_relapsed => {
            "Repaired at first, but the symptoms have returned".to_owned()
        }
        D::Fixed(why) => format!("Repaired: {why}"),
        D::DeniedByPerson(action) => format!("A person denied this repair: {action}"),
        D::Answered(state) | D::Reached(state, None) => upper_first(describe_state(*state)),
        D::Reached(state, Some(why)) => format!("{}: {why}", upper_first(describe_state(*state))),
        D::DidNotHelp(_) => upper_first(&decision.to_string().replace('_', " ")),
        // It begins with a user's name.
        D::Merged { .. } => decision.to_string(),
        _ => upper_first(&decision.to_string()),
    }))
}
