//! Ingresses and HTTPRoutes that lead nowhere. One that has worked is an outage until it works
//! again or is deleted.

use super::gateway::{GatewayFaults, is_lasting};
use super::relations::{Fault, RELEASE_GRACE_MS, Relations};
use super::service::IndirectSymptom;
use super::{Impact, ProblemReason};
use picket_core::time::Timestamp;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::suspects::RouteMove;
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeSet;

/// A controller answers an edit within this time.
pub const ANSWER_MS_MAX: i64 = 60_000;

/// A reference to a port of a Service.
struct Backend<'a> {
    field: String,
    namespace: &'a str,
    name: &'a str,
    /// A name or a number.
    port: &'a Value,
}

fn backends_of<'a>(namespace: &'a str, route: &'a Value) -> Vec<Backend<'a>> {
    let mut references = vec![(
        "spec.defaultBackend.service".to_owned(),
        &route["spec"]["defaultBackend"]["service"],
    )];
    for (at, rule) in array_at(route, "/spec/rules").iter().enumerate() {
        for (index, path) in array_at(rule, "/http/paths").iter().enumerate() {
            let field = format!("spec.rules[{at}].http.paths[{index}].backend.service");
            references.push((field, &path["backend"]["service"]));
        }
        for (index, backend) in array_at(rule, "/backendRefs").iter().enumerate() {
            let is_service = str_at(backend, "/kind").is_none_or(|kind| kind == "Service")
                && str_at(backend, "/group").is_none();
            if is_service && backend["weight"] != 0 {
                references.push((format!("spec.rules[{at}].backendRefs[{index}]"), backend));
            }
        }
    }
    let backend = |(field, reference): (String, &'a Value)| {
        let port = &reference["port"];
        let port = port.get("name").or(port.get("number")).unwrap_or(port);
        // The AWS Load Balancer Controller finds such a backend in an annotation.
        (port != "use-annotation").then_some(Backend {
            field,
            namespace: str_at(reference, "/namespace").unwrap_or(namespace),
            name: str_at(reference, "/name")?,
            port,
        })
    };
    references.into_iter().filter_map(backend).collect()
}

impl Backend<'_> {
    fn is_port_of(&self, service: &Value) -> bool {
        let mut ports = array_at(service, "/spec/ports").iter();
        service["spec"]["type"] == "ExternalName"
            || ports.any(|port| port["port"] == *self.port || port["name"] == *self.port)
    }

    fn service<'a>(&self, relations: &Relations<'a>) -> Option<&'a Value> {
        let service = relations
            .objects
            .get(Kind::Service, self.namespace, self.name);
        service.map(|service| &service.fields)
    }

    /// Returns the workloads that get its requests. The route stands for them if there is no
    /// selector, or if their namespace was deleted.
    fn workloads(
        &self,
        relations: &Relations<'_>,
        route: &Object,
        service: &Value,
    ) -> Vec<ProblemSubject> {
        let spec = &service["spec"];
        if !self.is_port_of(service) {
            Vec::new()
        } else if spec["type"] == "ExternalName"
            || spec["selector"].is_null()
            || relations.deleted_namespaces.contains(self.namespace)
        {
            vec![route.subject()]
        } else {
            relations
                .selected_by(self.namespace, service)
                .cloned()
                .collect()
        }
    }

    fn service_subject(&self) -> ProblemSubject {
        let key = (self.namespace.to_owned(), self.name.to_owned());
        ProblemSubject::new(Kind::Service.as_str(), &key)
    }

    fn is_same(&self, other: &Backend<'_>) -> bool {
        (self.namespace, self.name, self.port) == (other.namespace, other.name, other.port)
    }
}

/// Returns the running workloads to which a version of a route leads.
pub fn workloads_behind(
    relations: &Relations<'_>,
    route: &Object,
    version: &Value,
) -> BTreeSet<ProblemSubject> {
    let backends = backends_of(&route.namespace, version).into_iter();
    let behind = backends.filter_map(|backend| {
        Some(backend.workloads(relations, route, backend.service(relations)?))
    });
    behind.flatten().collect()
}

/// Reports a fault as a problem of the first of the workloads that it has cut off.
pub fn outage_of_all(
    relations: &Relations<'_>,
    fault: Fault,
    since: Timestamp,
    workloads: impl IntoIterator<Item = ProblemSubject>,
) -> Option<IndirectSymptom> {
    let mut workloads = workloads.into_iter();
    let mut symptom = relations.outage(fault, (since, workloads.next()?), Impact::Down)?;
    symptom.alone.as_mut()?.affected = workloads.collect();
    Some(symptom)
}

/// Returns true if a route has been as `is_so` requires ever since before `at`. A route that came
/// later has never worked.
pub fn was_so_before(
    relations: &Relations<'_>,
    route: &Object,
    at: Timestamp,
    is_so: impl Fn(&Value) -> bool,
) -> bool {
    let otherwise = relations.last_held(&route.subject(), |old| (!is_so(old)).then_some(()));
    otherwise.is_none_or(|(until, ())| until <= at)
}

pub fn find_broken_routes(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let routes = [Kind::Ingress, Kind::HttpRoute].into_iter();
    let routes = routes.flat_map(|kind| relations.objects.of_kind(kind));
    let is_in_use = |route: &&Object| {
        !route.has_ended() && !relations.deleted_namespaces.contains(&route.namespace)
    };
    let (mut found, mut gateways) = (Vec::new(), GatewayFaults::default());
    for route in routes.filter(is_in_use) {
        let backends = backends_of(&route.namespace, &route.fields);
        let mut missing = Vec::from_iter(&backends);
        missing.retain(|backend| {
            let service = backend.service(relations);
            relations
                .inventory
                .history
                .covers(Kind::Service, backend.namespace)
                && !service.is_some_and(|service| backend.is_port_of(service))
        });
        let mut symptoms: Vec<_> = missing
            .iter()
            .filter_map(|backend| missing_backend(relations, route, &backends, backend))
            .collect();
        if missing.is_empty() {
            symptoms.extend(unresolved_reference(relations, route, &backends));
        }
        let moves = relations.route_moves.iter();
        let moves = moves.filter(|moved| moved.route == route.subject());
        symptoms.extend(moves.filter_map(|moved| move_to_unready_service(relations, moved)));
        symptoms.extend(missing_class(relations, route));
        symptoms.extend(gateways.check(relations, route));
        let impact = |symptom: &IndirectSymptom| symptom.alone.as_ref().map(|own| own.impact);
        found.extend(symptoms.into_iter().min_by_key(impact));
    }
    found.extend(gateways.into_symptoms(relations));
    found
}

fn missing_backend(
    relations: &Relations<'_>,
    route: &Object,
    all: &[Backend<'_>],
    backend: &Backend<'_>,
) -> Option<IndirectSymptom> {
    let Backend {
        field, name, port, ..
    } = backend;
    let missing = match backend.service(relations) {
        Some(_) => format!("port {port} of Service {name}"),
        None => format!("Service {name}"),
    };
    let (kind, advice) = (route.kind.as_str(), "Correct the backend, or create it");
    let what = format!(
        "{kind} {} sends requests to {missing} ({field}), which does not exist",
        route.name
    );
    let fault = Fault::new(route.subject(), ProblemReason::MissingBackend, what, advice);
    let served = |backend: &Backend<'_>, service: &Value| {
        Some(backend.workloads(relations, route, service)).filter(|all| !all.is_empty())
    };
    let is_named = |version: &Value| {
        let mut named = backends_of(&route.namespace, version).into_iter();
        named.any(|other| other.is_same(backend))
    };
    let by_service = relations
        .last_held(&backend.service_subject(), |earlier| {
            served(backend, earlier)
        })
        .filter(|(at, _)| was_so_before(relations, route, *at, is_named));
    let by_route = || {
        relations.last_held(&route.subject(), |earlier| {
            // A rule that was added has replaced no backend, although it may have moved some.
            let before = backends_of(&route.namespace, earlier);
            let old = before.iter().find(|old| old.field == *field)?;
            let uses = |among: &[Backend<'_>]| among.iter().filter(|it| it.is_same(old)).count();
            // The same release may have renamed the Service.
            let renamed = || {
                let held = relations.last_held(&old.service_subject(), |it| served(old, it));
                held.map(|(_, workloads)| workloads)
            };
            let workloads = old.service(relations).and_then(|it| served(old, it));
            workloads
                .or_else(renamed)
                .filter(|_| uses(all) < uses(&before))
        })
    };
    match by_service.or_else(by_route) {
        Some((at, workloads)) => outage_of_all(relations, fault, at, workloads),
        None => relations.risk(fault),
    }
}

/// Reports a route that has left ready pods for Services that have had none since.
fn move_to_unready_service(
    relations: &Relations<'_>,
    moved: &RouteMove,
) -> Option<IndirectSymptom> {
    let (inventory, namespace) = (relations.inventory, moved.route.namespace.as_str());
    let is_unready = |name: &String| {
        let service = inventory
            .services
            .get(&(namespace.to_owned(), name.clone()));
        let behind = relations.backends.get(&(namespace, name.as_str()));
        let mut pods = behind.into_iter().flat_map(|all| all.values().flatten());
        // Pods that failed later are a problem of their own workload.
        service.is_some_and(|service| !service.selector.is_empty())
            && pods.all(|pod| {
                let unready_since = pod.ready.since.unwrap_or(pod.created);
                !pod.is_ready() && unready_since.since_ms(moved.at) <= RELEASE_GRACE_MS
            })
    };
    let is_known = inventory.has_read(Kind::EndpointSlice) && inventory.has_read(Kind::Pod);
    if !is_known || inventory.is_served_after(moved) || !moved.to.iter().all(is_unready) {
        return None;
    }
    let what = format!(
        "{} {} was moved from Service {} to Service {}, which has no ready pod",
        moved.route.kind,
        moved.route.name,
        moved.from,
        moved.to.first()?
    );
    let advice = "Move it back until the new pods are ready";
    let fault = Fault::new(
        moved.route.clone(),
        ProblemReason::MissingBackend,
        what,
        advice,
    );
    let still_serves = |workload: &&ProblemSubject| {
        let group = relations.workloads.get(*workload);
        group.is_some_and(|group| group.ready_pod_count() > 0)
    };
    let left = moved.left.iter().filter(still_serves).cloned();
    outage_of_all(relations, fault, moved.at, left)
}

/// Reports a reference that only the controller can judge, such as one without a ReferenceGrant.
fn unresolved_reference(
    relations: &Relations<'_>,
    route: &Object,
    backends: &[Backend<'_>],
) -> Option<IndirectSymptom> {
    let history = &relations.inventory.history;
    let verdict = &history
        .admission(route.kind, &route.namespace, &route.name)?
        .references;
    let refusal = verdict
        .refusal
        .as_ref()
        .filter(|own| is_lasting(relations, own))?;
    // Some controllers say the same of a Service without pods, which has a reason of its own.
    let has_no_pods = |backend: &Backend<'_>| {
        let mut slices = relations.inventory.slices.iter();
        backend
            .service(relations)
            .is_some_and(|it| it["spec"]["selector"].is_object())
            && !slices.any(|((namespace, _), slice)| {
                namespace == backend.namespace && slice.service == backend.name && slice.ready > 0
            })
    };
    if backends.iter().any(has_no_pods) {
        return None;
    }
    let what = format!(
        "HTTPRoute {} has a reference that its Gateway cannot resolve: {}",
        route.name, refusal.text
    );
    let advice = "Correct the reference, or allow it with a ReferenceGrant";
    let fault = Fault::new(route.subject(), ProblemReason::MissingBackend, what, advice);
    let edit = relations.last_held(&route.subject(), |earlier| {
        let is_other = earlier["spec"]["rules"] != route.fields["spec"]["rules"];
        is_other.then(|| earlier.clone())
    });
    let edit = edit.filter(|(at, _)| refusal.since.since_ms(*at).abs() <= ANSWER_MS_MAX);
    let worked = edit.as_ref().map_or(&route.fields, |(_, earlier)| earlier);
    let before = backends_of(&route.namespace, worked);
    let is_only_added = before.len() < backends.len()
        && before
            .iter()
            .all(|old| backends.iter().any(|new| new.is_same(old)));
    let workloads = workloads_behind(relations, route, worked);
    if verdict.has_worked && !is_only_added && !workloads.is_empty() {
        outage_of_all(relations, fault, refusal.since, workloads)
    } else {
        relations.risk(fault)
    }
}

/// Reports an Ingress that has lost its class. Some controllers need no IngressClass, so one that
/// never had any is not reported.
fn missing_class(relations: &Relations<'_>, route: &Object) -> Option<IndirectSymptom> {
    const CLASS: &str = "/spec/ingressClassName";
    let class = str_at(&route.fields, CLASS)?;
    let classes = || relations.objects.of_kind(Kind::IngressClass);
    if !relations.inventory.history.covers(Kind::IngressClass, "")
        || classes().any(|known| known.name == class)
    {
        return None;
    }
    let key = (String::new(), class.to_owned());
    let subject = ProblemSubject::new(Kind::IngressClass.as_str(), &key);
    let is_named = |version: &Value| str_at(version, CLASS) == Some(class);
    let deleted = relations
        .last_held(&subject, |earlier| earlier.get("spec").map(drop))
        .filter(|(at, ())| was_so_before(relations, route, *at, is_named));
    let (at, ()) = deleted.or_else(|| {
        relations.last_held(&route.subject(), |earlier| {
            let had = |known: &Object| str_at(earlier, CLASS).is_none_or(|own| own == known.name);
            earlier.get("spec").filter(|_| classes().any(had)).map(drop)
        })
    })?;
    let what = format!(
        "Ingress {} names the IngressClass {class} (spec.ingressClassName), which does not exist",
        route.name
    );
    let advice = "Correct the class, or create it";
    let fault = Fault::new(
        route.subject(),
        ProblemReason::RouteNotAccepted,
        what,
        advice,
    );
    outage_of_all(
        relations,
        fault,
        at,
        workloads_behind(relations, route, &route.fields),
    )
}
