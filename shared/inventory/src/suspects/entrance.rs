//! The Gateways and ingress classes through which routes get their requests.

use super::routing::{is_called_directly, routes_of, selects};
use super::{Case, Fit, Support, TOLERANCE_MS, is_metadata};
use crate::fields::str_at;
use crate::gateway::{HttpRoute, Verdict, gateways_of};
use crate::{Kind, NamespacedName};
use serde_json::Value;

/// Returns the routes of a kind that led to the target before the change, with their namespaces and
/// names. If the target is the changed Gateway, those are all routes.
fn routes_to_target<'a>(case: &Case<'a>, kind: Kind) -> Vec<(&'a str, &'a str, &'a Value)> {
    let (target, before) = (case.target, case.before);
    if !target.loses_requests || is_called_directly(case) {
        return Vec::new();
    }
    if target.kind == Kind::Gateway && case.changes(target) {
        let all = case.scene.inventory.history.objects().of_kind(kind);
        return all
            .map(|route| (route.namespace.as_str(), route.name.as_str(), &route.fields))
            .collect();
    }
    let (namespace, template) = (target.id.namespace.as_str(), target.template(before));
    let leads_here = |name: &str, route: &Value| {
        let mut backends = routes_of(route).into_iter();
        (target.kind == kind && target.name() == name)
            || backends
                .any(|to| selects(before.get(Kind::Service, namespace, to.service), template))
    };
    let all = before.list(kind, namespace).into_iter();
    all.filter(|(name, route)| leads_here(name, route))
        .map(|(name, route)| (namespace, name, route))
        .collect()
}

/// Fits a change of a Gateway, of a route or of its namespace, after which the Gateway no longer
/// serves the route.
pub(super) fn gateway(case: &Case<'_>) -> Option<Fit> {
    if !matches!(case.kind, Kind::Gateway | Kind::HttpRoute | Kind::Namespace) {
        return None;
    }
    let mut fits = Vec::new();
    for (namespace, name, route) in routes_to_target(case, Kind::HttpRoute) {
        for key in gateways_of(namespace, route) {
            let Some((support, how)) = effect(case, (namespace, name, route), &key) else {
                continue;
            };
            let why = format!("Gateway {} served HTTPRoute {name}, and {how}", key.1);
            fits.push(Fit::new(support, why));
        }
    }
    let fit = fits.into_iter().max_by_key(|fit| fit.support)?;
    let is_of_labels = case.kind == Kind::Namespace;
    Some(fit.of_fields(case.fields().filter(|it| is_metadata(it) == is_of_labels)))
}

fn effect(
    case: &Case<'_>,
    (namespace, name, fields): (&str, &str, &Value),
    key: &NamespacedName,
) -> Option<(Support, &'static str)> {
    let (history, object) = (&case.scene.inventory.history, &case.change.object);
    let version = |moment: super::past::Moment<'_>, key: &NamespacedName| {
        moment.get(Kind::Gateway, &key.0, &key.1).clone()
    };
    let old_gateway = version(case.before, key);
    let old = HttpRoute {
        namespace,
        fields,
        space: case.before.get(Kind::Namespace, "", namespace),
    };
    let new = HttpRoute {
        namespace,
        fields: case.after.get(Kind::HttpRoute, namespace, name),
        space: case.after.get(Kind::Namespace, "", namespace),
    };
    let listeners = old.listeners(key, &old_gateway);
    let follows = |verdict: Option<&Verdict>| {
        let refusal = verdict.and_then(|verdict| verdict.refusal.as_ref());
        refusal.is_some_and(|own| own.since.since_ms(case.change.at).abs() <= TOLERANCE_MS)
            && case.fields().any(|field| !is_metadata(field))
    };
    if case.kind == Kind::HttpRoute {
        if object.namespace != namespace || object.name != name || new.fields.is_null() {
            return None;
        }
        let (before, named) = (
            gateways_of(namespace, fields),
            gateways_of(namespace, new.fields),
        );
        let mut heirs = named
            .iter()
            .filter(|it| *it == key || !before.contains(*it));
        let is_shut_out = |heir: &NamespacedName| {
            history.covers(Kind::Gateway, &heir.0)
                && new.listeners(heir, &version(case.after, heir)).is_empty()
        };
        let admission = history.admission(Kind::HttpRoute, namespace, name)?;
        let is_refused = follows(Some(&admission.references))
            || heirs.any(|heir| {
                (!listeners.is_empty() && is_shut_out(heir)) || follows(admission.of_parent(heir))
            });
        // The relation of routes says more about a backend that is missing.
        let is_missing = |service| case.after.get(Kind::Service, namespace, service).is_null();
        let lacks_service = routes_of(new.fields)
            .iter()
            .any(|to| is_missing(to.service));
        return (is_refused && !lacks_service)
            .then_some((Support::Certain, "the route is now refused"));
    }
    let is_own = match case.kind {
        Kind::Gateway => object.namespace == key.0 && object.name == key.1,
        _ => object.name == namespace,
    };
    if !is_own || listeners.is_empty() || new.fields.is_null() {
        return None;
    }
    let new_gateway = version(case.after, key);
    // Later edits of the route are changes of their own.
    let kept = HttpRoute { fields, ..new }.listeners(key, &new_gateway);
    if new_gateway.is_null() {
        return Some((Support::Certain, "is gone"));
    }
    if old.reach(&listeners).is_lost_in(&old.reach(&kept)) {
        return Some((Support::Certain, "has lost the listener for it"));
    }
    let is_kept = |listener: &&Value| {
        let fields = ["port", "protocol", "tls"];
        let mut kept = kept.iter();
        kept.any(|new| fields.iter().all(|field| new[field] == listener[field]))
    };
    let differs = |field: &&str| old_gateway["spec"][field] != new_gateway["spec"][field];
    let settings = ["gatewayClassName", "addresses", "infrastructure"];
    if listeners.iter().all(is_kept) && !settings.iter().any(differs) {
        return None;
    }
    let admission = history.admission(Kind::Gateway, &key.0, &key.1)?;
    Some(
        if kept.iter().any(|own| follows(admission.of_listener(own))) {
            (Support::Certain, "its listener no longer works")
        } else {
            (Support::Likely, "the change decides where it listens")
        },
    )
}

/// Fits a change after which an Ingress names a class that does not exist.
pub(super) fn ingress_class(case: &Case<'_>) -> Option<Fit> {
    let is_known = case.after.covers(Kind::IngressClass, "");
    if !matches!(case.kind, Kind::Ingress | Kind::IngressClass) || !is_known {
        return None;
    }
    let mut routes = routes_to_target(case, Kind::Ingress).into_iter();
    routes.find_map(|(namespace, name, old)| {
        let new = case.after.get(Kind::Ingress, namespace, name);
        let class = str_at(new, "/spec/ingressClassName")?;
        let earlier = str_at(old, "/spec/ingressClassName");
        let is_own = case.change.object.name
            == if case.kind == Kind::Ingress {
                name
            } else {
                class
            };
        let mut classes = case.before.list(Kind::IngressClass, "").into_iter();
        let is_lost = is_own
            && classes.any(|(known, _)| earlier.is_none_or(|own| own == known))
            && case.after.get(Kind::IngressClass, "", class).is_null();
        let why = format!("Ingress {name} now names the class {class}, which does not exist");
        let fields = case.fields().filter(|field| !is_metadata(field));
        is_lost.then(|| Fit::new(Support::Certain, why).of_fields(fields))
    })
}
