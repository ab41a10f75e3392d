//! The routes of the dashboard and the data that they carry. Server and page both compile this
//! crate.
//!
//! Fields that end in `_ms` and name a point in time are milliseconds since the Unix epoch on the
//! run clock. All texts are plain text.
//!
//! Architecture invariant: this crate depends on serde alone, so that the page stays small.

pub mod access;
pub mod agents;
pub mod approvals;
pub mod ask;
pub mod audit;
pub mod examples;
pub mod findings;
pub mod incidents;
pub mod list;
pub mod page_settings;
pub mod playbooks;
pub mod policy;
pub mod report;
pub mod restrictions;
pub mod routes;
pub mod search;
pub mod services;
pub mod status;
pub mod steering;
pub mod wire;
