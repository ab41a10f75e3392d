//! Of two variables with one name, the later one silently wins.

use picket_agent_runtime::{Check, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{ContainerSpec, Kind, Object};
use std::collections::BTreeSet;

pub const CHECK: Check = Check {
    name: "duplicate-variable",
    controls: &[],
    kinds: &Kind::WORKLOADS,
    run: |inputs| inputs.objects.workloads().flat_map(find).collect(),
};

pub fn find(workload: &Object) -> Vec<Found> {
    let in_container = |container: ContainerSpec<'_>| {
        let names = array_at(container.fields, "/env").iter();
        let names = names.filter_map(|variable| str_at(variable, "/name"));
        let mut seen = BTreeSet::new();
        let twice: BTreeSet<_> = names.filter(|name| !seen.insert(*name)).collect();
        twice.first()?;
        let summary = format!(
            "{container} of {} {} defines {} twice in env, and only the last value counts",
            workload.kind.as_str(),
            workload.name,
            Vec::from_iter(twice).join(", ")
        );
        let found = Found::new(workload.subject(), FindingSeverity::Low, summary);
        Some(
            found
                .in_container(container.name)
                .with_fix("Keep one definition"),
        )
    };
    workload.containers().filter_map(in_container).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_a_variable_that_one_container_defines_twice() {
        let env = |names: [&str; 2]| names.map(|name| json!({"name": name, "value": "x"}));
        let containers = json!([{"name": "a", "env": env(["URL", "PORT"])}, {"name": "b", "env": env(["URL", "URL"])}]);
        let pod =
            json!({"kind": "Pod", "metadata": {"name": "web"}, "spec": {"containers": containers}});
        let found = CHECK.find_in(&[pod]);
        assert_eq!(found.len(), 1);
        assert!(
            found[0]
                .summary
                .starts_with("Container b of Pod web defines URL twice")
        );
    }
}
