//! Selects workloads by cluster, namespace and name, for the policy and for the routes of pages.

mod matched;
mod placed;

pub use matched::Matched;

use crate::ids::{ClusterName, ServiceId};
use crate::pattern;
use schemars::JsonSchema;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

/// Replaces a name outside the scope of the reader's roles.
pub(crate) const HIDDEN: &str = "(hidden)";

/// Selects the workloads that match a value of each list. An empty list matches all. In a value,
/// `*` matches any text, and case is ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Selector {
    /// Names or patterns of clusters, such as `prod-*`.
    #[serde(default, deserialize_with = "names")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// Names or patterns of namespaces, such as `pay-*`.
    #[serde(default, deserialize_with = "names")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// Names or patterns of workloads: `db` of any kind, or `StatefulSet/db`.
    #[serde(default, deserialize_with = "names")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<String>,
}

/// Reads a list of names, or one name as a list.
///
/// # Errors
/// Returns an error for any other value.
pub fn names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    struct Names;

    impl<'de> Visitor<'de> for Names {
        type Value = Vec<String>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a name or a list of names; put a number in quotes")
        }

        fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<Self::Value, E> {
            Ok(vec![name.to_owned()])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut all = Vec::new();
            while let Some(name) = list.next_element::<String>()? {
                all.push(name);
            }
            Ok(all)
        }
    }

    deserializer.deserialize_any(Names)
}

fn is_listed(values: &[String], name: &str) -> bool {
    values.is_empty() || values.iter().any(|value| pattern::matches(value, name))
}

fn names_workload(value: &str, service: &ServiceId) -> bool {
    match value.split_once('/') {
        Some((kind, name)) => {
            pattern::matches(kind, service.kind().unwrap_or("Deployment"))
                && pattern::matches(name, service.workload_name())
        }
        None => pattern::matches(value, service.workload_name()),
    }
}

impl Selector {
    /// The state machine calls this, so changing it needs a new rule level.
    #[must_use]
    pub fn matches(&self, service: &ServiceId) -> bool {
        self.reaches(&service.cluster, &service.namespace) && self.has_workload(service)
    }

    fn has_workload(&self, service: &ServiceId) -> bool {
        self.workloads.is_empty()
            || self
                .workloads
                .iter()
                .any(|value| names_workload(value, service))
    }

    /// Returns true if it can match a workload of this namespace.
    #[must_use]
    pub fn reaches(&self, cluster: &ClusterName, namespace: &str) -> bool {
        self.reaches_cluster(cluster) && is_listed(&self.namespaces, namespace)
    }

    /// Returns true if it can match a workload of this cluster.
    #[must_use]
    pub fn reaches_cluster(&self, cluster: &ClusterName) -> bool {
        is_listed(&self.clusters, cluster.as_str())
    }

    /// Returns true if all lists are empty.
    #[must_use]
    pub const fn is_everything(&self) -> bool {
        self.clusters.is_empty() && self.namespaces.is_empty() && self.workloads.is_empty()
    }

    /// Returns a sentence for each value that can match no name.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let all = self.mistakes().into_iter();
        all.map(|(noun, value, how)| format!("`{value}` can match no {noun}: {how}"))
            .collect()
    }

    /// Returns the noun, the value and the advice of each problem. The state machine refuses these
    /// values in a restriction, so finding others needs a new rule level.
    pub(crate) fn mistakes(&self) -> Vec<(&'static str, &str, &'static str)> {
        let mut found = Vec::new();
        for (noun, values) in self.lists() {
            for value in values {
                let advice = advice_for(value, noun == "workload");
                found.extend(advice.map(|how| (noun, value.as_str(), how)));
            }
        }
        found
    }

    /// Returns each list with the word for one of its values, the narrowest first.
    fn lists(&self) -> [(&'static str, &Vec<String>); 3] {
        [
            ("workload", &self.workloads),
            ("namespace", &self.namespaces),
            ("cluster", &self.clusters),
        ]
    }
}

/// Says what to write instead of a value that can match no name. Services in a cloud have names that
/// Kubernetes would refuse, so this looks for known mistakes.
#[must_use]
pub fn advice_for(value: &str, may_have_kind: bool) -> Option<&'static str> {
    let parts: Vec<&str> = value.split('/').collect();
    if value.trim().is_empty() {
        Some("write a name, or leave the key out to mean all")
    } else if value.contains(|c: char| c.is_whitespace() || ",;".contains(c)) {
        Some("a name has no spaces or commas, so write several names as a list")
    } else if value.contains(|c: char| "?[]{}|^$\\+!~=%'\"".contains(c))
        || value.starts_with(".*")
        || value.contains("-.*")
    {
        Some("the only special character is `*`, which matches any text")
    } else if parts.len() > 1 + usize::from(may_have_kind) || parts.contains(&"") {
        Some("write each part under its own key: `clusters`, `namespaces` or `workloads`")
    } else {
        None
    }
}

/// Writes `workload cart in namespaces shop, pay-* in cluster east`, or `all workloads`.
impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_everything() {
            return f.write_str("all workloads");
        }
        let lists = self.lists().into_iter();
        let parts = lists.filter_map(|(noun, values)| match values.as_slice() {
            [] => None,
            [one] => Some(format!("{noun} {one}")),
            all => Some(format!("{noun}s {}", all.join(", "))),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(" in "))
    }
}
