//! Finds what is behind an IP address: a pod, a Service or a host outside the cluster.

use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use picket_core::workload_names::{NetworkNames, ServiceAddresses, WorkloadNames};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

/// How long the former holder of an address is remembered.
pub(crate) const FORMER_HOLDER_AGE_MS_MAX: i64 = 5 * 60_000;
const ADDRESSES_MAX: usize = 500_000;
const HOLDERS_PER_ADDRESS_MAX: usize = 4;
const SERVICES_AND_NODES_MAX: usize = 50_000;
/// An unknown address counts as a pod's if it shares this many bits (IPv4, IPv6) with a known one.
/// Many networks do not use the nodes' `podCIDRs`.
const POD_PREFIX_BITS: (u8, u8) = (24, 64);
/// The same for the cluster IPs of Services.
const SERVICE_PREFIX_BITS: (u8, u8) = (16, 108);

/// What one end of a connection is.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum EndKind {
    Workload,
    /// A Service that has no pods behind it.
    Service,
    /// A host outside the cluster.
    Outside,
}

/// One end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlowEnd {
    /// Its node in the service graph.
    pub service: ServiceId,
    pub kind: EndKind,
    /// The pod, if the address is a pod's.
    pub pod: Option<String>,
    /// The Service's name, if the address is a Service's. It is in the namespace of `service`.
    pub via: Option<String>,
}

/// A pod or a Service that has, or recently had, an address.
#[derive(Clone, Debug)]
struct Holder {
    /// The Service, or the pod's workload.
    owner: ServiceId,
    pod: Option<String>,
    created: Option<Timestamp>,
    gone: Option<Timestamp>,
}

#[derive(Clone, Debug, Default)]
struct Holders(BTreeMap<IpAddr, Vec<Holder>>);

impl Holders {
    fn insert(&mut self, ip: IpAddr, holder: Holder) {
        if self.0.len() >= ADDRESSES_MAX && !self.0.contains_key(&ip) {
            return;
        }
        let holders = self.0.entry(ip).or_default();
        // A pod keeps its address when it moves to another owner, as in a quarantine.
        holders.retain(|known| match &holder.pod {
            Some(_) => known.pod != holder.pod || known.owner.namespace != holder.owner.namespace,
            None => known.owner != holder.owner,
        });
        if holders.len() >= HOLDERS_PER_ADDRESS_MAX {
            holders.remove(0);
        }
        holders.reserve_exact(1);
        holders.push(holder);
    }

    fn release(&mut self, ip: IpAddr, owner: &ServiceId, now: Timestamp) {
        for holder in self.0.get_mut(&ip).into_iter().flatten() {
            if holder.owner == *owner {
                holder.gone.get_or_insert(now);
            }
        }
    }

    fn forget_gone_before(&mut self, before: Timestamp) {
        self.0.retain(|_, holders| {
            holders.retain(|holder| holder.gone.is_none_or(|gone| gone >= before));
            !holders.is_empty()
        });
    }

    /// Returns who had the address during a period, unless it passed to another owner in it.
    fn during(&self, ip: IpAddr, period: &RangeInclusive<Timestamp>) -> Option<&Holder> {
        let mut holders = self.0.get(&ip)?.iter().rev().filter(|holder| {
            holder.created.is_none_or(|at| at <= *period.end())
                && holder.gone.is_none_or(|at| at >= *period.start())
        });
        let newest = holders.next()?;
        holders
            .all(|other| other.owner == newest.owner)
            .then_some(newest)
    }

    fn has_neighbour(&self, ip: IpAddr, (v4_bits, v6_bits): (u8, u8)) -> bool {
        let bits = if ip.is_ipv4() { v4_bits } else { v6_bits };
        self.0.range(subnet(ip, bits)).next().is_some()
    }
}

/// Returns the addresses that share their first `bits` with `ip`.
fn subnet(ip: IpAddr, bits: u8) -> RangeInclusive<IpAddr> {
    match ip {
        IpAddr::V4(ip) => {
            let host = u32::MAX.checked_shr(bits.into()).unwrap_or(0);
            let [first, last] = [ip.to_bits() & !host, ip.to_bits() | host];
            Ipv4Addr::from_bits(first).into()..=Ipv4Addr::from_bits(last).into()
        }
        IpAddr::V6(ip) => {
            let host = u128::MAX.checked_shr(bits.into()).unwrap_or(0);
            let [first, last] = [ip.to_bits() & !host, ip.to_bits() | host];
            Ipv6Addr::from_bits(first).into()..=Ipv6Addr::from_bits(last).into()
        }
    }
}

/// The addresses of one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook {
    pods: Holders,
    cluster_ips: Holders,
    network: BTreeMap<ServiceId, NetworkNames>,
    sockets: BTreeMap<SocketAddr, ServiceId>,
    node_ports: BTreeMap<u16, ServiceId>,
    nodes: BTreeMap<IpAddr, ServiceId>,
    /// The nodes' ranges of pod addresses: the last address by the first.
    pod_ranges: BTreeMap<IpAddr, IpAddr>,
    /// The time of the telemetry. An address that is released now was in use until then.
    now: Timestamp,
    pruned_at: Timestamp,
}

fn pod_addresses(names: &WorkloadNames) -> impl Iterator<Item = (IpAddr, &String)> {
    names.pods.iter().flat_map(|(name, pod)| {
        let ips = pod.ips.iter();
        ips.filter_map(move |ip| Some((ip.parse().ok()?, name)))
    })
}

impl AddressBook {
    pub(crate) fn set_time(&mut self, now: Timestamp) {
        self.now = now;
        if now.since_ms(self.pruned_at) >= FORMER_HOLDER_AGE_MS_MAX {
            self.pruned_at = now;
            let before = now.plus_ms(-FORMER_HOLDER_AGE_MS_MAX);
            self.pods.forget_gone_before(before);
            self.cluster_ips.forget_gone_before(before);
        }
    }

    pub(super) fn add_pods(&mut self, names: &WorkloadNames) {
        for (ip, pod) in pod_addresses(names) {
            let holder = Holder {
                owner: names.workload.clone(),
                pod: Some(pod.clone()),
                created: names.pods[pod].created,
                gone: None,
            };
            self.pods.insert(ip, holder);
        }
    }

    pub(super) fn release_pods(&mut self, names: &WorkloadNames) {
        for (ip, _) in pod_addresses(names) {
            self.pods.release(ip, &names.workload, self.now);
        }
    }

    pub(super) fn network_names(&self, id: &ServiceId) -> Option<&NetworkNames> {
        self.network.get(id)
    }

    /// Replaces or removes the addresses of a Service or a node.
    pub(super) fn update_network(&mut self, id: &ServiceId, mut names: Option<NetworkNames>) {
        match self.network.remove(id) {
            Some(NetworkNames::Service(before)) => {
                for ip in before.cluster_ips {
                    self.cluster_ips.release(ip, id, self.now);
                }
                remove_keys_of(&mut self.sockets, before.sockets, id);
                remove_keys_of(&mut self.node_ports, before.node_ports, id);
                // The callers of a workload that has lost all its pods still depend on it.
                if let Some(NetworkNames::Service(after)) = &mut names
                    && after.workloads.is_empty()
                {
                    after.workloads = before.workloads;
                }
            }
            // Its ranges stay, because they are still set aside for pods.
            Some(NetworkNames::Node { ips, .. }) => remove_keys_of(&mut self.nodes, ips, id),
            None => {}
        }
        let Some(names) = names.filter(|_| self.network.len() < SERVICES_AND_NODES_MAX) else {
            return;
        };
        match &names {
            NetworkNames::Service(service) => self.add_service(id, service),
            NetworkNames::Node { ips, pod_ranges } => {
                self.nodes.extend(ips.iter().map(|ip| (*ip, id.clone())));
                if self.pod_ranges.len() < ADDRESSES_MAX {
                    let ranges = pod_ranges.iter().map(|(ip, bits)| subnet(*ip, *bits));
                    self.pod_ranges
                        .extend(ranges.map(RangeInclusive::into_inner));
                }
            }
        }
        self.network.insert(id.clone(), names);
    }

    fn add_service(&mut self, id: &ServiceId, service: &ServiceAddresses) {
        for ip in &service.cluster_ips {
            let holder = Holder {
                owner: id.clone(),
                pod: None,
                created: None,
                gone: None,
            };
            self.cluster_ips.insert(*ip, holder);
        }
        self.sockets
            .extend(service.sockets.iter().map(|at| (*at, id.clone())));
        self.node_ports
            .extend(service.node_ports.iter().map(|at| (*at, id.clone())));
    }

    /// Returns the pod that had an address during a period.
    pub(crate) fn pod(&self, ip: IpAddr, period: &RangeInclusive<Timestamp>) -> Option<FlowEnd> {
        let holder = self.pods.during(ip, period)?;
        Some(FlowEnd {
            service: holder.owner.clone(),
            kind: EndKind::Workload,
            pod: holder.pod.clone(),
            via: None,
        })
    }

    /// Returns what is behind the Service at an address. Returns `None` if that is several
    /// workloads, because only the server's side shows which of them a connection reached.
    pub(crate) fn behind_service(
        &self,
        at: SocketAddr,
        period: &RangeInclusive<Timestamp>,
    ) -> Option<FlowEnd> {
        let by_node_port = || {
            let service = self.node_ports.get(&at.port());
            service.filter(|_| self.nodes.contains_key(&at.ip()))
        };
        let id = (self.cluster_ips.during(at.ip(), period))
            .map(|holder| &holder.owner)
            .or_else(|| self.sockets.get(&at))
            .or_else(by_node_port)?;
        let (kind, name) = match self.network.get(id) {
            Some(NetworkNames::Service(service)) if !service.workloads.is_empty() => {
                let only = service.workloads.first();
                let only = only.filter(|_| service.workloads.len() == 1)?;
                (EndKind::Workload, only.as_str())
            }
            _ => (EndKind::Service, id.workload_name()),
        };
        Some(FlowEnd {
            service: ServiceId::new(id.cluster.clone(), &id.namespace, name),
            kind,
            pod: None,
            via: Some(id.workload_name().to_owned()),
        })
    }

    /// Returns true if nothing suggests that an address belongs to the cluster or to one node.
    pub(crate) fn is_outside(&self, at: SocketAddr) -> bool {
        let ip = at.ip();
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        let range = self.pod_ranges.range(..=ip).next_back();
        !(self.pods.0.is_empty()
            || is_link_local
            || ip.is_loopback()
            || ip.is_unspecified()
            || range.is_some_and(|(_, last)| ip <= *last)
            || self.nodes.contains_key(&ip)
            || self.sockets.contains_key(&at)
            || self.pods.has_neighbour(ip, POD_PREFIX_BITS)
            || self.cluster_ips.has_neighbour(ip, SERVICE_PREFIX_BITS))
    }
}

/// Removes those of the keys that have not passed to another owner.
fn remove_keys_of<K: Ord>(
    index: &mut BTreeMap<K, ServiceId>,
    keys: impl IntoIterator<Item = K>,
    owner: &ServiceId,
) {
    for key in keys {
        if index.get(&key) == Some(owner) {
            index.remove(&key);
        }
    }
}
