//! Evaluates retrieval with the search of the live diagnosis. The queries are alerts and the
//! documents are runbooks, both as JSON Lines.

mod evaluate;
mod read;

pub use evaluate::{MissedQuery, RetrievalReport, evaluate};
pub use read::{LabelledQuery, read_documents, read_queries, strip_alert_name};

#[cfg(test)]
mod tests;
