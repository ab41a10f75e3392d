//! Incidents, their diagnoses, and what people read about them.

pub mod action_query;
pub mod agent_notes;
pub mod blocker;
pub mod calibration;
pub mod case_decision;
pub mod cause;
pub mod decided;
pub mod details;
pub mod diagnosis;
pub mod error_runbook;
pub mod evidence;
pub mod incident;
pub mod incident_curves;
pub mod incident_record;
pub mod investigation;
pub mod knowledge;
pub mod mitigation;
pub mod model_text;
pub mod opinion;
pub mod pages;
pub mod playbook_draft;
pub mod post_mortem;
pub mod severity;
pub mod token_vectors;
pub mod trigger;
mod upgrade;
pub mod words;
