//! Language models that comment on the built-in reasoner's result: the questions, checking
//! the answers, and the costs.
//!
//! Architecture invariant: a model never decides an action. It gets evidence that is redacted and
//! quoted as data, and answers from fixed catalogues. Its answer is validated like any hypothesis
//! ([`crate::validate`]). It can confirm what the evidence says, lower the confidence, or give
//! people a hint. The action, its target and its values always come from [`crate::size`].

mod advised;
mod answer;
mod combine;
mod consultation;
mod judge;
mod prices;
mod prompt;
mod question;
mod spend;

pub use advised::{ModelAssistedEngine, ModelPanel};
pub use prices::{ModelPrice, price_of};
pub use question::ModelQuestion;
pub use spend::SpendingLimits;
