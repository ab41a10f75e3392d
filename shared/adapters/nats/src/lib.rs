//! The bus on NATS JetStream. One file-backed stream holds telemetry, and another holds the latest
//! value of each topic.

mod bus;
mod connection;
mod cursor;
mod index;
mod payload;
mod questions;
pub mod server;
mod signatures;
mod streams;
#[cfg(test)]
mod tests;
mod topics;
mod wake;

pub use bus::JetStreamBus;
pub use payload::{read_binary, write_binary};
pub use questions::{IncomingQuestion, QuestionSubscription};
pub use signatures::{WriteSigner, WriterCheck};
pub use streams::StreamSettings;
