//! A cloud charges for a load balancer whether or not anything is behind it. Pods that exist and are
//! not ready are a fault, not waste.

use crate::price::Monthly;
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::{ClusterObjects, Kind, Object};

pub const CHECK: Check = Check {
    name: "unused-load-balancer",
    controls: &[],
    kinds: picket_agent_runtime::workloads_and![Kind::Service],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let services = inputs.objects.of_kind(Kind::Service);
    // The pods behind a manifest may come from other files.
    let exists = |service: &&Object| service.fields["metadata"]["creationTimestamp"].is_string();
    services
        .filter(|service| is_load_balancer(service) && !service.has_ended())
        .filter(exists)
        .filter(|service| !has_backend(inputs.objects, service))
        .map(describe)
        .collect()
}

pub fn is_load_balancer(service: &Object) -> bool {
    service.fields["spec"]["type"] == "LoadBalancer"
}

fn has_backend(objects: &ClusterObjects, service: &Object) -> bool {
    let selector = service.fields["spec"]["selector"].as_object();
    // Without a selector, someone else writes the endpoints.
    let Some(selector) = selector.filter(|selector| !selector.is_empty()) else {
        return true;
    };
    // A workload that wants pods counts while it replaces them.
    let kinds = [
        Kind::Pod,
        Kind::Deployment,
        Kind::StatefulSet,
        Kind::Rollout,
    ];
    kinds
        .into_iter()
        .flat_map(|kind| objects.in_namespace(kind, &service.namespace))
        .filter(|one| !one.has_ended() && one.fields["spec"]["replicas"] != 0)
        .any(|one| {
            let template = objects.template_of(one);
            let mut wanted = selector.iter();
            wanted.all(|label| template.pod_labels().any(|has| has == label))
        })
}

fn describe(service: &Object) -> Found {
    let summary = "this load balancer has no endpoints, because its selector matches no pod";
    let fix = "Correct the selector, or delete the Service; deleting it releases its address";
    let mut found = Found::new(service.subject(), FindingSeverity::Low, summary.to_owned());
    let selector = &service.fields["spec"]["selector"];
    found.evidence.push(format!("its selector is {selector}"));
    Monthly::load_balancer().add_to(&mut found);
    found.with_fix(fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn finds_load_balancers_that_no_pod_is_meant_to_serve() {
        let service = |name: &str, kind: &str, selector: Value| {
            json!({"kind": "Service", "spec": {"type": kind, "selector": selector},
                "metadata": {"namespace": "shop", "name": name, "creationTimestamp": "2026-01-01T00:00:00Z"}})
        };
        let balancer = |name: &str| service(name, "LoadBalancer", json!({"app": name}));
        let deployment = |name: &str, replicas: u32| {
            json!({"kind": "Deployment", "metadata": {"namespace": "shop", "name": name},
                "spec": {"replicas": replicas, "template": {"metadata": {"labels": {"app": name}}}}})
        };
        let pod = |namespace: &str, name: &str| json!({"kind": "Pod", "metadata": {"namespace": namespace, "name": name, "labels": {"app": name}}});
        let mut manifest = balancer("manifest");
        manifest["metadata"]["creationTimestamp"] = Value::Null;
        let found = CHECK.find_in(&[
            balancer("served"),
            pod("shop", "served"),
            balancer("elsewhere"),
            pod("other", "elsewhere"),
            balancer("starting"),
            deployment("starting", 2),
            balancer("stopped"),
            deployment("stopped", 0),
            service("manual", "LoadBalancer", Value::Null),
            service("inner", "ClusterIP", json!({"app": "inner"})),
            manifest,
        ]);
        let names: Vec<_> = found.iter().map(|one| one.subject.name.as_str()).collect();
        assert_eq!(names, ["elsewhere", "stopped"]);
    }
}
