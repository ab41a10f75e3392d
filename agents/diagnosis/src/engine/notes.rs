//! Adds what only people read: costs, figures, the agent's notes, and where to look.
//!
//! Architecture invariant: this stage leaves the verdict as it is.

use super::approval::plan_of;
use crate::mitigation::add_costs;
use crate::signs::add_figures;
use crate::teams::add_teams;
use crate::whereabouts::add_whereabouts;
use picket_core::action::RemediationKind;
use picket_core::agent_notes::{AgentNotes, Plan, as_facts};
use picket_core::diagnosis::Diagnosis;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;

/// The coordinator refuses a proposal whose sentence is longer than 4 KiB.
const NOTE_BYTES_MAX: usize = 1_500;

pub(crate) fn with_notes(
    mut diagnosis: Diagnosis,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Diagnosis {
    let is_playbook = diagnosis.details.playbook.is_some();
    if !is_playbook {
        add_costs(&mut diagnosis, context);
    }
    add_playbook_notes(&mut diagnosis, &context.notes, incident);
    add_figures(&mut diagnosis, incident, context);
    let readings = context.readings.get(&incident.service);
    diagnosis.details.api = readings.and_then(|readings| readings.api.clone());
    diagnosis.evidence.extend_from_slice(&context.notes.facts);
    add_previous_revision(&mut diagnosis, context);
    if let Some((_, action)) = diagnosis.verdict.remedy().filter(|_| !is_playbook)
        && let Some(plan) = plan_of(action, context)
    {
        add_plan(&mut diagnosis, plan);
    }
    add_whereabouts(&mut diagnosis, incident, context);
    add_teams(&mut diagnosis, incident, context);
    diagnosis
}

/// Says why playbooks do not run.
fn add_playbook_notes(diagnosis: &mut Diagnosis, notes: &AgentNotes, incident: &Incident) {
    let mut texts = notes.playbooks.clone();
    // A cause that Picket has found says more than a doubt about the labels.
    if diagnosis.verdict.certain_cause().is_none() {
        texts.extend(notes.missing_labels.clone());
    }
    if diagnosis.verdict.remedy().is_some() {
        for text in texts {
            diagnosis.add_warning(&format!("{text}."));
        }
    } else if !texts.is_empty() {
        let assessment = diagnosis.details.assessment.get_or_insert_default();
        if assessment.place.name.is_empty() {
            assessment.place = incident.service.clone();
        }
        texts.append(&mut assessment.rejected);
        assessment.rejected = texts;
    }
}

fn add_previous_revision(diagnosis: &mut Diagnosis, context: &DiagnosisContext) {
    let previous = diagnosis.verdict.remedy().and_then(|(_, action)| {
        let (_, previous) = context.readings.get(&action.service)?.revision?;
        (action.kind() == RemediationKind::Rollback).then_some(previous)
    });
    diagnosis.details.previous_revision = previous;
    let text = previous.map(|number| format!("the previous revision is {number}"));
    let facts = as_facts('r', diagnosis.place().cloned(), text, context.now);
    diagnosis.evidence.extend(facts);
}

fn add_plan(diagnosis: &mut Diagnosis, plan: &Plan) {
    if !plan.note.is_empty() {
        let (shown, cut) = plan
            .note
            .split_at(plan.note.floor_char_boundary(NOTE_BYTES_MAX));
        let end = if cut.is_empty() { "" } else { "…" };
        diagnosis.add_warning(&format!("{shown}{end}"));
    }
    let place = diagnosis.place().cloned();
    let facts = as_facts('p', place, plan.details.iter().cloned(), diagnosis.at);
    diagnosis.evidence.extend(facts);
}
