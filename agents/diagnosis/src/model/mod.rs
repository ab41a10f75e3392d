//! Language models that comment on the built-in reasoner's result: the questions, and
//! checking the answers.
//!
//! Architecture invariant: a model never decides an action. It gets evidence that is redacted and
//! quoted as data, and answers from fixed catalogues. Its answer is validated like any hypothesis
//! ([`crate::validate`]). It can confirm what the evidence says, lower the confidence, or give
//! people a hint. The action, its target and its values always come from [`crate::size`].

mod advised;
mod answer;
mod cache;
mod combine;
mod consultation;
mod judge;
mod prompt;
mod question;

pub use advised::{ModelAssistedEngine, ModelPanel};
pub use cache::{AnswerCache, CacheHit};
pub use question::ModelQuestion;
