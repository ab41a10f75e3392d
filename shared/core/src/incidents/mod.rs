//! Incidents, their diagnoses, and what people read about them.

pub mod calibration;
pub mod cause;
pub mod diagnosis;
pub mod evidence;
pub mod incident;
pub mod incident_curves;
pub mod incident_record;
pub mod investigation;
pub mod knowledge;
pub mod opinion;
pub mod pages;
pub mod post_mortem;
pub mod severity;
pub mod token_vectors;
pub mod words;
