//! Ingresses and HTTPRoutes that name a Service, or a port of it, that does not exist.

use super::relations::{Fault, Relations};
use super::service::IndirectSymptom;
use super::{Impact, ProblemReason};
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;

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

    fn workload(&self, relations: &Relations<'_>, service: &Value) -> Option<ProblemSubject> {
        let mut selected = relations.selected_by(self.namespace, service);
        selected
            .next()
            .filter(|_| self.is_port_of(service))
            .cloned()
    }
}

pub fn find_missing_backends(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let routes = [Kind::Ingress, Kind::HttpRoute].into_iter();
    let routes = routes.flat_map(|kind| relations.objects.of_kind(kind));
    let mut found = Vec::new();
    for route in routes.filter(|route| !route.has_ended()) {
        let backends = backends_of(&route.namespace, &route.fields);
        let missing = backends.iter().filter(|backend| {
            relations
                .inventory
                .history
                .covers(Kind::Service, backend.namespace)
                && !backend
                    .service(relations)
                    .is_some_and(|one| backend.is_port_of(one))
        });
        let symptoms = missing.filter_map(|backend| symptom(relations, route, &backends, backend));
        found.extend(symptoms.min_by_key(|one| one.alone.as_ref().map(|problem| problem.impact)));
    }
    found
}

fn symptom(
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
    let by_route = relations.find_break(&route.subject(), |earlier| {
        // A rule that was added has replaced no backend, although it may have moved some.
        let before = backends_of(&route.namespace, earlier);
        let old = before.iter().find(|old| old.field == *field)?;
        let uses = |among: &[Backend<'_>]| {
            let same = among
                .iter()
                .filter(|one| (one.name, one.port) == (old.name, old.port));
            same.count()
        };
        old.workload(relations, old.service(relations)?)
            .filter(|_| uses(all) < uses(&before))
    });
    let key = (backend.namespace.to_owned(), (*name).to_owned());
    let service = ProblemSubject::new(Kind::Service.as_str(), &key);
    let by_service =
        || relations.find_break(&service, |earlier| backend.workload(relations, earlier));
    match by_route.or_else(by_service) {
        Some(change) => relations.outage(fault, change, Impact::Degraded),
        None => relations.risk(fault),
    }
}
