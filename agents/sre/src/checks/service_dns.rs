//! A pod that does not ask the cluster's DNS server cannot resolve the names of Services.

use picket_agent_runtime::{Check, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{Kind, Object};
use serde_json::Value;
use std::net::Ipv4Addr;

pub const CHECK: Check = Check {
    name: "service-dns",
    controls: &[],
    kinds: &Kind::WORKLOADS,
    run: |inputs| inputs.objects.workloads().filter_map(find).collect(),
};

pub fn find(workload: &Object) -> Option<Found> {
    // The cluster's DNS server and the agents of nodes must work without it.
    if workload.namespace == "kube-system" || workload.kind == Kind::DaemonSet {
        return None;
    }
    let spec = workload.pod_spec();
    let (why, policy) = match str_at(spec, "/dnsPolicy").unwrap_or("ClusterFirst") {
        "Default" => ("dnsPolicy Default uses the node's resolver", "ClusterFirst"),
        "ClusterFirst" if spec["hostNetwork"] == true => (
            "with hostNetwork, dnsPolicy ClusterFirst uses the node's resolver",
            "ClusterFirstWithHostNet",
        ),
        "None" if !asks_cluster(&spec["dnsConfig"]) => (
            "dnsPolicy is None, and dnsConfig lacks the cluster's server or search domains",
            "ClusterFirst",
        ),
        _ => return None,
    };
    let (kind, name) = (workload.kind.as_str(), &workload.name);
    let summary =
        format!("Suspected: {kind} {name} cannot resolve the names of Services, because {why}");
    let fix = format!("If it calls Services, set dnsPolicy to {policy}");
    Some(Found::new(workload.subject(), FindingSeverity::Low, summary).with_fix(fix))
}

/// A resolver takes the first server's answer that a name does not exist as final.
fn asks_cluster(config: &Value) -> bool {
    let first = str_at(config, "/nameservers/0").and_then(|text| text.parse::<Ipv4Addr>().ok());
    let mut searches = array_at(config, "/searches")
        .iter()
        .filter_map(Value::as_str);
    first.is_none_or(|address| address.is_private() || address.is_link_local())
        && searches.any(|domain| domain.split('.').any(|part| part == "svc"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn suspects_settings_that_bypass_the_clusters_server() {
        let own = |server: &str, search: &str| json!({"dnsPolicy": "None", "dnsConfig": {"nameservers": [server], "searches": [search]}});
        for (spec, count) in [
            (json!({}), 0),
            (json!({"dnsPolicy": "Default"}), 1),
            (json!({"hostNetwork": true}), 1),
            (
                json!({"hostNetwork": true, "dnsPolicy": "ClusterFirstWithHostNet"}),
                0,
            ),
            (own("10.96.0.10", "shop.svc.cluster.local"), 0),
            (own("10.96.0.10", "example.com"), 1),
            (own("192.0.2.1", "shop.svc.cluster.local"), 1),
        ] {
            let pod = json!({"kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
            assert_eq!(CHECK.find_in(&[pod]).len(), count, "{spec}");
        }
    }
}
