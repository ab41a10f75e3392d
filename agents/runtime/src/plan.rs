//! Remedies that depend on a cluster's objects, or that take several steps.

use crate::CheckInputs;
use picket_core::action::{Action, Remediation};
use picket_core::diagnosis::Diagnosis;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_inventory::Kind;

/// The coordinator refuses a proposal whose sentence is longer than 4 KiB.
const NOTE_BYTES_MAX: usize = 1_500;

/// Runs before each diagnosis, for each service with a symptom. Causes find [`Plan::next`] in
/// `Readings::planned`.
#[derive(Copy, Clone, Debug)]
pub struct Planner {
    /// The kinds that it reads. It also runs if one cannot be read.
    pub kinds: &'static [Kind],
    pub run: fn(&PlanInputs<'_>) -> Option<Plan>,
}

/// What a planner may read.
#[derive(Copy, Clone, Debug)]
pub struct PlanInputs<'a> {
    pub cluster: CheckInputs<'a>,
    pub incident: &'a Incident,
    pub service: &'a ServiceId,
    /// The steps of this incident that have ended. The objects may not show them yet.
    pub finished: &'a [Action],
}

#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The next step, or why there is none.
    pub next: Result<Remediation, String>,
    /// Sentences for the approver, which follow the diagnosis.
    pub note: String,
    /// Longer texts, which are listed with the evidence.
    pub details: Vec<String>,
    /// True if a person must decide in every phase.
    pub needs_approval: bool,
}

impl Plan {
    #[must_use]
    pub const fn new(next: Result<Remediation, String>) -> Self {
        Self {
            next,
            note: String::new(),
            details: Vec::new(),
            needs_approval: false,
        }
    }

    pub(crate) fn explain_in(&self, diagnosis: &mut Diagnosis) {
        if !self.note.is_empty() {
            let (shown, cut) = self
                .note
                .split_at(self.note.floor_char_boundary(NOTE_BYTES_MAX));
            let end = if cut.is_empty() { "" } else { "…" };
            diagnosis.add_warning(&format!("{shown}{end}"));
        }
        add_facts(diagnosis, 'p', self.details.iter().cloned());
    }
}

/// Adds texts for the reader of an incident. They may quote what users wrote, so they have no
/// weight and reach no model. Their ids begin with `letter`.
pub(crate) fn add_facts(
    diagnosis: &mut Diagnosis,
    letter: char,
    texts: impl IntoIterator<Item = String>,
) {
    for (number, text) in (1..).zip(texts) {
        diagnosis.evidence.push(Evidence {
            id: format!("{letter}{number}"),
            source: EvidenceSource::Facts,
            text,
            weight: 0.0,
            at: diagnosis.at,
        });
    }
}
