//! NetworkPolicies that no longer admit a call.

use super::past::Moment;
use super::routing::{declared_ports, port_number, protocol, target_port, used_ports};
use super::target::{kind_of, pods_of, template_of};
use super::{Case, Fit, Support};
use crate::Kind;
use crate::fields::{array_at, selects};
use picket_core::ids::ServiceId;
use serde_json::{Value, json};
use std::net::IpAddr;

/// One end of a call.
struct End<'a> {
    namespace: &'a str,
    template: &'a Value,
    ips: Vec<IpAddr>,
}

impl<'a> End<'a> {
    fn of(case: &Case<'_>, moment: Moment<'a>, id: &'a ServiceId) -> Option<Self> {
        let kind = kind_of(id)?;
        let template = template_of(kind, moment.get(kind, &id.namespace, id.workload_name()));
        let pods = pods_of(case.scene.inventory, id).into_iter();
        let ips = pods
            .flat_map(|pod| &pod.ips)
            .filter_map(|ip| ip.parse().ok());
        (!template.is_null()).then(|| Self {
            namespace: &id.namespace,
            template,
            ips: ips.collect(),
        })
    }

    fn is_selected(&self, selector: &Value) -> bool {
        selects(selector, &self.template["metadata"]["labels"])
    }

    fn is_peer(&self, moment: Moment<'_>, policy_namespace: &str, peer: &Value) -> bool {
        if let Some(block) = peer.get("ipBlock") {
            let is_excepted = |ip| {
                array_at(block, "/except")
                    .iter()
                    .any(|not| contains(not, ip))
            };
            let is_in = |ip: &IpAddr| contains(&block["cidr"], *ip) && !is_excepted(*ip);
            return self.ips.is_empty() || self.ips.iter().any(is_in);
        }
        let is_in_namespace = match peer.get("namespaceSelector") {
            Some(_) if !moment.covers(Kind::Namespace, "") => true,
            Some(selector) => {
                let namespace = moment.get(Kind::Namespace, "", self.namespace);
                selects(selector, &namespace["metadata"]["labels"])
            }
            None => self.namespace == policy_namespace,
        };
        is_in_namespace && self.is_selected(&peer["podSelector"])
    }

    /// Returns true if no policy isolates this end in a direction, or one has a fitting rule.
    fn allows(&self, moment: Moment<'_>, direction: &str, fits: impl Fn(&Value) -> bool) -> bool {
        let key = direction.to_lowercase();
        let mut policies = moment.list(Kind::NetworkPolicy, self.namespace);
        policies.retain(|(_, policy)| {
            let spec = &policy["spec"];
            let is_in_force = match array_at(spec, "/policyTypes") {
                [] => direction == "Ingress" || !array_at(spec, "/egress").is_empty(),
                types => types.iter().any(|one| one == direction),
            };
            is_in_force && self.is_selected(&spec["podSelector"])
        });
        let mut rules = (policies.iter()).flat_map(|(_, one)| array_at(&one["spec"][&key], ""));
        policies.is_empty() || self.template["spec"]["hostNetwork"] == true || rules.any(fits)
    }
}

fn contains(cidr: &Value, ip: IpAddr) -> bool {
    let bits = |ip| match ip {
        IpAddr::V4(ip) => u128::from(ip.to_bits()) << 96,
        IpAddr::V6(ip) => ip.to_bits(),
    };
    let parts = cidr.as_str().and_then(|cidr| cidr.split_once('/'));
    let parsed = parts.and_then(|(base, length)| base.parse().ok().zip(length.parse().ok()));
    parsed.is_some_and(|(base, length): (IpAddr, u32)| {
        base.is_ipv4() == ip.is_ipv4() && (bits(base) ^ bits(ip)).leading_zeros() >= length
    })
}

/// A protocol, and a port if it is known.
type Port<'a> = (&'a str, Option<u64>);

fn has_port(rule: &Value, (wanted, number): Port<'_>, template: &Value) -> bool {
    let ports = array_at(rule, "/ports");
    let covers = |port: &Value| match (port.get("port"), number) {
        (Some(first), Some(number)) => port_number(first, template).is_some_and(|first| {
            (first..=port["endPort"].as_u64().unwrap_or(first)).contains(&number)
        }),
        _ => true,
    };
    ports.is_empty() || (ports.iter()).any(|port| protocol(port) == wanted && covers(port))
}

fn admits(moment: Moment<'_>, from: &End<'_>, to: &End<'_>, port: Port<'_>) -> bool {
    let allows = |own: &End<'_>, direction, list, other: &End<'_>| {
        own.allows(moment, direction, |rule| {
            let peers = array_at(rule, list);
            let is_peer = |peer| other.is_peer(moment, own.namespace, peer);
            (peers.is_empty() || peers.iter().any(is_peer)) && has_port(rule, port, to.template)
        })
    };
    allows(from, "Egress", "/to", to) && allows(to, "Ingress", "/from", from)
}

/// Fits a change of a policy, or of labels that a policy selects by, that blocks a call.
pub(super) fn policy(case: &Case<'_>) -> Option<Fit> {
    let (failing, target) = (case.scene.failing, case.target);
    let mut parties = [&target.id, &failing.workload]
        .into_iter()
        .chain(&failing.callers);
    let is_relevant = matches!(case.kind, Kind::NetworkPolicy | Kind::Namespace)
        || (Kind::WORKLOADS.contains(&case.kind)
            && parties.any(|id| id.workload_name() == case.change.object.name));
    if !is_relevant || !case.after.covers(Kind::NetworkPolicy, &target.id.namespace) {
        return None;
    }
    let ends = |id| End::of(case, case.before, id).zip(End::of(case, case.after, id));
    let (old, new) = ends(&target.id)?;
    let used = used_ports(case).into_iter().map(|used| used.port);
    let mut ports: Vec<Port<'_>> =
        (used.map(|port| (protocol(port), target_port(port, old.template)))).collect();
    if ports.is_empty() {
        let declared = declared_ports(old.template);
        ports.extend(declared.map(|port| (protocol(port), port["containerPort"].as_u64())));
    }
    if ports.is_empty() {
        ports.push(("TCP", None));
    }
    let blocks = |before: &End<'_>, after: &End<'_>| {
        let open = || (ports.iter()).filter(|port| admits(case.before, before, &old, **port));
        match open()
            .filter(|port| !admits(case.after, after, &new, **port))
            .count()
        {
            0 => None,
            closed if closed == open().count() => Some(Support::Certain),
            _ => Some(Support::Opaque),
        }
    };
    let callers = match (target.is_callee, target.loses_requests) {
        (true, _) => std::slice::from_ref(&failing.workload),
        (false, true) => &failing.callers,
        (false, false) => &[],
    };
    let name = target.name();
    let mut fits = Vec::from_iter(callers.iter().filter_map(|caller| {
        let (before, after) = ends(caller)?;
        let why = format!(
            "NetworkPolicies no longer admit calls from {} to {name}",
            caller.name
        );
        Some(Fit::new(blocks(&before, &after)?, why))
    }));
    if callers.is_empty() && target.loses_requests {
        let unlabelled = json!({});
        let stranger = End {
            namespace: "-",
            template: &unlabelled,
            ips: Vec::new(),
        };
        // Its callers are unknown, so the policy may well admit them.
        let admits_any = new.allows(case.after, "Ingress", |rule| {
            (ports.iter()).any(|port| has_port(rule, *port, new.template))
        });
        let support = if admits_any {
            Support::Weak
        } else {
            Support::Likely
        };
        let why = format!("NetworkPolicies admit fewer callers to {name}");
        let admitted_any = old.allows(case.before, "Ingress", |rule| {
            (ports.iter()).any(|port| has_port(rule, *port, old.template))
        });
        if blocks(&stranger, &stranger).is_some() || (admitted_any && !admits_any) {
            fits.push(Fit::new(support, why));
        }
    }
    if target.misbehaves {
        let loses = |fits: &dyn Fn(&Value) -> bool| {
            old.allows(case.before, "Egress", fits) && !new.allows(case.after, "Egress", fits)
        };
        // A rule for all ports of some pods in this namespace does not lead to the DNS server.
        let is_local = |rule: &Value| {
            let is_pods =
                |peer: &Value| peer["namespaceSelector"].is_null() && peer["ipBlock"].is_null();
            let peers = array_at(rule, "/to");
            rule["ports"].is_null() && !peers.is_empty() && peers.iter().all(is_pods)
        };
        if loses(&|rule| has_port(rule, ("UDP", Some(53)), &Value::Null) && !is_local(rule)) {
            let why = format!("NetworkPolicies no longer let {name} reach DNS on port 53");
            fits.push(Fit::new(Support::Likely, why));
        } else if loses(&|rule| array_at(rule, "/to").is_empty() && rule["ports"].is_null()) {
            let why = format!("NetworkPolicies now limit what {name} may call");
            fits.push(Fit::new(Support::Weak, why));
        }
    }
    fits.into_iter().max_by_key(|fit| fit.support)
}
