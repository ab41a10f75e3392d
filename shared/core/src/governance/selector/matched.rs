//! What a selector matches now, so that a misspelt name does not go unnoticed.

use super::{Selector, names_workload};
use crate::ids::ServiceId;
use crate::pattern::matches;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum number of namespaces that a sentence names.
const NAMED_MAX: usize = 5;

/// The known workloads that a selector matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Matched {
    pub workloads: BTreeSet<ServiceId>,
    /// Says that the selector, or one of its values, matches nothing.
    pub warnings: Vec<String>,
}

impl Selector {
    /// Returns what it matches among the workloads that the reader may see.
    #[must_use]
    pub fn matched<'a>(&self, known: impl IntoIterator<Item = &'a ServiceId>) -> Matched {
        let matching = known.into_iter().filter(|one| self.matches(one));
        let workloads: BTreeSet<ServiceId> = matching.cloned().collect();
        let mut warnings = self.problems();
        if workloads.is_empty() {
            warnings.push(if self.is_everything() {
                "Picket knows no workload here yet".to_owned()
            } else {
                format!("no workload that Picket knows now matches {self}: check the names")
            });
        } else if warnings.is_empty() {
            let tests: [fn(&str, &ServiceId) -> bool; 3] = [
                names_workload,
                |value, one| matches(value, &one.namespace),
                |value, one| matches(value, one.cluster.as_str()),
            ];
            for ((noun, values), test) in self.lists().into_iter().zip(tests) {
                for value in values {
                    if value != super::HIDDEN && !workloads.iter().any(|one| test(value, one)) {
                        warnings.push(format!(
                            "the {noun} `{value}` matches nothing here now: check the name"
                        ));
                    }
                }
            }
        }
        Matched {
            workloads,
            warnings,
        }
    }
}

impl Matched {
    /// Returns words such as `3 workloads in east/pay-eu, east/pay-us`.
    #[must_use]
    pub fn summary(&self) -> String {
        let place = |one: &ServiceId| format!("{}/{}", one.cluster, one.namespace);
        let places: BTreeSet<String> = self.workloads.iter().map(place).collect();
        let named: Vec<&str> = places.iter().take(NAMED_MAX).map(String::as_str).collect();
        let (more, named) = (places.len() - named.len(), named.join(", "));
        match (self.workloads.first(), self.workloads.len()) {
            (None, _) => "no workload".to_owned(),
            (Some(only), 1) => format!("the workload {only}"),
            (_, count) if more == 0 => format!("{count} workloads in {named}"),
            (_, count) => format!("{count} workloads in {named} and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn selector(written: Value) -> Selector {
        serde_json::from_value(written).unwrap()
    }

    #[test]
    fn says_what_matches_and_warns_of_what_does_not() {
        let known = [
            ServiceId::new("east", "pay-eu", "db"),
            ServiceId::new("west", "pay-us", "StatefulSet/db"),
            ServiceId::new("east", "shop", "cart"),
        ];
        let (both, one) = (
            "2 workloads in east/pay-eu, west/pay-us",
            "the workload east/pay-eu/db",
        );
        for (written, summary, warnings) in [
            (json!({ "namespaces": "Pay-*" }), both, 0),
            (json!({ "workloads": ["db"] }), both, 0),
            (json!({ "workloads": "deployment/d*" }), one, 0),
            (json!({ "namespaces": ["pay-eu", "shpo"] }), one, 1),
            (
                json!({ "clusters": "west", "namespaces": "shop" }),
                "no workload",
                1,
            ),
        ] {
            let found = selector(written.clone()).matched(&known);
            assert_eq!(found.summary(), summary, "{written}");
            assert_eq!(found.warnings.len(), warnings, "{written}");
        }
    }

    #[test]
    fn names_values_that_can_never_match() {
        for value in ["", "shop,pay", "shop ", "pay-?", "pay-.*", "batch/reports"] {
            let problems = selector(json!({ "namespaces": value })).problems();
            assert_eq!(problems.len(), 1, "{value}");
        }
        let unusual = selector(json!({ "clusters": "admin@gke_eu.*", "workloads": "Job/*" }));
        assert!(unusual.problems().is_empty());
    }
}
