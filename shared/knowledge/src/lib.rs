//! What the store and the agents must do alike with text: remove secrets, split it into search
//! terms, and exchange the passages of a team's runbooks. The crate is pure.

#[doc(hidden)]
pub mod conformance;
pub mod embed_hash;
pub mod redact;
pub mod team;
pub mod terms;
