//! The gateway receives OTLP over gRPC and HTTP, remote write, alerts and security events, and
//! passes normalised signals to an ingestor.
//!
//! Architecture invariant: the cluster comes from the sender's token; nothing in a payload can name
//! it.

mod accept;
mod alert_subject;
mod alertmanager;
mod attributes;
mod batches;
mod body;
mod decoded_size;
mod dedupe;
mod events;
mod exponential;
pub mod export;
mod falco;
mod falco_line;
mod falco_subject;
mod fields;
mod flows;
mod gateway;
mod grpc;
mod http;
mod ingestor;
mod json;
mod limits;
mod logs;
mod metrics;
mod names;
mod points;
mod priority;
mod redaction;
mod rejections;
mod remote_write;
mod resource;
mod room;
mod size;
mod span_attributes;
#[cfg(test)]
mod tests;
mod tls;
mod traces;

pub use alertmanager::{normalise_alerts, service_of_alert};
pub use batches::SignalBatcher;
pub use batches::{BATCH_BYTES_MAX, BATCH_SIGNALS_MAX, Rejected};
pub use falco::normalise_falco;
pub use gateway::{GatewayConfig, GatewayError, GatewayHandle, TokenGrant, serve};
pub use ingestor::{BusIngestor, publishing_lanes};
pub use json::normalise_json;
pub use limits::{Limit, RecentBlindSpots};
pub use logs::normalise_logs;
pub use metrics::normalise_metrics;
pub use priority::Priority;
pub use redaction::redact_resource;
pub use rejections::{RejectionCounters, RejectionReason};
pub use remote_write::normalise_samples;
pub use tls::{CertificateError, ServerCertificate};
pub use traces::normalise_traces;
