//! Which listeners of a Gateway take an HTTPRoute, by the rules of the Gateway API. The answer needs
//! no status, so it also holds for earlier versions of the objects.

mod admission;

pub use admission::{Admission, Refusal, Verdict};

use crate::NamespacedName;
use crate::fields::{array_at, selects, str_at};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const GROUP: &str = "gateway.networking.k8s.io";

/// Returns the Gateway that a reference names. A parent may also be a Service of a mesh.
fn gateway_named(namespace: &str, parent: &Value) -> Option<NamespacedName> {
    let is_gateway = parent["group"].as_str().is_none_or(|group| group == GROUP)
        && str_at(parent, "/kind").is_none_or(|kind| kind == "Gateway");
    let name = str_at(parent, "/name").filter(|_| is_gateway)?;
    let namespace = str_at(parent, "/namespace").unwrap_or(namespace);
    Some((namespace.to_owned(), name.to_owned()))
}

/// One version of an HTTPRoute.
#[derive(Copy, Clone)]
pub struct HttpRoute<'a> {
    pub namespace: &'a str,
    pub fields: &'a Value,
    /// The Namespace object; `null` if it is unknown.
    pub space: &'a Value,
}

/// Returns the Gateways that a route names.
#[must_use]
pub fn gateways_of(namespace: &str, route: &Value) -> BTreeSet<NamespacedName> {
    let parents = array_at(route, "/spec/parentRefs").iter();
    parents
        .filter_map(|parent| gateway_named(namespace, parent))
        .collect()
}

impl<'a> HttpRoute<'a> {
    /// Returns the listeners of a Gateway to which the route attaches.
    #[must_use]
    pub fn listeners<'g>(&self, key: &NamespacedName, gateway: &'g Value) -> Vec<&'g Value> {
        let mut parents = Vec::from_iter(array_at(self.fields, "/spec/parentRefs"));
        parents.retain(|parent| gateway_named(self.namespace, parent).as_ref() == Some(key));
        let is_named = |listener: &Value| {
            parents.iter().any(|parent| {
                let fits = |own, theirs| parent.get(own).is_none_or(|it| *it == listener[theirs]);
                fits("sectionName", "name") && fits("port", "port")
            })
        };
        let listeners = array_at(gateway, "/spec/listeners").iter();
        listeners
            .filter(|listener| is_named(listener) && self.is_allowed_by(&key.0, listener))
            .filter(|listener| self.hosts().any(|host| serves_host(listener, host)))
            .collect()
    }

    /// Returns how these listeners serve the route's hosts.
    #[must_use]
    pub fn reach(&self, listeners: &[&Value]) -> Reach {
        let served = self.hosts().filter_map(|host| {
            let own = listeners.iter().filter(|own| serves_host(own, host));
            let has_tls = own.map(|listener| listener["protocol"] == "HTTPS").max()?;
            Some((host.to_owned(), has_tls))
        });
        Reach(served.collect())
    }

    #[must_use]
    pub fn reach_through(&self, key: &NamespacedName, gateway: &Value) -> Reach {
        self.reach(&self.listeners(key, gateway))
    }

    /// A route without names takes every host, for which the empty name stands.
    fn hosts(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let names = array_at(self.fields, "/spec/hostnames");
        let any = names.is_empty().then_some("");
        names.iter().filter_map(Value::as_str).chain(any)
    }

    fn is_allowed_by(&self, gateway_namespace: &str, listener: &Value) -> bool {
        let kinds = array_at(listener, "/allowedRoutes/kinds");
        let namespaces = &listener["allowedRoutes"]["namespaces"];
        matches!(str_at(listener, "/protocol"), Some("HTTP" | "HTTPS"))
            && (kinds.is_empty() || kinds.iter().any(|kind| kind["kind"] == "HTTPRoute"))
            && match str_at(namespaces, "/from").unwrap_or("Same") {
                "All" => true,
                "Same" => self.namespace == gateway_namespace,
                "Selector" => {
                    self.space.is_null()
                        || selects(&namespaces["selector"], &self.space["metadata"]["labels"])
                }
                _ => false,
            }
    }
}

fn serves_host(listener: &Value, host: &str) -> bool {
    let covers = |pattern: &str, name: &str| {
        let suffix = pattern.strip_prefix('*');
        suffix.map_or(pattern == name, |suffix| name.ends_with(suffix))
    };
    str_at(listener, "/hostname")
        .is_none_or(|own| host.is_empty() || covers(own, host) || covers(host, own))
}

/// The hosts of a route that a Gateway serves, and for each whether it does so with TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach(BTreeMap<String, bool>);

impl Reach {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if `later` lacks one of these hosts, or serves it only without TLS. Clients of
    /// plain HTTP can use HTTPS instead, but not the other way round.
    #[must_use]
    pub fn is_lost_in(&self, later: &Self) -> bool {
        let mut hosts = self.0.iter();
        hosts.any(|(host, has_tls)| later.0.get(host) < Some(has_tls))
    }
}
