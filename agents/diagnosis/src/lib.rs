//! Diagnosis: finds the cause of an incident, with evidence and a remedy, or abstains with a
//! reason.
//!
//! The crate is pure: the time comes from [`picket_core::ports::DiagnosisContext::now`], and
//! external calls go only to the ports that the caller passes in. The steps are: [`rank`] finds the
//! service, [`retrieve`] searches the knowledge base, [`reason`] computes log-odds for each cause
//! in the catalogue, [`validate`] checks the result against the call graph, [`size`] computes the
//! remedy's values, and [`engine`] combines them. If language models are configured, [`model`] asks
//! for their opinion, and [`redact`] removes secrets and personal data from the question.

pub mod bm25;
pub mod calibration;
mod circumstances;
pub mod compress;
#[doc(hidden)]
pub mod conformance;
pub mod document;
pub mod embed_hash;
pub mod engine;
mod experience;
pub mod fence;
mod intervals;
mod late_interaction;
pub mod library;
mod literal;
pub mod model;
mod obstacle;
mod passages;
pub mod rank;
mod reach;
pub mod reason;
pub mod redact;
mod remedy;
pub mod retrieve;
pub mod self_healing;
mod semantic_index;
pub mod sentence;
pub mod signs;
pub mod size;
pub mod team;
pub mod terms;
pub mod validate;
pub mod weights;
mod words;

pub use document::{KnowledgeError, parse_document};
pub use engine::{EngineSettings, EvidenceEngine};
pub use library::built_in_documents;
pub use rank::{RankedService, rank_services};
pub use retrieve::Retriever;
pub use size::default_remedy_for;

#[cfg(test)]
mod tests;
