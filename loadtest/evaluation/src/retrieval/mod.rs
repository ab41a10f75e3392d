//! Evaluates retrieval with the search of the live diagnosis. The queries are alerts and the
//! documents are runbooks, both as JSON Lines.

mod choice;
mod evaluate;
mod read;

pub use choice::{ChoiceReport, PIPELINES, choose_pipeline};
pub use evaluate::{MissedQuery, RetrievalReport, evaluate};
pub use read::{LabelledQuery, read_documents, read_families, read_queries, strip_alert_name};

#[cfg(test)]
mod tests;
