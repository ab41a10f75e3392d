//! The ground truth of a run: the injected faults, and when and how they ended. The file has one
//! JSON line per change, and the last line for an id wins.

use crate::faults::{FaultClass, FaultKind, RemedyOutcome};
use crate::store::ObjectKey;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::{AgentKind, ClusterName, ServiceId};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Who ended a fault.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultEndedBy {
    /// The object that ended the fault has Picket's action id.
    Picket,
    /// An operator repaired the fault.
    Person,
    /// The fault ended without intervention.
    Itself,
}

/// The ground truth of one fault. All times are event time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TruthRecord {
    /// The id of the fault's `FaultPlan`.
    pub id: String,
    pub kind: FaultKind,
    pub class: FaultClass,
    pub cluster: ClusterName,
    /// The service that is at fault.
    pub service: ServiceId,
    /// Services that a correct diagnosis may name, including `service`. Examples are both ends of a
    /// broken link, or a bad node and the services on it.
    pub right_services: Vec<ServiceId>,
    /// Services that may show symptoms: `right_services` and their direct and indirect callers.
    pub affected: Vec<ServiceId>,
    /// `None` if the cause is not in Picket's catalogue.
    pub cause: Option<Cause>,
    /// Other causes that count as correct.
    pub also_right: Vec<Cause>,
    /// The remediations that end the fault.
    pub remedies: Vec<RemediationKind>,
    /// The agent that is responsible for the fault.
    pub agent: AgentKind,
    /// True if Picket should not act.
    pub is_trap: bool,
    pub luck: RemedyOutcome,
    /// When harm began.
    pub onset: Timestamp,
    /// Time when the objects first reflected a correct remedy.
    pub remedied_at: Option<Timestamp>,
    pub remedied_by: Option<FaultEndedBy>,
    pub end: Option<Timestamp>,
    /// Time when the service met its service level again. For a harmless risk, the time when the
    /// risk ended.
    pub sli_back: Option<Timestamp>,
    /// True for a crash, and if half of the service's requests failed or were late from the start.
    #[serde(default)]
    pub is_severe: bool,
}

/// A request to the API server that changed the `spec` of an object. Fences change none.
#[derive(Clone, Debug)]
pub struct SpecWrite {
    pub at: Timestamp,
    pub object: ObjectKey,
    /// Picket's action id on the object after the write; empty if it has none.
    pub action_id: String,
}

/// Parses JSON lines and returns the last state of every fault, sorted by onset.
pub fn parse_records(text: &str) -> Result<Vec<TruthRecord>, serde_json::Error> {
    let mut last: BTreeMap<String, TruthRecord> = BTreeMap::new();
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        let record: TruthRecord = serde_json::from_str(line)?;
        last.insert(record.id.clone(), record);
    }
    let mut records: Vec<_> = last.into_values().collect();
    records.sort_by(|a, b| (a.onset, &a.id).cmp(&(b.onset, &b.id)));
    Ok(records)
}
