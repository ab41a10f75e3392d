//! Who can connect to a workload, according to Services, routes and NetworkPolicies.

use crate::traffic::is_whole_internet;
use picket_inventory::add_ons::services_behind;
use picket_inventory::fields::{array_at, selects, str_at};
use picket_inventory::{ClusterObjects, Kind, NamespacedName, Object, ProblemSubject, Selectors};
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::BTreeMap;

/// A way from outside the cluster to a workload.
#[derive(Copy, Clone)]
pub struct Door<'a> {
    kind: &'a str,
    namespace: &'a str,
    name: &'a str,
    /// An Ingress, an HTTPRoute or a Service; `None` for the route of an add-on.
    pub object: Option<&'a Object>,
    /// False if it needs access to a private network.
    pub is_public: bool,
}

impl<'a> Door<'a> {
    fn new(object: &'a Object) -> Self {
        Self {
            kind: object.kind.as_str(),
            namespace: &object.namespace,
            name: &object.name,
            object: Some(object),
            is_public: is_public(object),
        }
    }

    pub fn subject(&self) -> ProblemSubject {
        ProblemSubject {
            namespace: self.namespace.to_owned(),
            kind: self.kind.to_owned(),
            name: self.name.to_owned(),
        }
    }

    pub fn steps(&self) -> [String; 2] {
        let from = if self.is_public {
            "internet"
        } else {
            "private network"
        };
        let kind = match self
            .object
            .and_then(|object| str_at(&object.fields, "/spec/type"))
        {
            Some(kind @ ("LoadBalancer" | "NodePort")) => kind,
            _ => self.kind,
        };
        [from.to_owned(), format!("{kind} {}", self.name)]
    }
}

/// A workload as the network sees it.
pub struct Endpoint<'a> {
    objects: &'a ClusterObjects,
    pub workload: &'a Object,
    pub services: Vec<&'a Object>,
    pub door: Option<Door<'a>>,
    policies: Vec<&'a Value>,
    /// It is computed on demand, because few workloads are on a path.
    namespace_labels: OnceCell<Value>,
}

/// Returns the workloads that have a pod template.
pub fn endpoints(objects: &ClusterObjects) -> Vec<Endpoint<'_>> {
    let services = objects.of_kind(Kind::Service).filter_map(|service| {
        let spec = &service.fields["spec"];
        let has_selector = spec["selector"]
            .as_object()
            .is_some_and(|labels| !labels.is_empty());
        (has_selector && spec["type"] != "ExternalName").then_some((
            service.namespace.as_str(),
            &spec["selector"],
            service,
        ))
    });
    let policies = objects.of_kind(Kind::NetworkPolicy).map(|policy| {
        let spec = &policy.fields["spec"];
        (policy.namespace.as_str(), &spec["podSelector"], spec)
    });
    let (services, policies) = (Selectors::of_labels(services), Selectors::new(policies));
    let routes = routes_by_service(objects);
    let mut all = Vec::new();
    for workload in objects
        .workloads()
        .filter(|one| one.containers().next().is_some())
    {
        let (namespace, labels) = (&workload.namespace, labels_of(workload));
        // Policies do not apply to pods in the node's network.
        let own = policies
            .matching(namespace, labels)
            .into_iter()
            .filter(|_| workload.pod_spec()["hostNetwork"] != true);
        let mut endpoint = Endpoint {
            objects,
            workload,
            services: services
                .matching(namespace, labels)
                .into_iter()
                .copied()
                .collect(),
            door: None,
            policies: own.copied().collect(),
            namespace_labels: OnceCell::new(),
        };
        let mut doors = Vec::new();
        for service in &endpoint.services {
            let routes = routes.get(&(service.namespace.clone(), service.name.clone()));
            let own = is_published(service).then(|| Door::new(service));
            let open = routes.into_iter().flatten().copied().chain(own);
            doors.extend(open.filter(|door| endpoint.admits_outside(door, service)));
        }
        endpoint.door = doors.into_iter().min_by_key(|door| !door.is_public);
        all.push(endpoint);
    }
    all
}

fn routes_by_service(objects: &ClusterObjects) -> BTreeMap<NamespacedName, Vec<Door<'_>>> {
    let mut doors = BTreeMap::<_, Vec<_>>::new();
    let mut add = |service, door| doors.entry(service).or_default().push(door);
    for ingress in objects.of_kind(Kind::Ingress) {
        let rules = array_at(&ingress.fields, "/spec/rules").iter();
        let paths = rules.flat_map(|rule| array_at(rule, "/http/paths"));
        let names = paths.filter_map(|path| str_at(path, "/backend/service/name"));
        for name in names.chain(str_at(&ingress.fields, "/spec/defaultBackend/service/name")) {
            add(
                (ingress.namespace.clone(), name.to_owned()),
                Door::new(ingress),
            );
        }
    }
    for route in objects.of_kind(Kind::HttpRoute) {
        for service in services_behind(route.kind.group(), &route.subject(), &route.fields) {
            add(service, Door::new(route));
        }
    }
    for (route, service) in objects.of_manifests.iter().flat_map(|all| &all.routes) {
        let door = Door {
            kind: &route.kind,
            namespace: &route.namespace,
            name: &route.name,
            object: None,
            is_public: true,
        };
        add(service.clone(), door);
    }
    doors
}

fn labels_of(workload: &Object) -> &Value {
    &workload.pod()["metadata"]["labels"]
}

fn is_published(service: &Object) -> bool {
    let spec = &service.fields["spec"];
    matches!(spec["type"].as_str(), Some("LoadBalancer" | "NodePort"))
        || !array_at(spec, "/externalIPs").is_empty()
}

fn is_public(door: &Object) -> bool {
    let spec = &door.fields["spec"];
    let says_internal = |(name, value): (&String, &Value)| {
        let value = value.as_str().unwrap_or_default();
        let is_about_network = ["scheme", "type", "ingress.class"]
            .iter()
            .any(|end| name.ends_with(end));
        (is_about_network && value.to_lowercase().ends_with("internal"))
            || (name.ends_with("load-balancer-internal") && value != "false")
    };
    let mut annotations = door.fields["metadata"]["annotations"]
        .as_object()
        .into_iter()
        .flatten();
    let sources = array_at(spec, "/loadBalancerSourceRanges");
    !annotations.any(says_internal)
        && spec["type"] != "NodePort"
        && (sources.is_empty() || sources.iter().any(is_every_address))
}

fn is_every_address(range: &Value) -> bool {
    range.as_str().is_some_and(|range| range.ends_with("/0"))
}

/// The names that NetworkPolicies use for one direction: its type, its rules and their peers.
type Direction = [&'static str; 3];
const IN: Direction = ["Ingress", "/ingress", "/from"];
const OUT: Direction = ["Egress", "/egress", "/to"];

impl Endpoint<'_> {
    /// Returns true if the policies of both sides allow a connection to one of `other`'s Services.
    pub fn can_call(&self, other: &Self) -> bool {
        let mut ports = other
            .services
            .iter()
            .flat_map(|service| other.ports_behind(service));
        ports.any(|port| {
            self.allows(OUT, other, port, |peer| other.is_peer(peer, self))
                && other.allows(IN, other, port, |peer| self.is_peer(peer, other))
        })
    }

    /// Picket does not know the addresses of load balancers or the pods of an Ingress controller, so
    /// any range may be the former, and any other namespace may have the latter.
    fn admits_outside(&self, door: &Door<'_>, service: &Object) -> bool {
        let may_be_door = |peer: &Value| {
            peer["ipBlock"].is_object()
                || (door.kind != Kind::Service.as_str() && peer["namespaceSelector"].is_object())
        };
        let mut ports = self.ports_behind(service).into_iter();
        ports.any(|port| self.allows(IN, self, port, may_be_door))
    }

    /// Returns the numbers of the pod's ports. `None` stands for one that is unknown.
    fn ports_behind(&self, service: &Object) -> Vec<Option<u64>> {
        let number =
            |port: &Value| self.port_number(port.get("targetPort").unwrap_or(&port["port"]));
        match array_at(&service.fields, "/spec/ports") {
            [] => vec![None],
            ports => ports.iter().map(number).collect(),
        }
    }

    fn port_number(&self, port: &Value) -> Option<u64> {
        let containers = self.workload.containers();
        let mut declared = containers.flat_map(|container| array_at(container.fields, "/ports"));
        port.as_u64()
            .or_else(|| declared.find(|one| one["name"] == *port)?["containerPort"].as_u64())
    }

    /// Returns true unless this workload's policies forbid a connection to a port of `server`.
    fn allows(
        &self,
        [name, rules, peers]: Direction,
        server: &Self,
        port: Option<u64>,
        is_peer: impl Fn(&Value) -> bool,
    ) -> bool {
        let restricts = |policy: &&&Value| match array_at(policy, "/policyTypes") {
            [] => name == IN[0] || !array_at(policy, rules).is_empty(),
            types => types.iter().any(|one| *one == name),
        };
        let has_port = |allowed: &Value| {
            port.is_none_or(|port| {
                let range = |first| first..=allowed["endPort"].as_u64().unwrap_or(first);
                allowed["port"].is_null()
                    || server
                        .port_number(&allowed["port"])
                        .is_some_and(|first| range(first).contains(&port))
            })
        };
        let admits = |rule: &Value| {
            let (ports, peers) = (array_at(rule, "/ports"), array_at(rule, peers));
            (ports.is_empty() || ports.iter().any(has_port))
                && (peers.is_empty() || peers.iter().any(&is_peer))
        };
        let mut policies = self.policies.iter().filter(restricts).peekable();
        policies.peek().is_none()
            || policies.any(|policy| array_at(policy, rules).iter().any(admits))
    }

    /// Returns true if a peer in a policy of `owner` includes this workload.
    fn is_peer(&self, peer: &Value, owner: &Self) -> bool {
        if peer["ipBlock"].is_object() {
            return is_whole_internet(peer);
        }
        let is_in_namespace = match &peer["namespaceSelector"] {
            Value::Null => self.workload.namespace == owner.workload.namespace,
            selector => selects(selector, self.namespace_labels()),
        };
        is_in_namespace && selects(&peer["podSelector"], labels_of(self.workload))
    }

    fn namespace_labels(&self) -> &Value {
        self.namespace_labels.get_or_init(|| {
            let name = self.workload.namespace.as_str();
            let namespace = self.objects.get(Kind::Namespace, "", name);
            let labels = namespace.and_then(|one| one.fields["metadata"]["labels"].as_object());
            let mut labels = labels.cloned().unwrap_or_default();
            // The API server adds this label, so manifests lack it.
            labels.insert("kubernetes.io/metadata.name".to_owned(), name.into());
            labels.into()
        })
    }
}
