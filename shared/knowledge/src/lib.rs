//! What several processes must do alike with text: read a log's messages, split it into search
//! terms, and exchange the passages of a team's runbooks. The crate is pure.

#[doc(hidden)]
pub mod conformance;
pub mod embed_hash;
pub mod logs;
pub mod team;
pub mod terms;

pub use picket_core::redact;
