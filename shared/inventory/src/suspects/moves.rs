//! Finds the routes whose requests now go to another Service, as after a blue-green switch.

use super::past::Past;
use super::routing::{is_route, routes_in, routes_of, selected};
use crate::{Inventory, Kind, ProblemSubject};
use picket_core::change::ObjectChange;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// The requests of one rule have left a Service. The Services are in the route's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteMove {
    /// The Ingress or HTTPRoute that was edited or deleted.
    pub route: ProblemSubject,
    pub at: Timestamp,
    pub from: String,
    /// The Services that get the requests now. Each has the port that the rule names.
    pub to: BTreeSet<String>,
    /// The workloads that got the requests.
    pub left: Vec<ProblemSubject>,
}

impl Inventory {
    /// Returns the moves after a time that were not taken back.
    #[must_use]
    pub fn route_moves(&self, since: Timestamp) -> Vec<RouteMove> {
        let is_of_route = |change: &ObjectChange| {
            change.at > since && Kind::from_name(&change.object.kind).is_some_and(is_route)
        };
        let changes = self.history.all_changes();
        let namespaces: BTreeSet<_> = changes
            .filter(|change| is_of_route(change))
            .map(|change| change.object.namespace.as_str())
            .collect();
        let mut moves = Vec::new();
        for namespace in namespaces {
            let past = Past::new(&self.history, [namespace].into());
            for step in (0..past.len()).filter(|step| is_of_route(past.change(*step))) {
                moves.extend(moves_in_step(&past, step));
            }
        }
        moves
    }

    /// Returns true if the Services that a route has moved to all have a ready endpoint.
    #[must_use]
    pub fn is_served_after(&self, moved: &RouteMove) -> bool {
        let namespace = &moved.route.namespace;
        moved.to.iter().all(|service| {
            let slices = self.slices.range((namespace.clone(), String::new())..);
            slices
                .take_while(|(key, _)| key.0 == *namespace)
                .any(|(_, slice)| slice.service == *service && slice.ready > 0)
        })
    }
}

fn moves_in_step<'a>(past: &'a Past<'a>, step: usize) -> Vec<RouteMove> {
    let (kind, change) = (past.kind(step), past.change(step));
    let (namespace, name) = (change.object.namespace.as_str(), &change.object.name);
    let subject = |kind: Kind, name: &str| {
        ProblemSubject::new(kind.as_str(), &(namespace.to_owned(), name.to_owned()))
    };
    let (before, now) = (past.before(step), past.now());
    let kept = routes_of(past.before(step + 1).get(kind, namespace, name));
    let mut dropped = routes_of(before.get(kind, namespace, name));
    dropped.retain(|rule| !kept.contains(rule));
    if dropped.is_empty() {
        return Vec::new();
    }
    let (earlier, current) = (routes_in(before, namespace), routes_in(now, namespace));
    let moves = dropped.into_iter().filter_map(|rule| {
        let heirs = rule.heirs(&current);
        let has_moved = !heirs.is_empty()
            && heirs.iter().all(|heir| {
                // The requests of a lost rule fall to a wider one, whose Service does not expect them.
                let is_catch_all = !rule.covers(heir) && earlier.contains(heir);
                heir.service != rule.service
                    && !is_catch_all
                    && heir.backend_port(now, namespace).is_some()
            });
        let service = before.get(Kind::Service, namespace, rule.service);
        let left = selected(before, namespace, service).into_iter();
        has_moved.then(|| RouteMove {
            route: subject(kind, name),
            at: change.at,
            from: rule.service.to_owned(),
            to: heirs.iter().map(|heir| heir.service.to_owned()).collect(),
            left: left.map(|(kind, name, _)| subject(kind, name)).collect(),
        })
    });
    moves.collect()
}
