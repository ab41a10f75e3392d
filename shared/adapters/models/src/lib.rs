//! HTTP clients for language models: Anthropic's Messages API, OpenAI's Chat Completions API and
//! compatible servers.
//!
//! A call ends within its deadline, and is retried only after transient errors. Every request is
//! paid from one shared budget. Keys are sent only to the server, and its error messages are
//! redacted, because they may echo the request.

mod anthropic;
mod budget;
mod call;
mod client;
mod key;
mod openai;
mod prices;
mod responses;
mod served;
mod spend;
mod usage;

pub use budget::Budget;
pub use client::{HttpModel, ModelError, ModelSettings};
pub use key::{ApiKey, KeyError};
pub use prices::{ASSUMED_PRICE, effort_of, price_of, reserved_micro_usd};

#[cfg(test)]
mod scripted;
#[cfg(test)]
mod tests;
