//! The routes and network policies of add-ons, which checks know only from manifests.

use crate::fields::{array_at, str_at};
use crate::{NamespacedName, ProblemSubject};
use serde_json::Value;

/// The objects in a set of manifests that open or restrict the network, and have no [`crate::Kind`]
/// that checks read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddOnObjects {
    /// Each route from outside the cluster, with a Service to which it leads.
    pub routes: Vec<(ProblemSubject, NamespacedName)>,
    /// The network policies that Picket cannot evaluate, with the name of their add-on. Those of
    /// the whole cluster have no namespace.
    pub policies: Vec<(ProblemSubject, &'static str)>,
}

impl AddOnObjects {
    /// Keeps an object if it is such a route or policy.
    pub fn add(&mut self, group: &str, subject: ProblemSubject, object: &Value) {
        let add_on = match group {
            "projectcalico.org" | "crd.projectcalico.org" => "Calico",
            "crd.antrea.io" => "Antrea",
            "policy.networking.k8s.io" => "Kubernetes",
            _ => {
                let services = services_behind(group, &subject, object).into_iter();
                self.routes
                    .extend(services.map(|service| (subject.clone(), service)));
                return;
            }
        };
        // Calico does not enforce its staged policies.
        if subject.kind.ends_with("NetworkPolicy") && !subject.kind.starts_with("Staged") {
            let mut subject = subject;
            if subject.kind != "NetworkPolicy" {
                subject.namespace.clear();
            }
            self.policies.push((subject, add_on));
        }
    }
}

/// Returns the Services to which a route sends requests from outside the cluster.
#[must_use]
pub fn services_behind(group: &str, route: &ProblemSubject, object: &Value) -> Vec<NamespacedName> {
    let spec = &object["spec"];
    let below = |list, inner| {
        let items = array_at(spec, list).iter();
        items.flat_map(move |item| array_at(item, inner))
    };
    let references: Vec<_> = match (group, route.kind.as_str()) {
        ("gateway.networking.k8s.io", _) if !is_within_mesh(spec) => {
            below("/rules", "/backendRefs").collect()
        }
        ("route.openshift.io", "Route") => {
            let others = array_at(spec, "/alternateBackends").iter();
            others.chain([&spec["to"]]).collect()
        }
        ("traefik.io" | "traefik.containo.us" | "projectcontour.io", _) => {
            let of_tcp = array_at(spec, "/tcpproxy/services");
            below("/routes", "/services").chain(of_tcp).collect()
        }
        ("networking.istio.io", "VirtualService")
            if array_at(spec, "/gateways")
                .iter()
                .any(|name| name != "mesh") =>
        {
            let lists = ["/http", "/tcp", "/tls"].into_iter();
            lists.flat_map(|list| below(list, "/route")).collect()
        }
        _ => Vec::new(),
    };
    let service = |reference: &Value| {
        let mut labels = str_at(reference, "/destination/host")
            .or_else(|| str_at(reference, "/name"))?
            .split('.');
        let name = labels.next()?;
        let namespace = str_at(reference, "/namespace").or(labels.next());
        let namespace = namespace.unwrap_or(&route.namespace);
        str_at(reference, "/kind")
            .is_none_or(|kind| kind == "Service")
            .then(|| (namespace.to_owned(), name.to_owned()))
    };
    references.into_iter().filter_map(service).collect()
}

/// A route of the Gateway API whose parents are Services only steers calls between workloads.
fn is_within_mesh(spec: &Value) -> bool {
    let parents = array_at(spec, "/parentRefs");
    !parents.is_empty() && parents.iter().all(|parent| parent["kind"] == "Service")
}
