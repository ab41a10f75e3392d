//! Services, Ingresses and HTTPRoutes that lead to a workload.

use super::past::Moment;
use super::target::containers;
use super::{Case, Fit, Support, keys};
use crate::Kind;
use crate::fields::{array_at, str_at};
use serde_json::Value;

/// The fields of a Service that decide from where it can be reached.
const REACH: [&str; 7] = [
    "type",
    "clusterIP",
    "externalIPs",
    "loadBalancerIP",
    "loadBalancerSourceRanges",
    "externalTrafficPolicy",
    "internalTrafficPolicy",
];

pub(super) fn selects(service: &Value, template: &Value) -> bool {
    let (spec, labels) = (&service["spec"], &template["metadata"]["labels"]);
    spec["type"] != "ExternalName"
        && spec["selector"].as_object().is_some_and(|wanted| {
            !wanted.is_empty() && wanted.iter().all(|(key, value)| labels[key] == *value)
        })
}

pub(super) fn selected<'a>(
    moment: Moment<'a>,
    namespace: &'a str,
    service: &Value,
) -> Vec<(Kind, &'a str, &'a Value)> {
    let mut all = moment.workloads(namespace);
    all.retain(|(.., template)| selects(service, template));
    all
}

pub(super) fn declared_ports(template: &Value) -> impl Iterator<Item = &Value> {
    containers(template).flat_map(|container| array_at(container, "/ports"))
}

pub(super) fn protocol(port: &Value) -> &str {
    str_at(port, "/protocol").unwrap_or("TCP")
}

/// Returns the number of a port that is given by number or by name.
pub(super) fn port_number(port: &Value, template: &Value) -> Option<u64> {
    let named = || declared_ports(template).find(|one| one["name"] == *port);
    port.as_u64().or_else(|| named()?["containerPort"].as_u64())
}

/// Returns the port of the pods to which a Service's port leads.
pub(super) fn target_port(port: &Value, template: &Value) -> Option<u64> {
    port_number(port.get("targetPort").unwrap_or(&port["port"]), template)
}

fn declares(template: &Value, number: Option<u64>) -> bool {
    declared_ports(template).any(|port| port["containerPort"].as_u64() == number)
}

/// A port of a Service that led to the workload before the change.
pub(super) struct UsedPort<'a> {
    pub service: &'a str,
    pub port: &'a Value,
    /// False if it is a guess that requests come this way.
    pub is_known: bool,
}

/// Returns the ports that the failing requests may use. Hosts, if known, rule the others out.
pub(super) fn used_ports<'a>(case: &Case<'a>) -> Vec<UsedPort<'a>> {
    let (target, mut all, mut called) = (case.target, Vec::new(), Vec::new());
    let mut services = case.before.list(Kind::Service, &target.id.namespace);
    services.retain(|(_, service)| selects(service, target.template(case.before)));
    for &(service, object) in &services {
        let ports = array_at(object, "/spec/ports");
        for port in ports {
            let used = |is_known| UsedPort {
                service,
                port,
                is_known,
            };
            let is_main = services.len() == 1 || service == target.name();
            all.push(used(is_main && ports.len() == 1));
            for call in &case.scene.called {
                if call.namespace == target.id.namespace
                    && call.name == service
                    && call.port.is_none_or(|number| port["port"] == number)
                {
                    called.push(used(call.port.is_some() || ports.len() == 1));
                }
            }
        }
    }
    if called.is_empty() { all } else { called }
}

/// Fits a change of a Service, or of the labels or ports of the pods, that cuts the way to them.
pub(super) fn service(case: &Case<'_>) -> Option<Fit> {
    let is_service = case.kind == Kind::Service && case.is_in_namespace();
    if !case.target.loses_requests || !(is_service || case.changes(case.target)) {
        return None;
    }
    let mut ports = used_ports(case);
    ports.retain(|used| !is_service || used.service == case.change.object.name);
    let fits: Vec<_> = (ports.iter())
        .filter_map(|used| Some((cut(case, used)?, used)))
        .collect();
    let is_all = fits.len() == ports.len();
    let weighed = fits.into_iter().map(|((support, how), used)| {
        let is_sure = used.is_known
            || (is_all && used.service == case.target.name())
            || (!case.target.is_callee && case.scene.failing.reason.is_some());
        let limit = if is_sure { support } else { Support::Opaque };
        let why = format!("Service {} {how}", used.service);
        Fit::new(support.min(limit), why)
    });
    // The API server assigns addresses, so they follow the other fields.
    let fields = case.fields().filter(|field| {
        is_service
            && !super::is_metadata(field)
            && !keys(field).any(|key| key.starts_with("clusterIP") || key == "healthCheckNodePort")
    });
    Some(weighed.max_by_key(|fit| fit.support)?.of_fields(fields))
}

fn cut(case: &Case<'_>, used: &UsedPort<'_>) -> Option<(Support, String)> {
    let (namespace, name) = (&case.target.id.namespace, case.target.name());
    let old = case.before.get(Kind::Service, namespace, used.service);
    let new = case.after.get(Kind::Service, namespace, used.service);
    let old_pod = case.target.template(case.before);
    let new_pod = case.target.template(case.after);
    if new.is_null() {
        return Some((Support::Certain, format!("led to {name}, and is gone")));
    }
    if new_pod.is_null() {
        return None;
    }
    let mut others = selected(case.after, namespace, new);
    others.retain(|(kind, other, _)| {
        case.after.get(*kind, namespace, other)["spec"]["replicas"] != 0 && *other != name
    });
    let reaches = |pod| declares(pod, target_port(used.port, pod));
    if !selects(new, new_pod) {
        let how = format!("no longer selects the pods of {name}");
        return match others.first() {
            None => Some((Support::Certain, how)),
            // After a switch from blue to green, the old workload is meant to get no requests.
            Some((.., pod)) if !case.target.is_callee && reaches(pod) => None,
            Some((_, other, _)) => Some((Support::Likely, format!("{how}, but those of {other}"))),
        };
    }
    let number = &used.port["port"];
    let is_same = |port: &&Value| port["port"] == *number && protocol(port) == protocol(used.port);
    let Some(port) = array_at(new, "/spec/ports").iter().find(is_same) else {
        let how = format!("no longer has port {number}/{}", protocol(used.port));
        return Some((Support::Certain, format!("{how}, which led to {name}")));
    };
    let (from, to) = (target_port(used.port, old_pod), target_port(port, new_pod));
    let was_declared = declares(old_pod, from);
    if from.is_some() && !declares(new_pod, to) && (from != to || was_declared) {
        // A program can listen on a port that its pod does not declare.
        let support = match to {
            None => Support::Certain,
            Some(_) if from != to && declares(new_pod, from) => Support::Certain,
            Some(_) => Support::Likely,
        };
        let to = port.get("targetPort").unwrap_or(number);
        let how = format!("sends requests to port {to}, which the pods of {name} do not declare");
        return Some((support, how));
    }
    if from != to && (was_declared || !declares(new_pod, to)) {
        let how = format!("sends requests to another port of {name}");
        return Some((Support::Likely, how));
    }
    if let Some((_, other, pod)) = others.iter().find(|(.., pod)| !selects(old, pod)) {
        let is_wrong = was_declared && !reaches(pod);
        let support = if is_wrong {
            Support::Certain
        } else {
            Support::Likely
        };
        return Some((support, format!("now also selects the pods of {other}")));
    }
    // A Service that is created again gets a new address, which callers look up.
    let differs = |key: &&&str| match **key {
        "clusterIP" => (old["spec"][**key] == "None") != (new["spec"][**key] == "None"),
        "type" => old["spec"]["type"] != new["spec"]["type"] && !used.port["nodePort"].is_null(),
        key => old["spec"][key] != new["spec"][key],
    };
    let has_moved = !used.port["nodePort"].is_null() && used.port["nodePort"] != port["nodePort"];
    let key = (REACH.iter().find(differs)).or(has_moved.then_some(&"nodePort"))?;
    let how = format!("leads to {name}, and its {key} decides who can reach it");
    Some((Support::Opaque, how))
}

/// Which requests an Ingress or HTTPRoute sends to which Service.
#[derive(PartialEq)]
pub(super) struct Route<'a> {
    /// Empty for every host.
    pub host: &'a str,
    path: &'a str,
    is_exact: bool,
    pub service: &'a str,
    /// A number or a name.
    port: &'a Value,
}

impl Route<'_> {
    pub fn covers(&self, other: &Route<'_>) -> bool {
        let rest = other.path.strip_prefix(self.path.trim_end_matches('/'));
        (self.host.is_empty() || self.host == other.host)
            && if self.is_exact {
                other.is_exact && self.path == other.path
            } else {
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
    }

    /// Returns the routes among `all` that get this one's requests.
    pub fn heirs<'r, 'a>(&self, all: &'r [Route<'a>]) -> Vec<&'r Route<'a>> {
        let rivals = || all.iter().filter(|one| one.covers(self));
        let weight = |one: &Route<'_>| (!one.host.is_empty(), one.path.len(), one.is_exact);
        let best = rivals().map(weight).max();
        rivals().filter(|one| Some(weight(one)) == best).collect()
    }

    pub fn backend_port(&self, moment: Moment<'_>, namespace: &str) -> Option<u64> {
        let service = moment.get(Kind::Service, namespace, self.service);
        let is_meant = |port: &&Value| port["port"] == *self.port || port["name"] == *self.port;
        array_at(service, "/spec/ports").iter().find(is_meant)?["port"].as_u64()
    }
}

pub(super) fn is_route(kind: Kind) -> bool {
    matches!(kind, Kind::Ingress | Kind::HttpRoute)
}

pub(super) fn routes_of<'a>(object: &'a Value) -> Vec<Route<'a>> {
    let mut routes = Vec::new();
    let mut add = |host: &'a Value, path: &'a Value, path_type: &Value, backend: &'a Value| {
        let port = &backend["port"];
        routes.extend(str_at(backend, "/name").map(|service| Route {
            host: host.as_str().unwrap_or_default(),
            path: path.as_str().unwrap_or("/"),
            is_exact: path_type == "Exact",
            service,
            port: port.get("number").or(port.get("name")).unwrap_or(port),
        }));
    };
    let none = &Value::Null;
    let or_any = |list: &'a [Value]| list.iter().chain(list.is_empty().then_some(none));
    add(
        none,
        none,
        none,
        &object["spec"]["defaultBackend"]["service"],
    );
    for rule in array_at(object, "/spec/rules") {
        for path in array_at(rule, "/http/paths") {
            let backend = &path["backend"]["service"];
            add(&rule["host"], &path["path"], &path["pathType"], backend);
        }
        for backend in array_at(rule, "/backendRefs")
            .iter()
            .filter(|one| one["weight"] != 0)
        {
            for host in or_any(array_at(object, "/spec/hostnames")) {
                for path in or_any(array_at(rule, "/matches")).map(|one| &one["path"]) {
                    add(host, &path["value"], &path["type"], backend);
                }
            }
        }
    }
    routes
}

pub(super) fn routes_in<'a>(moment: Moment<'a>, namespace: &'a str) -> Vec<Route<'a>> {
    let kinds = [Kind::Ingress, Kind::HttpRoute].into_iter();
    let objects = kinds.flat_map(|kind| moment.list(kind, namespace));
    objects.flat_map(|(_, object)| routes_of(object)).collect()
}

/// A caller that names the workload's Service does not depend on a route.
pub(super) fn is_called_directly(case: &Case<'_>) -> bool {
    let namespace = case.target.id.namespace.as_str();
    case.scene.called.iter().any(|call| {
        let service = case.before.get(Kind::Service, namespace, &call.name);
        call.namespace == namespace && selects(service, case.target.template(case.before))
    })
}

/// Fits a change after which requests from outside no longer come to the workload's Service.
pub(super) fn route(case: &Case<'_>) -> Option<Fit> {
    let is_routing = is_route(case.kind) || case.kind == Kind::Service;
    if !is_routing || !case.is_in_namespace() || !case.target.loses_requests {
        return None;
    }
    let (namespace, name) = (case.target.id.namespace.as_str(), case.target.name());
    let template = case.target.template(case.before);
    let leads_here = |moment: Moment<'_>, route: &Route<'_>| {
        selects(
            moment.get(Kind::Service, namespace, route.service),
            template,
        ) && route.backend_port(moment, namespace).is_some()
    };
    if is_called_directly(case) {
        return None;
    }
    let (old, new) = (
        routes_in(case.before, namespace),
        routes_in(case.after, namespace),
    );
    let mut fits = Vec::new();
    for route in old.iter().filter(|route| leads_here(case.before, route)) {
        let heirs = route.heirs(&new);
        let is_broken = |one: &&Route<'_>| one.backend_port(case.after, namespace).is_none();
        let mut added = new
            .iter()
            .filter(|one| route.covers(one) && !old.contains(one));
        let is_kept = |one: &&Route<'_>| {
            leads_here(case.after, one)
                && (one.service != route.service
                    || one.backend_port(case.after, namespace)
                        == route.backend_port(case.before, namespace))
        };
        let (support, how) = if heirs.is_empty() {
            (Support::Certain, "now match no route".to_owned())
        } else if heirs.iter().all(is_broken) {
            let (service, port) = (heirs[0].service, heirs[0].port);
            let how = format!("now go to port {port} of Service {service}, which does not exist");
            (Support::Certain, how)
        } else if !heirs.iter().any(is_kept) {
            let (service, port) = (heirs[0].service, heirs[0].port);
            (
                Support::Likely,
                format!("now go to port {port} of Service {service}"),
            )
        } else if let Some(one) = added.find(|one| !leads_here(case.after, one)) {
            let support = if is_broken(&one) {
                Support::Likely
            } else {
                Support::Weak
            };
            (support, format!("now partly go to Service {}", one.service))
        } else {
            continue;
        };
        let why = format!(
            "requests for {}{} went to {name}, and {how}",
            route.host, route.path
        );
        fits.push(Fit::new(support, why));
    }
    let (old, new) = case.versions();
    if !new.is_null()
        && routes_of(old)
            .iter()
            .any(|one| leads_here(case.before, one))
    {
        let settings =
            Vec::from_iter(
                case.fields()
                    .filter(|field| match Vec::from_iter(keys(field))[..] {
                        ["metadata", "annotations", key] => key.contains("ingress"),
                        ["spec", "ingressClassName" | "tls" | "parentRefs", ..] => true,
                        _ => false,
                    }),
            );
        if !settings.is_empty() {
            let is_annotated = settings.iter().all(|field| super::is_metadata(field));
            let support = if is_annotated {
                Support::Opaque
            } else {
                Support::Likely
            };
            let why = format!("it routes to {name}, and the change decides how it is served");
            fits.push(Fit::new(support, why).of_fields(settings));
        }
    }
    fits.into_iter()
        .min_by_key(|fit| std::cmp::Reverse(fit.support))
}
