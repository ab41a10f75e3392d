//! Holds. While a workload is on hold, a person must approve agents' actions on it, so that no
//! restart, rollback or saving destroys evidence.

use crate::ids::AgentKind;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How long the hold of a permitted quarantine lasts.
pub const QUARANTINE_HOLD_MS: i64 = 86_400_000;
/// Maximum length of a user's hold, in days.
pub const HOLD_DAYS_MAX: i64 = 30;

/// The hold on one workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Hold {
    /// The user or agent who started it.
    pub by: String,
    /// The agent whose quarantine started it. Its own actions are not held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentKind>,
    /// A user's reason, or the ledger entry of the quarantine.
    pub why: String,
    /// When it expires, on the coordinator's clock.
    pub until: Timestamp,
}
