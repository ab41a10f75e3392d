//! The addresses and routes of Services and nodes, by which the probe's flows and the backends of
//! proxies are resolved.

use crate::fields::{array_at, str_at, u32_at};
use crate::inventory::Inventory;
use crate::{Kind, ProblemSubject};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::workload_names::{
    NetworkNames, NodeState, RouteRule, ServiceAddresses, WorkloadNames,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// Maximum number of shared addresses of one Service, so that its names fit into a message.
const SOCKETS_MAX: usize = 1_000;
/// The same for the rules that lead to it.
const RULES_MAX: usize = 1_000;

/// Parses the IP address at `field` of each item of a list. Other values, such as `None` and host
/// names, are skipped.
fn ips_at(object: &Value, list: &str, field: &str) -> Vec<IpAddr> {
    let items = array_at(object, list).iter();
    items
        .filter_map(|item| str_at(item, field)?.parse().ok())
        .collect()
}

fn tcp_ports_at(object: &Value, list: &str, field: &str) -> BTreeSet<u16> {
    array_at(object, list)
        .iter()
        .filter(|port| str_at(port, "/protocol").is_none_or(|protocol| protocol == "TCP"))
        .filter_map(|port| u32_at(port, field)?.try_into().ok())
        .filter(|port| *port != 0)
        .collect()
}

fn sockets(ips: &[IpAddr], ports: &BTreeSet<u16>) -> BTreeSet<SocketAddr> {
    ips.iter()
        .flat_map(|ip| ports.iter().map(move |port| SocketAddr::new(*ip, *port)))
        .take(SOCKETS_MAX)
        .collect()
}

pub(crate) fn of_service(service: &Value) -> ServiceAddresses {
    let mut cluster_ips = ips_at(service, "/spec/clusterIPs", "");
    if cluster_ips.is_empty() {
        let only = str_at(service, "/spec/clusterIP");
        cluster_ips.extend(only.and_then(|ip| ip.parse::<IpAddr>().ok()));
    }
    let mut shared = ips_at(service, "/spec/externalIPs", "");
    shared.extend(ips_at(service, "/status/loadBalancer/ingress", "/ip"));
    ServiceAddresses {
        cluster_ips,
        sockets: sockets(&shared, &tcp_ports_at(service, "/spec/ports", "/port")),
        node_ports: tcp_ports_at(service, "/spec/ports", "/nodePort"),
        ..ServiceAddresses::default()
    }
}

/// Returns the endpoints of a slice that are neither pods nor nodes, such as a managed database.
pub(crate) fn of_other_endpoints(slice: &Value) -> BTreeSet<SocketAddr> {
    let ips: Vec<IpAddr> = array_at(slice, "/endpoints")
        .iter()
        .filter(|endpoint| !matches!(str_at(endpoint, "/targetRef/kind"), Some("Pod" | "Node")))
        .flat_map(|endpoint| ips_at(endpoint, "/addresses", ""))
        .collect();
    sockets(&ips, &tcp_ports_at(slice, "/ports", "/port"))
}

pub(crate) fn of_node(node: &Value) -> NetworkNames {
    let range = |range: &Value| {
        let (ip, bits) = range.as_str()?.split_once('/')?;
        Some((ip.parse().ok()?, bits.parse().ok()?))
    };
    let ranges = array_at(node, "/spec/podCIDRs").iter();
    NetworkNames::Node {
        ips: ips_at(node, "/status/addresses", "/address"),
        pod_ranges: ranges.filter_map(range).collect(),
    }
}

/// Returns the namespace and name of each Service that gets requests from an HTTPRoute, with the
/// index of the rule.
fn services_of_rules<'a>(
    namespace: &'a str,
    route: &'a Value,
) -> impl Iterator<Item = (u32, (&'a str, &'a str))> {
    let rules = (0..).zip(array_at(route, "/spec/rules"));
    rules.flat_map(move |(index, rule)| {
        array_at(rule, "/backendRefs")
            .iter()
            .filter_map(move |backend| {
                let is_service = str_at(backend, "/kind").is_none_or(|kind| kind == "Service");
                let name =
                    str_at(backend, "/name").filter(|_| is_service && backend["weight"] != 0)?;
                Some((
                    index,
                    (str_at(backend, "/namespace").unwrap_or(namespace), name),
                ))
            })
    })
}

impl Inventory {
    /// Returns the addresses of all Services and nodes.
    #[must_use]
    pub fn network_names(&self, cluster: &ClusterName) -> Vec<WorkloadNames> {
        let mut services: BTreeMap<(&str, &str), ServiceAddresses> = (self.services.iter())
            .map(|((namespace, name), one)| ((&**namespace, &**name), one.addresses.clone()))
            .collect();
        for ((namespace, _), slice) in &self.slices {
            let Some(service) = services.get_mut(&(&**namespace, &*slice.service)) else {
                continue;
            };
            let room = SOCKETS_MAX.saturating_sub(service.sockets.len());
            service.sockets.extend(slice.others.iter().take(room));
            let pods = slice.pods.iter();
            let workloads: BTreeSet<ProblemSubject> = pods
                .filter_map(|pod| self.pods.get(&(namespace.clone(), pod.clone())))
                .map(|pod| self.workload_of(namespace, pod))
                .collect();
            let names = workloads.iter().map(|one| one.to_service_id(cluster).name);
            service.workloads.extend(names);
        }
        for route in self.history.objects().of_kind(Kind::HttpRoute) {
            for (index, key) in services_of_rules(&route.namespace, &route.fields) {
                if let Some(service) = services.get_mut(&key)
                    && service.rules.len() < RULES_MAX
                {
                    service.rules.insert(RouteRule {
                        namespace: route.namespace.clone(),
                        route: route.name.clone(),
                        index,
                    });
                }
            }
        }
        let entry = |namespace: &str, kind: &str, name: &str, network| WorkloadNames {
            workload: ServiceId::of_workload(cluster.clone(), namespace, kind, name),
            network: Some(network),
            ..WorkloadNames::default()
        };
        let services = services.into_iter().map(|((namespace, name), one)| {
            entry(namespace, "Service", name, NetworkNames::Service(one))
        });
        let nodes = self.nodes.iter().map(|((_, name), one)| {
            let pressure = one.pressures.first().map(|(name, _)| *name);
            let trouble = (one.ready.holds != Some(true)).then_some("NotReady");
            WorkloadNames {
                node: Some(NodeState {
                    millicores: one.allocatable_millicores,
                    trouble: trouble.or(pressure).map(str::to_owned),
                }),
                ..entry("_", "Node", name, one.addresses.clone())
            }
        });
        services.chain(nodes).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn reads_the_addresses_of_services_and_nodes() {
        let mut inventory = Inventory::default();
        let metadata = json!({"namespace": "shop", "name": "sql", "labels": {"kubernetes.io/service-name": "sql"}});
        let owner = json!({"kind": "StatefulSet", "name": "db", "controller": true});
        let pod =
            json!({"metadata": {"namespace": "shop", "name": "db-0", "ownerReferences": [owner]}});
        inventory.put(Kind::Pod, &pod);
        let service = json!({"metadata": metadata,
            "spec": {"clusterIPs": ["10.96.0.1", "fd00::1"],
                "ports": [{"port": 5432, "nodePort": 30001}, {"port": 53, "protocol": "UDP"}]},
            "status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}, {"hostname": "lb"}]}}});
        inventory.put(Kind::Service, &service);
        let slice = json!({"metadata": metadata, "ports": [{"port": 6432}], "endpoints": [
            {"addresses": ["10.1.0.1"], "targetRef": {"kind": "Pod", "name": "db-0"}},
            {"addresses": ["10.7.0.9"]}]});
        inventory.put(Kind::EndpointSlice, &slice);
        let node = json!({"metadata": {"name": "a"}, "spec": {"podCIDRs": ["10.1.0.0/24"]},
            "status": {"addresses": [{"address": "192.168.0.1"}, {"address": "a"}]}});
        inventory.put(Kind::Node, &node);
        let backend = |weight: u32| json!({"namespace": "shop", "name": "sql", "weight": weight});
        let route = json!({"metadata": {"namespace": "edge", "name": "web"}, "spec": {"rules": [
            {"backendRefs": [{"name": "sql"}, backend(0)]}, {"backendRefs": [backend(1)]}]}});
        inventory.put(Kind::HttpRoute, &route);
        let names = inventory.network_names(&"east".into()).into_iter();
        let found: Vec<_> = names
            .map(|one| json!([one.workload.to_string(), one.network]))
            .collect();
        assert_eq!(
            found,
            [
                json!(["east/shop/Service/sql", {"service": {"cluster_ips": ["10.96.0.1", "fd00::1"],
                    "sockets": ["10.7.0.9:6432", "203.0.113.1:5432"], "node_ports": [30001],
                    "workloads": ["StatefulSet/db"],
                    "rules": [{"namespace": "edge", "route": "web", "index": 1}]}}]),
                json!(["east/_/Node/a", {"node": {"ips": ["192.168.0.1"], "pod_ranges": [["10.1.0.0", 24]]}}]),
            ]
        );
    }
}
