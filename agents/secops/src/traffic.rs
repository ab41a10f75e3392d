//! Tells in which directions the network policies of Kubernetes and Cilium restrict traffic.

use picket_inventory::fields::array_at;
use picket_inventory::{ClusterObjects, Kind, Object, Selectors};
use serde_json::{Map, Value};

/// What a policy does to one direction. Policies add up, so the greatest effect counts.
#[derive(Copy, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    #[default]
    None,
    AllowsSome,
    AllowsAll,
    /// A rule of Cilium that overrides what others allow.
    Denies,
}

/// What a policy does to the incoming and the outgoing traffic of the pods that it selects.
#[derive(Copy, Clone, Default)]
struct Effects([Effect; 2]);

impl Effects {
    fn and(self, other: Self) -> Self {
        Self([0, 1].map(|direction| self.0[direction].max(other.0[direction])))
    }

    fn restrictions(self) -> [bool; 2] {
        self.0
            .map(|effect| matches!(effect, Effect::AllowsSome | Effect::Denies))
    }

    fn of_kubernetes(spec: &Value) -> Self {
        let types = array_at(spec, "/policyTypes");
        let effect = |name: &str, rules, peers| {
            let (rules, is_incoming) = (array_at(spec, rules), name == "Ingress");
            let is_implied = types.is_empty() && (is_incoming || !rules.is_empty());
            // Whatever else connects to a pod does so through another pod, or through a node.
            let is_everyone = |peer: &Value| {
                is_whole_internet(peer)
                    || (is_incoming
                        && peer["namespaceSelector"].is_object()
                        && selects_all(&peer["namespaceSelector"])
                        && selects_all(&peer["podSelector"]))
            };
            let allows_all = |rule: &Value| {
                let (ports, peers) = (array_at(rule, "/ports"), array_at(rule, peers));
                (ports.is_empty() || ports.iter().any(is_every_tcp_port))
                    && (peers.is_empty() || peers.iter().any(is_everyone))
            };
            if !is_implied && types.iter().all(|own| own != name) {
                Effect::None
            } else if rules.iter().any(allows_all) {
                Effect::AllowsAll
            } else {
                Effect::AllowsSome
            }
        };
        Self([
            effect("Ingress", "/ingress", "/from"),
            effect("Egress", "/egress", "/to"),
        ])
    }

    fn of_cilium(rule: &Value) -> Self {
        let effect = |name: &str, entities, everyone: &[&str]| {
            let allowed = array_at(&rule[name], "");
            let allows_all = |allowed: &Value| {
                let mut entities = array_at(allowed, entities).iter().filter_map(Value::as_str);
                array_at(allowed, "/toPorts").is_empty()
                    && array_at(allowed, "/icmps").is_empty()
                    && entities.any(|entity| everyone.contains(&entity))
            };
            if !array_at(&rule[format!("{name}Deny")], "").is_empty() {
                Effect::Denies
            } else if allowed.iter().any(allows_all) {
                Effect::AllowsAll
            } else if allowed.is_empty() || rule["enableDefaultDeny"][name] == false {
                Effect::None
            } else {
                Effect::AllowsSome
            }
        };
        Self([
            effect("ingress", "/fromEntities", &["all", "cluster"]),
            effect("egress", "/toEntities", &["all"]),
        ])
    }
}

/// Returns true for a peer of a NetworkPolicy that includes every address.
pub fn is_whole_internet(peer: &Value) -> bool {
    let range = peer["ipBlock"]["cidr"].as_str();
    range.is_some_and(|range| range.ends_with("/0")) && array_at(peer, "/ipBlock/except").is_empty()
}

fn is_every_tcp_port(ports: &Value) -> bool {
    (ports["protocol"].is_null() || ports["protocol"] == "TCP")
        && (ports["port"].is_null() || (ports["port"] == 1 && ports["endPort"] == u16::MAX))
}

fn selects_all(selector: &Value) -> bool {
    selector["matchLabels"]
        .as_object()
        .is_none_or(Map::is_empty)
        && array_at(selector, "/matchExpressions").is_empty()
}

/// The namespace, the selector and the effects of a policy.
type Policy<'a> = (&'a str, &'a Value, Effects);

fn policy_of_kubernetes(policy: &Object) -> Policy<'_> {
    let spec = &policy.fields["spec"];
    let effects = Effects::of_kubernetes(spec);
    (policy.namespace.as_str(), &spec["podSelector"], effects)
}

/// Leaves out the rules for nodes.
fn policies_of_cilium(policy: &Object) -> impl Iterator<Item = Policy<'_>> {
    let rules = array_at(&policy.fields, "/specs").iter();
    rules
        .chain([&policy.fields["spec"]])
        .filter(|rule| rule["endpointSelector"].is_object())
        .map(|rule| {
            let effects = Effects::of_cilium(rule);
            (
                policy.namespace.as_str(),
                &rule["endpointSelector"],
                effects,
            )
        })
}

/// The policies of a cluster, by their selectors.
pub struct Restrictions<'a> {
    of_kubernetes: Selectors<'a, Effects>,
    of_cilium: Selectors<'a, Effects>,
}

impl<'a> Restrictions<'a> {
    pub fn new(objects: &'a ClusterObjects) -> Self {
        let of_kubernetes = objects.of_kind(Kind::NetworkPolicy);
        let of_cilium = objects
            .of_kind(Kind::CiliumNetworkPolicy)
            .chain(objects.of_kind(Kind::CiliumClusterwideNetworkPolicy));
        Self {
            of_kubernetes: Selectors::new(of_kubernetes.map(policy_of_kubernetes)),
            of_cilium: Selectors::new(of_cilium.flat_map(policies_of_cilium)),
        }
    }

    /// Returns whether a workload's incoming and outgoing traffic is restricted; `None` if no
    /// policy selects it, or if its policies only allow everything.
    pub fn of(&self, workload: &Object) -> Option<[bool; 2]> {
        let (namespace, labels) = (&workload.namespace, &workload.pod()["metadata"]["labels"]);
        let mut all = self.of_kubernetes.matching(namespace, labels);
        let labels = cilium_labels(workload);
        all.extend(self.of_cilium.matching(namespace, &labels));
        all.extend(self.of_cilium.matching("", &labels));
        let effects = all.into_iter().copied().reduce(Effects::and)?;
        let restrictions = effects.restrictions();
        (restrictions.contains(&true) || !effects.0.contains(&Effect::AllowsAll))
            .then_some(restrictions)
    }
}

/// Returns true if a policy restricts any traffic of any pod that a namespace may have.
pub fn restricts_namespace(objects: &ClusterObjects, name: &str) -> bool {
    let of_kubernetes = objects.in_namespace(Kind::NetworkPolicy, name);
    let of_cilium = objects.in_namespace(Kind::CiliumNetworkPolicy, name);
    let everywhere = objects
        .of_kind(Kind::CiliumClusterwideNetworkPolicy)
        .flat_map(policies_of_cilium)
        .filter(|(_, selector, _)| selects_all(selector));
    let policies: Vec<_> = of_kubernetes
        .map(policy_of_kubernetes)
        .chain(of_cilium.flat_map(policies_of_cilium))
        .chain(everywhere)
        .collect();
    let for_all_pods = policies
        .iter()
        .filter(|(_, selector, _)| selects_all(selector))
        .fold(Effects::default(), |all, (.., effects)| all.and(*effects));
    policies
        .iter()
        .any(|(.., effects)| effects.and(for_all_pods).restrictions().contains(&true))
}

/// Cilium adds the namespace as a label, and a selector may name a label's source.
fn cilium_labels(workload: &Object) -> Value {
    let namespace = Value::from(workload.namespace.as_str());
    let own = workload
        .pod_labels()
        .map(|(name, value)| (name.as_str(), value));
    let mut labels = Map::new();
    for (name, value) in own.chain([("io.kubernetes.pod.namespace", &namespace)]) {
        labels
            .extend(["", "k8s:", "any:"].map(|source| (format!("{source}{name}"), value.clone())));
    }
    labels.into()
}
