//! HTTPRoutes that a Gateway does not serve. If the Gateway is at fault, all its routes share one
//! problem.

use super::relations::{Fault, RELEASE_GRACE_MS, Relations};
use super::route::{ANSWER_MS_MAX, outage_of_all, was_so_before, workloads_behind};
use super::service::IndirectSymptom;
use super::{Impact, ProblemReason, pluralise};
use picket_core::time::Timestamp;
use picket_inventory::fields::{array_at, str_at};
use picket_inventory::gateway::{HttpRoute, Refusal, Verdict, gateways_of};
use picket_inventory::{Kind, NamespacedName, Object, ProblemSubject};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A controller reports errors while the objects of a release arrive one by one.
const REFUSAL_GRACE_MS: i64 = 20_000;
/// A cloud's load balancer takes minutes to follow an edit, and serves meanwhile.
const PENDING_GRACE_MS: i64 = 5 * 60_000;

pub fn is_lasting(relations: &Relations<'_>, refusal: &Refusal) -> bool {
    let grace_ms = if refusal.is_pending {
        PENDING_GRACE_MS
    } else {
        REFUSAL_GRACE_MS
    };
    relations.now.since_ms(refusal.since) >= grace_ms
}

/// Why a Gateway does not serve a route. The worst sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    /// `None` while the Gateway or its controller may still be changing.
    impact: Option<Impact>,
    since: Timestamp,
    what: String,
    /// True if only the Gateway's conditions show it.
    is_condition: bool,
}

#[derive(Default)]
struct BrokenGateway {
    /// One for each route.
    causes: Vec<Cause>,
    workloads: BTreeSet<ProblemSubject>,
}

#[derive(Default)]
pub struct GatewayFaults(BTreeMap<NamespacedName, BrokenGateway>);

impl GatewayFaults {
    /// Returns the route's own faults, and notes those of its Gateways.
    pub fn check(&mut self, relations: &Relations<'_>, route: &Object) -> Vec<IndirectSymptom> {
        let mut symptoms = Vec::new();
        for key in gateways_of(&route.namespace, &route.fields) {
            let link = Link::new(relations, route, &key);
            let Some(mut cause) = link.edit_of_gateway().or_else(|| link.broken_listener()) else {
                symptoms.extend(link.refused_route());
                continue;
            };
            let workloads = workloads_behind(relations, route, &route.fields);
            let has_never_worked = link.verdict().is_some_and(|own| {
                !own.has_worked
                    && own
                        .refusal
                        .as_ref()
                        .is_some_and(|it| it.since < cause.since)
            });
            if workloads.is_empty() || has_never_worked {
                cause.impact = cause.impact.map(|_| Impact::AtRisk);
            }
            if cause.impact.is_some() {
                let broken = self.0.entry(key.clone()).or_default();
                let is_harmed = cause.impact != Some(Impact::AtRisk);
                broken
                    .workloads
                    .extend(workloads.into_iter().filter(|_| is_harmed));
                broken.causes.push(cause);
            }
        }
        symptoms
    }

    pub fn into_symptoms(self, relations: &Relations<'_>) -> Vec<IndirectSymptom> {
        let symptom = |(key, broken): (NamespacedName, BrokenGateway)| {
            let gateway = ProblemSubject::new(Kind::Gateway.as_str(), &key);
            let routes = pluralise(broken.causes.len(), "route");
            let is_condition = broken.causes.iter().all(|cause| cause.is_condition);
            let cause = broken.causes.into_iter().min()?;
            let what = format!("Gateway {} does not serve {routes}: {}", key.1, cause.what);
            let advice = "Correct its listeners, or move the routes to another Gateway";
            let mut fault = Fault::new(
                gateway.clone(),
                ProblemReason::GatewayNotServing,
                what,
                advice,
            );
            if relations.object(&gateway).is_none() {
                fault.next_step = "Create it again, or move its routes".to_owned().into();
            }
            let mut symptom = match cause.impact? {
                Impact::AtRisk if relations.object(&gateway).is_some() => relations.risk(fault)?,
                impact => fault.of(gateway, impact, cause.since),
            };
            let problem = symptom.alone.as_mut()?;
            problem.affected = Vec::from_iter(broken.workloads);
            problem.facts.is_gateway_condition = is_condition;
            Some(symptom)
        };
        self.0.into_iter().filter_map(symptom).collect()
    }
}

/// A route, and one Gateway that it names.
struct Link<'a> {
    relations: &'a Relations<'a>,
    object: &'a Object,
    route: HttpRoute<'a>,
    key: &'a NamespacedName,
}

impl<'a> Link<'a> {
    fn new(relations: &'a Relations<'a>, object: &'a Object, key: &'a NamespacedName) -> Self {
        let space = relations
            .objects
            .get(Kind::Namespace, "", &object.namespace);
        let route = HttpRoute {
            namespace: &object.namespace,
            fields: &object.fields,
            space: space.map_or(&Value::Null, |space| &space.fields),
        };
        Self {
            relations,
            object,
            route,
            key,
        }
    }

    /// Returns a Gateway, which is `null` if it does not exist; `None` if Picket cannot read it.
    fn gateway(&self, (namespace, name): &NamespacedName) -> Option<&'a Value> {
        let object = self.relations.objects.get(Kind::Gateway, namespace, name);
        let is_known = self
            .relations
            .inventory
            .history
            .covers(Kind::Gateway, namespace);
        let missing = is_known.then_some(&Value::Null);
        object.map(|object| &object.fields).or(missing)
    }

    fn verdict(&self) -> Option<&'a Verdict> {
        let (history, route) = (&self.relations.inventory.history, self.object);
        let admission = history.admission(route.kind, &route.namespace, &route.name)?;
        admission.of_parent(self.key)
    }

    fn was_named_before(&self, at: Timestamp) -> bool {
        was_so_before(self.relations, self.object, at, |version| {
            gateways_of(self.route.namespace, version).contains(self.key)
        })
    }

    fn edit_of_gateway(&self) -> Option<Cause> {
        let gateway = self.gateway(self.key)?;
        let now = self.route.reach_through(self.key, gateway);
        let subject = ProblemSubject::new(Kind::Gateway.as_str(), self.key);
        let (at, lost) = self.relations.last_held(&subject, |earlier| {
            let listeners = self.route.listeners(self.key, earlier);
            let is_needed = |listener: &&Value| self.route.reach(&[*listener]).is_lost_in(&now);
            listeners.into_iter().find(is_needed).cloned()
        })?;
        // The route has outlived that edit, and a later change has shut it out.
        let refusal = self.verdict().and_then(|own| own.refusal.as_ref());
        let is_refused_later = refusal.is_some_and(|own| own.since.since_ms(at) > ANSWER_MS_MAX);
        if is_refused_later || self.edit_of_route() > Some(at) {
            return None;
        }
        // What is left of the route may be all that its owners want.
        if !self.was_named_before(at) || !(now.is_empty() || self.relations.is_recent(at)) {
            return None;
        }
        let name = str_at(&lost, "/name").unwrap_or_default();
        let mut listeners = array_at(gateway, "/spec/listeners").iter();
        let what = match listeners.find(|listener| listener["name"] == name) {
            _ if gateway.is_null() => "it was deleted".to_owned(),
            None => format!("its listener {name} was removed"),
            Some(new) => {
                let fields = ["allowedRoutes", "hostname", "protocol", "port"].into_iter();
                let changed: Vec<_> = fields.filter(|field| new[field] != lost[field]).collect();
                format!(
                    "the {} of its listener {name} changed",
                    changed.join(" and ")
                )
            }
        };
        let is_settled = self.relations.now.since_ms(at) >= RELEASE_GRACE_MS;
        Some(Cause {
            impact: is_settled.then_some(Impact::Down),
            since: at,
            what,
            is_condition: false,
        })
    }

    fn broken_listener(&self) -> Option<Cause> {
        let history = &self.relations.inventory.history;
        let admission = history.admission(Kind::Gateway, &self.key.0, &self.key.1)?;
        let refusal_of = |listener: &Value| admission.of_listener(listener)?.refusal.as_ref();
        let listeners = self.route.listeners(self.key, self.gateway(self.key)?);
        let (working, broken): (Vec<_>, Vec<_>) = listeners
            .into_iter()
            .partition(|own| refusal_of(own).is_none());
        let left = self.route.reach(&working);
        let causes = broken.into_iter().filter_map(|listener| {
            let refusal = refusal_of(listener)?;
            let has_worked =
                admission.of_listener(listener)?.has_worked && self.was_named_before(refusal.since);
            let impact = if has_worked {
                Impact::Down
            } else {
                Impact::AtRisk
            };
            let name = str_at(listener, "/name")?;
            self.route
                .reach(&[listener])
                .is_lost_in(&left)
                .then(|| Cause {
                    impact: is_lasting(self.relations, refusal).then_some(impact),
                    since: refusal.since,
                    what: format!("its listener {name} does not work: {}", refusal.text),
                    is_condition: true,
                })
        });
        causes.min_by_key(|cause| (cause.impact.is_none(), cause.impact))
    }

    /// Returns when an edit of the route shut it out. This needs no status, which a Gateway that
    /// does not exist never writes.
    fn edit_of_route(&self) -> Option<Timestamp> {
        if !self
            .route
            .listeners(self.key, self.gateway(self.key)?)
            .is_empty()
        {
            return None;
        }
        let named = gateways_of(self.route.namespace, self.route.fields);
        let edit = self.relations.last_held(&self.object.subject(), |fields| {
            let earlier = HttpRoute {
                fields,
                ..self.route
            };
            let parents = gateways_of(earlier.namespace, fields).into_iter();
            let mut replaced = parents.filter(|key| key == self.key || !named.contains(key));
            let admits = |key: &NamespacedName| {
                self.gateway(key)
                    .is_some_and(|it| !earlier.listeners(key, it).is_empty())
            };
            replaced.find(admits)
        });
        edit.map(|(at, _)| at)
    }

    fn refused_route(&self) -> Option<IndirectSymptom> {
        let (relations, route, verdict) = (self.relations, self.object, self.verdict()?);
        let refusal = verdict
            .refusal
            .as_ref()
            .filter(|own| is_lasting(relations, own));
        let edited_at = self.edit_of_route();
        let why = match &verdict.refusal {
            _ if refusal.is_none() && edited_at.is_none() => return None,
            Some(refusal) => &refusal.text,
            None if self.gateway(self.key)?.is_null() => "the Gateway does not exist",
            None => "no listener fits its parentRefs, hostnames and namespace",
        };
        let (namespace, name) = self.key;
        let what = format!(
            "HTTPRoute {} is not accepted by Gateway {namespace}/{name}: {why}",
            route.name
        );
        let advice = "Correct its parentRefs and hostnames, or let a listener allow it";
        let fault = Fault::new(
            route.subject(),
            ProblemReason::RouteNotAccepted,
            what,
            advice,
        );
        let refused_at = refusal.filter(|_| verdict.has_worked).map(|own| own.since);
        let workloads = workloads_behind(relations, route, &route.fields);
        match edited_at.or(refused_at).filter(|_| !workloads.is_empty()) {
            Some(since) => outage_of_all(relations, fault, since, workloads),
            None => relations.risk(fault),
        }
    }
}
