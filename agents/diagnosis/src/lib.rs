//! Diagnosis: finds the cause of an incident, with evidence and a remedy, or abstains with a
//! reason.
//!
//! Architecture invariant: this crate names no cause. The agents define theirs, and the engine is
//! given a [`Catalogue`] of them.
//!
//! The crate is pure: the time comes from [`picket_core::ports::DiagnosisContext::now`], and
//! external calls go only to the ports that the caller passes in.
//!
//! One line of decision leads to every remedy, and [`engine`] lists its stages:
//!
//! 1. **Facts.** [`reason`] weighs each cause of the catalogue, and
//!    [`mitigation`] finds the harm, its place, and the new errors in the logs.
//! 2. **Candidates.** They are the best cause that passes [`validate`], with the remedy that [`size`]
//!    computes; a team's playbook; and the mitigations.
//! 3. **Choice.** One pass raises objections to each candidate, and chooses to act, offer, wait or
//!    explain.
//! 4. **Report.** One function converts the choice to a diagnosis.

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
mod late_interaction;
mod literal;
pub mod mitigation;
mod passages;
pub mod playbook;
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
mod teams;
pub mod validate;
pub mod weights;
pub mod whereabouts;
mod words;

pub use catalogue::{Catalogue, CauseProfile};
pub use document::{KnowledgeError, parse_document};
pub use engine::{EngineSettings, EvidenceEngine};
pub use passages::{DocumentChunk, split_into_passages};
pub use picket_knowledge::{embed_hash, redact, terms};
pub use remedy::reason_to_leave_mild_harm;
pub use retrieve::Retriever;
pub use size::default_remedy_for;
