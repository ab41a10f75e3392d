//! The remedy `revert_change`.

use crate::change::{ChangedObject, FieldChange};
use serde::{Deserialize, Serialize};

/// Sets each field from `after` back to `before`. The coordinator accepts it only if the observer
/// reports its digest, so an agent cannot choose the values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revert {
    pub object: ChangedObject,
    /// Identifies the object's content after the change. Any later change alters it.
    pub state: String,
    pub fields: Vec<FieldChange>,
    /// True if the workload's pods read the object only when they start.
    pub needs_restart: bool,
}
