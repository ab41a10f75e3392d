//! The rules by which pods attract, repel and spread among each other.

use super::BlockerKind;
use super::model::{Model, Pod};
use super::suitability::Suitability;
use crate::cost::label;
use picket_inventory::fields::{array_at, selects, str_at};
use picket_inventory::{ClusterObjects, Kind, Object, Selectors};
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

/// A set of pods, and the label that says which nodes count as one place.
pub(super) struct Term<'a> {
    /// Empty if each node is its own place.
    topology: &'a str,
    namespaces: Vec<&'a str>,
    selector: Value,
}

impl Term<'_> {
    fn place_of<'n>(&self, node: &'n Object) -> Option<&'n str> {
        match self.topology {
            "" => Some(&node.name),
            key => label(node, key),
        }
    }
}

/// A pod's part in the terms, each of which is a position in [`Model::terms`].
#[derive(Default)]
pub(super) struct Relations<'a> {
    member_of: Vec<usize>,
    avoids: Vec<usize>,
    follows: Vec<usize>,
    spreads: Vec<Spread<'a>>,
    has_host_port: bool,
}

struct Spread<'a> {
    term: usize,
    skew_max: i64,
    /// The places that the scheduler compares; empty if there are fewer than `minDomains`. A drained
    /// node is among them until it is deleted.
    places: Rc<[&'a str]>,
}

impl Relations<'_> {
    pub const fn is_empty(&self) -> bool {
        self.member_of.is_empty()
            && self.avoids.is_empty()
            && self.follows.is_empty()
            && self.spreads.is_empty()
    }

    /// Returns the rule that most likely keeps the pod from another node.
    pub const fn strictest(&self) -> BlockerKind {
        if self.has_host_port {
            BlockerKind::HostPort
        } else if !self.follows.is_empty() {
            BlockerKind::Affinity
        } else if self.avoids.is_empty() && !self.spreads.is_empty() {
            BlockerKind::TopologySpread
        } else {
            BlockerKind::AntiAffinity
        }
    }
}

#[derive(Default)]
struct Terms<'a> {
    all: Vec<Term<'a>>,
    positions: HashMap<String, usize>,
}

impl<'a> Terms<'a> {
    fn add(&mut self, key: String, make: impl FnOnce() -> Term<'a>) -> usize {
        *self.positions.entry(key).or_insert_with(|| {
            self.all.push(make());
            self.all.len() - 1
        })
    }

    /// Adds the term of an affinity or of a spread constraint.
    fn add_rule(&mut self, rule: &'a Value, pod: &'a Object, objects: &'a ClusterObjects) -> usize {
        let mut selector = rule["labelSelector"].clone();
        for key in array_at(rule, "/matchLabelKeys")
            .iter()
            .filter_map(Value::as_str)
        {
            if let Some(value) = label(pod, key).filter(|_| selector.is_object()) {
                selector["matchLabels"][key] = value.into();
            }
        }
        self.add(format!("{} {rule} {selector}", pod.namespace), || {
            let mut namespaces: Vec<_> = array_at(rule, "/namespaces")
                .iter()
                .filter_map(Value::as_str)
                .collect();
            if let Some(wanted) = rule.get("namespaceSelector") {
                let selected = objects
                    .of_kind(Kind::Namespace)
                    .filter(|namespace| selects(wanted, &namespace.fields["metadata"]["labels"]));
                namespaces.extend(selected.map(|namespace| namespace.name.as_str()));
            } else if namespaces.is_empty() {
                namespaces.push(&pod.namespace);
            }
            Term {
                topology: str_at(rule, "/topologyKey").unwrap_or_default(),
                namespaces,
                selector,
            }
        })
    }
}

/// Fills in the terms of a model and the relations of its pods.
pub(super) fn relate<'a>(model: &mut Model<'a>, objects: &'a ClusterObjects) {
    let mut terms = Terms::default();
    let mut known_places = HashMap::<_, Rc<[&str]>>::new();
    let mut all = Vec::new();
    for pod in &model.pods {
        let spec = pod.object.pod_spec();
        let mut required = |kind: &str| -> Vec<usize> {
            let rules = array_at(
                &spec["affinity"][kind],
                "/requiredDuringSchedulingIgnoredDuringExecution",
            );
            rules
                .iter()
                .map(|rule| terms.add_rule(rule, pod.object, objects))
                .collect()
        };
        let mut relations = Relations {
            avoids: required("podAntiAffinity"),
            follows: required("podAffinity"),
            ..Relations::default()
        };
        let spreads = array_at(spec, "/topologySpreadConstraints").iter();
        for rule in spreads.filter(|rule| rule["whenUnsatisfiable"] == "DoNotSchedule") {
            let term = terms.add_rule(rule, pod.object, objects);
            let has_all_nodes = rule["nodeAffinityPolicy"] == "Ignore";
            let places = known_places
                .entry((pod.demands, terms.all[term].topology, has_all_nodes))
                .or_insert_with(|| {
                    let counts = |node: &usize| {
                        has_all_nodes || model.suitability(pod, *node) > Suitability::NotSelected
                    };
                    let places = (0..model.nodes.len())
                        .filter(counts)
                        .filter_map(|node| terms.all[term].place_of(model.nodes[node].object));
                    places.collect::<BTreeSet<_>>().into_iter().collect()
                });
            let has_enough = places.len() as u64 >= rule["minDomains"].as_u64().unwrap_or(1);
            relations.spreads.push(Spread {
                term,
                skew_max: rule["maxSkew"].as_i64().unwrap_or(1),
                places: if has_enough {
                    places.clone()
                } else {
                    Rc::default()
                },
            });
        }
        // Pods with the same port on the host repel each other.
        let on_host = if pod.template.pod_spec()["hostNetwork"] == true {
            "containerPort"
        } else {
            "hostPort"
        };
        for port in pod
            .template
            .containers()
            .flat_map(|container| array_at(container.fields, "/ports"))
        {
            if let Some(number) = port[on_host].as_u64().filter(|number| *number > 0) {
                let key = format!("{number}/{}", str_at(port, "/protocol").unwrap_or("TCP"));
                let term = terms.add(key, || Term {
                    topology: "",
                    namespaces: Vec::new(),
                    selector: Value::Null,
                });
                relations.avoids.push(term);
                relations.member_of.push(term);
                relations.has_host_port = true;
            }
        }
        all.push(relations);
    }
    // A rule without a selector selects no pod.
    let selecting = terms
        .all
        .iter()
        .enumerate()
        .filter(|(_, term)| term.selector.is_object());
    let selectors = Selectors::new(selecting.flat_map(|(position, term)| {
        term.namespaces
            .iter()
            .map(move |namespace| (*namespace, &term.selector, position))
    }));
    for (pod, mut relations) in model.pods.iter_mut().zip(all) {
        let labels = &pod.object.fields["metadata"]["labels"];
        relations
            .member_of
            .extend(selectors.matching(&pod.object.namespace, labels));
        pod.relations = relations;
    }
    model.terms = terms.all;
}

/// The number of pods in one place that have a part in one term.
#[derive(Copy, Clone, Default)]
struct Count {
    members: i64,
    /// The members that have not moved. A follower cannot know where the others will go.
    settled: i64,
    avoiders: i64,
}

/// Where the pods of each term are.
#[derive(Default)]
pub(super) struct Neighbours<'a>(HashMap<(usize, &'a str), Count>);

impl<'a> Neighbours<'a> {
    /// Records that a pod comes to a node, if `change` is 1, or leaves it, if it is -1.
    pub fn count(&mut self, model: &Model<'a>, pod: &Pod<'_>, node: usize, change: i64) {
        let key = |term: &usize| {
            Some((
                *term,
                model.terms[*term].place_of(model.nodes[node].object)?,
            ))
        };
        for key in pod.relations.member_of.iter().filter_map(key) {
            let count = self.0.entry(key).or_default();
            count.members += change;
            count.settled += change * i64::from(pod.home == Some(node));
        }
        for key in pod.relations.avoids.iter().filter_map(key) {
            self.0.entry(key).or_default().avoiders += change;
        }
    }

    /// Returns a test for the nodes on which the other pods allow a pod that has no node.
    pub fn allowing(&self, model: &Model<'a>, pod: &Pod<'a>) -> impl Fn(usize) -> bool {
        let relations = &pod.relations;
        let get = |term: usize, place| self.0.get(&(term, place)).copied().unwrap_or_default();
        let members_max = |spread: &Spread<'a>| {
            let mut counts = spread
                .places
                .iter()
                .map(|place| get(spread.term, place).members);
            let fewest = if counts.any(|count| count == 0) {
                None
            } else {
                spread
                    .places
                    .iter()
                    .map(|place| get(spread.term, place).members)
                    .min()
            };
            fewest.unwrap_or(0) + spread.skew_max
                - i64::from(relations.member_of.contains(&spread.term))
        };
        let bounds: Vec<_> = relations
            .spreads
            .iter()
            .map(|spread| (spread.term, members_max(spread)))
            .collect();
        move |node| {
            let here = |term: &usize| {
                Some(get(
                    *term,
                    model.terms[*term].place_of(model.nodes[node].object)?,
                ))
            };
            relations
                .avoids
                .iter()
                .filter_map(here)
                .all(|count| count.members == 0)
                && relations
                    .member_of
                    .iter()
                    .filter_map(here)
                    .all(|count| count.avoiders == 0)
                && relations
                    .follows
                    .iter()
                    .all(|term| here(term).is_some_and(|count| count.settled > 0))
                && bounds
                    .iter()
                    .all(|(term, max)| here(term).is_some_and(|count| count.members <= *max))
        }
    }
}
