//! A namespace's Pod Security label spares running pods, so a workload that breaks the standard
//! works until it needs a new pod.

use crate::Standard;
use picket_agent_runtime::{Check, CheckInputs, Found, Supplied};
use picket_core::finding::FindingSeverity;
use picket_inventory::{ClusterObjects, Kind, Object};
use std::collections::BTreeMap;

const LABEL: &str = "pod-security.kubernetes.io/enforce";

pub const CHECK: Check = Check {
    name: "rejected-pod",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::Namespace],
    run: |inputs| {
        let namespaces = inputs.objects.of_kind(Kind::Namespace);
        namespaces
            .filter_map(|one| in_namespace(inputs, one))
            .flatten()
            .collect()
    },
};

fn in_namespace(inputs: &CheckInputs<'_>, namespace: &Object) -> Option<Vec<Found>> {
    let labels = &namespace.fields["metadata"]["labels"];
    let level = labels[LABEL].as_str()?;
    let version = labels[format!("{LABEL}-version")]
        .as_str()
        .unwrap_or("latest");
    let standard: Standard = format!("{level}@{version}").parse().ok()?;
    // Nothing creates another pod from a pod or from a Job that has run.
    let kinds = [
        Kind::Deployment,
        Kind::StatefulSet,
        Kind::DaemonSet,
        Kind::Rollout,
        Kind::CronJob,
    ];
    let (mut objects, mut supplied) = (ClusterObjects::default(), Supplied::default());
    for kind in kinds {
        let workloads = inputs.objects.in_namespace(kind, &namespace.name);
        workloads.for_each(|workload| objects.put(workload.clone()));
    }
    supplied.insert(standard);
    let mut own = CheckInputs::new(inputs.cluster, &objects, inputs.now);
    own.supplied = &supplied;
    let mut rejected = BTreeMap::new();
    for breach in standard.checks().iter().flat_map(|check| (check.run)(&own)) {
        let found = rejected.entry(breach.subject.clone()).or_insert_with(|| {
            let summary = format!(
                "The label {LABEL}={level} of Namespace {} will reject the next pod, unless the \
                 API server exempts it",
                namespace.name
            );
            Found::new(breach.subject, FindingSeverity::High, summary)
                .with_fix("Make the pod meet the standard, or lower the namespace's level")
        });
        found.evidence.push(breach.summary);
        found.paths.extend(breach.paths);
    }
    Some(rejected.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn reports_a_template_that_breaks_the_enforced_level() {
        let template = json!({"spec": {"containers": [{"name": "app", "image": "app:1"}]}});
        let web = json!({"kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"}, "spec": {"template": template}});
        for (level, count) in [("privileged", 0), ("baseline", 0), ("restricted", 1)] {
            let shop = json!({"kind": "Namespace", "metadata": {"name": "shop", "labels": {LABEL: level}}});
            assert_eq!(CHECK.find_in(&[shop, web.clone()]).len(), count, "{level}");
        }
    }
}
