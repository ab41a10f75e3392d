//! Diagnosis: finds the cause of an incident, with evidence and a remedy, or abstains with a
//! reason.
//!
//! Architecture invariant: this crate names no cause. The agents define theirs, and the engine is
//! given a [`Catalogue`] of them.
//!
//! The crate is pure: the time comes from [`picket_core::ports::DiagnosisContext::now`], and
//! external calls go only to the ports that the caller passes in. The steps are: [`rank`] finds the
//! service, [`retrieve`] searches the knowledge base, [`reason`] computes log-odds for each cause
//! in the catalogue, [`validate`] checks the result against the call graph, [`size`] computes the
//! remedy's values, and [`engine`] combines them. If language models are configured, [`model`] asks
//! for their opinion, and [`redact`] removes secrets and personal data from the question.

pub mod bm25;
pub mod calibration;
pub mod catalogue;
mod circumstances;
pub mod compress;
pub mod document;
pub mod engine;
mod error_kinds;
mod experience;
pub mod fence;
mod intervals;
pub mod investigating;
mod late_interaction;
mod literal;
pub mod mitigation;
pub mod model;
mod passages;
pub mod playbook;
pub mod rank;
mod reach;
pub mod reason;
mod remedy;
pub mod retrieve;
pub mod self_healing;
mod semantic_index;
pub mod sentence;
pub mod signs;
pub mod size;
pub mod team;
pub mod validate;
pub mod weights;
pub mod whereabouts;
mod words;

pub use catalogue::{Catalogue, CauseProfile};
pub use document::{KnowledgeError, parse_document};
pub use engine::{EngineSettings, EvidenceEngine};
pub use passages::{DocumentChunk, split_into_passages};
pub use picket_knowledge::{embed_hash, redact, terms};
pub use rank::{RankedService, rank_services};
pub use remedy::reason_to_leave_mild_harm;
pub use retrieve::Retriever;
pub use size::default_remedy_for;
