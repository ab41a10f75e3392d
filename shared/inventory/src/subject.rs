//! Identifies workloads and other objects with problems.

use crate::inventory::NamespacedName;
use serde::{Serialize, Serializer};
use std::fmt;

/// A workload, or an object that workloads depend on. Written as `NAMESPACE/KIND/NAME`, or
/// `KIND/NAME` without a namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProblemSubject {
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    /// `Deployment`, `StatefulSet`, `Node`, …
    pub kind: String,
    pub name: String,
}

impl ProblemSubject {
    pub fn new(kind: &str, (namespace, name): &NamespacedName) -> Self {
        Self {
            namespace: namespace.clone(),
            kind: kind.to_owned(),
            name: name.clone(),
        }
    }

    pub fn key(&self) -> NamespacedName {
        (self.namespace.clone(), self.name.clone())
    }

    /// Returns the arguments for `kubectl`: `-n shop deployment/cart`.
    pub fn kubectl_arguments(&self) -> String {
        let named = format!("{}/{}", self.kind.to_lowercase(), self.name);
        if self.namespace.is_empty() {
            named
        } else {
            format!("-n {} {named}", self.namespace)
        }
    }
}

impl fmt::Display for ProblemSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.namespace.is_empty() {
            write!(f, "{}/", self.namespace)?;
        }
        write!(f, "{}/{}", self.kind, self.name)
    }
}

impl Serialize for ProblemSubject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
