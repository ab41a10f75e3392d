//! Shows approvals and pages from the ledger in Slack, Microsoft Teams, PagerDuty and webhooks.
//!
//! This crate makes no decisions. Messages are projections of ledger entries ([`summary`],
//! [`slack::message`], [`teams`], [`pagerduty`]). A button submits one command in the name of the
//! person that the Slack account belongs to ([`slack::press`], [`approver`]). The ledger and a
//! small file of sent messages determine which messages are needed ([`bridge::decide`]). Alerts are
//! answered apart from the ledger ([`answers`]).
//!
//! Architecture invariants:
//! - Text from telemetry is never interpreted as markup in a chat.
//! - Secrets never appear in logs.
//! - A button has no effect if Picket did not create it or its approval request is closed.
//! - A channel that is down does not delay the others.
//! - A receiver reads nothing about namespaces outside its routes ([`routing`]).

pub mod answers;
pub mod approver;
pub mod bridge;
pub mod dashboard_link;
pub mod http;
pub mod pagerduty;
pub mod people;
pub mod retry;
pub mod routing;
pub mod secret;
pub mod service;
pub mod settings;
pub mod slack;
pub mod summary;
pub mod teams;
pub mod text;
pub mod webhook;
pub mod words;
