//! The records of what people and actuators did.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditRow {
    pub at_ms: i64,
    /// A person such as `human:kim`, or an actuator.
    pub actor: String,
    /// How a person was identified, such as `certificate`; empty for an actuator.
    pub via: String,
    /// The kind of event, such as `approve` or `applied`.
    pub kind: String,
    /// The id of an entry or incident, an agent or a cluster.
    pub subject: String,
    /// Empty if the event concerns the whole mesh.
    pub cluster: String,
    pub sentence: String,
    /// Further data as JSON.
    pub detail: String,
    /// Position in its hash chain.
    pub seq: u64,
    pub hash: String,
}

/// The result of checking the stored hash chains.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verification {
    pub is_intact: bool,
    pub sentence: String,
    pub chains: Vec<Chain>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Chain {
    /// The cluster of the actuator, or the name of another writer.
    pub name: String,
    pub records: u64,
    /// Records from which secrets were removed. Only their links can be checked.
    pub redacted: u64,
    /// Hash of the last record.
    pub head: String,
    /// The first fault; empty if there is none.
    pub problem: String,
}
