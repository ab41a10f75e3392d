//! The object from which a controller makes another one. The controller would undo a change of what
//! it has made, so advice names the owner.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub kind: String,
    pub name: String,
}

impl Owner {
    /// Returns the owner reference that is marked as the controller. Other owner references only
    /// affect garbage collection.
    #[must_use]
    pub fn read(object: &Value) -> Option<Self> {
        let owners = object["metadata"]["ownerReferences"].as_array()?;
        let owner = owners.iter().find(|owner| owner["controller"] == true)?;
        let text = |field: &str| owner[field].as_str().unwrap_or_default().to_owned();
        Some(Self {
            kind: text("kind"),
            name: text("name"),
        })
    }

    #[must_use]
    pub fn is_keda(&self) -> bool {
        self.kind == "ScaledObject"
    }

    /// Names what sets `minReplicas` or `maxReplicas` of this owner's autoscaler.
    #[must_use]
    pub fn field_for_bound(&self, bound: &str) -> String {
        if self.is_keda() {
            format!(
                "spec.{} of {self}",
                bound.replace("Replicas", "ReplicaCount")
            )
        } else {
            format!("the autoscaler's {bound} in {self}")
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} {}", self.kind, self.name)
    }
}
