//! Inspects a pod before and after its quarantine.

use super::{ObjectReader, text_at};
use crate::ApiObjects;
use crate::client::objects::{Kind, VersionedStore};
use crate::read::last_lines::remove_termination_messages;
use futures::future::{join, join_all};
use picket_core::ids::ServiceId;
use picket_core::isolation::{admitting_policies, labels_of, selects};
use picket_core::pod_inspection::{PodInspection, PodLocation, PodRecord, Probe};
use picket_core::ports::{PortError, PortResult};
use picket_core::quarantine::LABEL;
use picket_core::redact::Redacted;
use picket_inventory::record::{Event, Record as _};
use picket_inventory::{ContainerLog, sanitised_message};
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

const PORTS_MAX: usize = 8;
const CONTAINERS_MAX: usize = 6;
const LINES_PER_LOG: u32 = 100;
const EVENTS_MAX: usize = 50;

impl<O: VersionedStore> ObjectReader<O> {
    pub(super) async fn inspect(
        &self,
        service: &ServiceId,
        name: &str,
        with_record: bool,
    ) -> PortResult<PodInspection> {
        let list = |kind| self.objects.list(kind, Some(service.namespace.as_str()));
        let (pods, policies) = join(list(Kind::Pod), list(Kind::NetworkPolicy)).await;
        let mut pods = pods?.into_iter();
        let pod = pods.find(|pod| pod["metadata"]["name"] == name);
        let pod = pod.ok_or_else(|| PortError::NotFound {
            what: format!("the pod {name}"),
        })?;
        let mut probe = Probe::Unknown;
        if let Some(prober) = &self.prober {
            let probes = addresses(&pod).into_iter().map(|one| prober.connect(one));
            probe = join_all(probes).await.into_iter().max().unwrap_or_default();
        }
        let mut record = None;
        if with_record {
            let mut pod = pod.clone();
            if !self.quotes_output {
                remove_termination_messages(&mut pod);
            }
            record = Some(to_record(&pod, list(Kind::Event).await));
        }
        let text = |pointer| text_at(&pod, pointer).unwrap_or_default().to_owned();
        Ok(PodInspection {
            identity: (text("/metadata/uid"), text("/status/podIP")),
            location: PodLocation {
                addresses: addresses_in_status(&pod, "podIP", "podIPs"),
                node: text("/spec/nodeName"),
                node_addresses: addresses_in_status(&pod, "hostIP", "hostIPs"),
            },
            is_running: pod["status"]["phase"] == "Running"
                && pod["metadata"]["deletionTimestamp"].is_null(),
            answers_kubelet: items(&pod["status"]["conditions"])
                .iter()
                .any(|one| one["type"] == "Ready" && one["status"] == "True")
                && containers(&pod).any(|one| {
                    ["httpGet", "tcpSocket", "grpc"]
                        .iter()
                        .any(|way| one["readinessProbe"][way].is_object())
                }),
            is_quarantined: labels_of(&pod).contains_key(LABEL),
            policy_gap: match policies {
                Ok(policies) => policy_gap(&pod, &policies),
                Err(error) => Some(error.to_string()),
            },
            probe,
            record,
        })
    }
}

impl ObjectReader<ApiObjects> {
    /// Adds the last log lines of the pod's containers.
    pub(crate) async fn add_logs(&self, record: &mut PodRecord) {
        if !self.quotes_output {
            let why = "the logs were not read, because `read_logs` is false";
            return record.missing.push(why.to_owned());
        }
        let pod = &record.manifest;
        let text = |object, pointer| text_at(object, pointer).unwrap_or_default().to_owned();
        let logs = containers(pod).take(CONTAINERS_MAX);
        let logs = Vec::from_iter(logs.map(|container| ContainerLog {
            namespace: text(pod, "/metadata/namespace"),
            pod: text(pod, "/metadata/name"),
            container: text(container, "/name"),
            previous: false,
            restarts: 0,
        }));
        let mut reads = Vec::new();
        for log in &logs {
            reads.push(self.objects.last_log_lines(log, LINES_PER_LOG));
        }
        for (log, lines) in logs.iter().zip(join_all(reads).await) {
            match lines {
                Ok(lines) => {
                    let named = |line| Redacted::new(&format!("[{}] {line}", log.container));
                    record.logs.extend(lines.iter().map(named));
                }
                Err(error) => record.missing.push(error.to_string()),
            }
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    let of = |key| items(&pod["spec"][key]);
    of("containers").iter().chain(of("initContainers"))
}

/// Returns the address in one field of the pod's status, and those of other families in a list.
fn addresses_in_status(pod: &Value, field: &str, list: &str) -> Vec<IpAddr> {
    let listed = items(&pod["status"][list]).iter().map(|one| &one["ip"]);
    let all = listed.chain([&pod["status"][field]]);
    let mut found = Vec::from_iter(all.filter_map(|ip| ip.as_str()?.parse::<IpAddr>().ok()));
    found.sort_unstable();
    found.dedup();
    found
}

/// Returns the TCP ports that the pod declares. A taken-over node can report any address, so those
/// that no pod can have are left out.
fn addresses(pod: &Value) -> Vec<SocketAddr> {
    let address = text_at(pod, "/status/podIP").and_then(|text| text.parse::<IpAddr>().ok());
    let Some(address) = address.map(|one| one.to_canonical()) else {
        return Vec::new();
    };
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let is_special = is_link_local || address.is_loopback() || address.is_unspecified();
    if is_special || pod["spec"]["hostNetwork"] == true {
        return Vec::new();
    }
    containers(pod)
        .flat_map(|container| items(&container["ports"]))
        .filter(|port| port["protocol"].as_str().is_none_or(|name| name == "TCP"))
        .filter_map(|port| u16::try_from(port["containerPort"].as_u64()?).ok())
        .take(PORTS_MAX)
        .map(|port| SocketAddr::new(address, port))
        .collect()
}

fn policy_gap(pod: &Value, policies: &[Value]) -> Option<String> {
    if pod["spec"]["hostNetwork"] == true {
        return Some("no NetworkPolicy applies to a pod in its node's network".to_owned());
    }
    let labels = labels_of(pod);
    let admitting = admitting_policies(&labels, policies).join(", ");
    if !admitting.is_empty() {
        return Some(format!(
            "the NetworkPolicy {admitting} still admits traffic"
        ));
    }
    let is_denied = |direction: &&str| {
        policies.iter().map(|policy| &policy["spec"]).any(|spec| {
            selects(&spec["podSelector"], &labels)
                && items(&spec["policyTypes"]).contains(&json!(direction))
        })
    };
    let open = ["Ingress", "Egress"].into_iter().find(|d| !is_denied(d))?;
    let open = open.to_lowercase();
    Some(format!("no NetworkPolicy denies the pod's {open}"))
}

fn to_record(pod: &Value, events: PortResult<Vec<Value>>) -> PodRecord {
    let metadata = &pod["metadata"];
    let mut record = PodRecord {
        // Annotations may hold a copy of the environment, in which nothing could be redacted.
        manifest: json!({
            "metadata": {
                "namespace": metadata["namespace"], "name": metadata["name"], "uid": metadata["uid"],
                "creationTimestamp": metadata["creationTimestamp"], "labels": metadata["labels"],
            },
            "spec": pod["spec"],
            "status": pod["status"],
        }),
        ..PodRecord::default()
    };
    match events {
        Ok(events) => {
            let mut own: Vec<_> = events.iter().map(Event::read).collect();
            own.retain(|event| event.kind == "Pod" && metadata["name"] == event.name);
            own.sort_by_key(|event| event.at);
            let describe = |event: &Event| {
                let message = sanitised_message(&event.message);
                let at = jiff::Timestamp::from_millisecond(event.at.0).unwrap_or_default();
                Redacted::new(&format!("{at} {}: {message}", event.reason))
            };
            let skipped = own.len().saturating_sub(EVENTS_MAX);
            record.events = own.iter().skip(skipped).map(describe).collect();
        }
        Err(error) => record.missing.push(error.to_string()),
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InMemoryObjects, Prober};
    use picket_core::quarantine::deny_policy_spec;

    fn pod(address: &str) -> Value {
        let ports = json!([{"containerPort": 80}, {"containerPort": 81}, {"containerPort": 53, "protocol": "UDP"}]);
        json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": "shop", "name": "cart-1", "labels": {LABEL: "cart"}, "annotations": {"a": "b"}},
            "spec": {"containers": [{"name": "app", "ports": ports}]},
            "status": {"phase": "Running", "podIP": address}})
    }

    #[test]
    fn probes_only_the_tcp_ports_of_an_address_that_a_pod_can_have() {
        let ports = |pod: &Value| Vec::from_iter(addresses(pod).iter().map(SocketAddr::port));
        assert_eq!(ports(&pod("10.0.0.7")), [80, 81]);
        for special in ["", "127.0.0.1", "::", "169.254.0.7", "::ffff:169.254.0.7"] {
            assert!(ports(&pod(special)).is_empty(), "{special}");
        }
        let mut on_node = pod("10.0.0.7");
        on_node["spec"]["hostNetwork"] = true.into();
        assert!(ports(&on_node).is_empty());
    }

    #[test]
    fn policies_must_deny_both_directions_and_admit_nothing() {
        let gap = |specs: &[&Value]| {
            let policy = |spec: &&Value| json!({"metadata": {"name": "all"}, "spec": spec});
            policy_gap(&pod(""), &Vec::from_iter(specs.iter().map(policy))).unwrap_or_default()
        };
        let deny = deny_policy_spec("cart");
        assert_eq!(gap(&[&deny]), "");
        assert!(gap(&[&deny_policy_spec("other")]).ends_with("ingress"));
        assert!(
            gap(&[&json!({"podSelector": {}, "policyTypes": ["Ingress"]})]).ends_with("egress")
        );
        let allow = json!({"podSelector": {}, "egress": [{}]});
        assert!(gap(&[&deny, &allow]).contains("all (egress) still admits"));
    }

    #[tokio::test]
    async fn one_open_port_counts_and_the_record_has_the_pods_own_events() {
        let objects = InMemoryObjects::default();
        objects.put(pod("10.0.0.7"));
        for name in ["cart-1", "cart-2"] {
            objects.put(json!({"apiVersion": "v1", "kind": "Event", "metadata": {"namespace": "shop", "name": name},
                "involvedObject": {"kind": "Pod", "name": name}, "reason": "Unhealthy", "message": name}));
        }
        let service = ServiceId::new("east", "shop", "cart");
        let reader = ObjectReader::new("east".into(), objects);
        let found = reader.inspect(&service, "cart-1", false).await.unwrap();
        assert_eq!((found.probe, found.record), (Probe::Unknown, None));
        let reader = reader.with_prober(Prober::new(|address| async move {
            match address.port() {
                81 => Probe::Connected,
                _ => Probe::Silent,
            }
        }));
        let found = reader.inspect(&service, "cart-1", true).await.unwrap();
        assert!(found.probe == Probe::Connected && found.is_running && found.is_quarantined);
        let record = found.record.unwrap();
        assert!(matches!(&record.events[..], [one] if one.ends_with("Unhealthy: cart-1")));
        assert!(record.manifest["metadata"]["annotations"].is_null());
    }
}
