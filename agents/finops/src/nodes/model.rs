//! A cluster's nodes and pods, reduced to what decides where a pod can run.

use super::neighbours::{self, Relations, Term};
use super::suitability::{Demands, Suitability};
use crate::cost::{label, machines};
use crate::pod_size::reserved_with;
use crate::sizing::{Resource, controller_of, key_of};
use picket_core::advice::WorkloadAdvice;
use picket_core::quantity::parse_json_field;
use picket_inventory::fields::{bool_at, is_ready_node, str_at};
use picket_inventory::{ClusterObjects, Kind, Object};
use std::collections::{BTreeSet, HashMap};

/// The first entries of every list of amounts. The other resources that pods request follow.
const BASIC_RESOURCES: [&str; 3] = ["cpu", "memory", "pods"];
const CONTROL_PLANE_LABELS: [&str; 2] = [
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
];

/// An amount of each resource, in thousandths, so that taking and giving back are exact.
pub(super) type Amounts = Vec<i128>;

#[derive(Copy, Clone)]
pub(super) enum Requests {
    Now,
    Advised,
}

pub(super) struct Model<'a> {
    pub nodes: Vec<Node<'a>>,
    pub pods: Vec<Pod<'a>>,
    pub terms: Vec<Term<'a>>,
    pub demands: Vec<Demands<'a>>,
}

pub(super) struct Node<'a> {
    pub object: &'a Object,
    pub allocatable: Amounts,
    pub zone: &'a str,
    pub takes_pods: bool,
    /// Whether it may be named at all.
    pub is_worker: bool,
}

pub(super) struct Pod<'a> {
    pub object: &'a Object,
    /// What a replacement is made from.
    pub template: &'a Object,
    /// `NAMESPACE/KIND/NAME`.
    pub workload: String,
    /// `None` while it waits for a node.
    pub home: Option<usize>,
    /// False for the pod of a DaemonSet or of a file on the node, which ends with its node.
    pub moves: bool,
    pub is_measured: bool,
    sizes: [Amounts; 2],
    /// The position in [`Model::demands`].
    pub demands: usize,
    pub relations: Relations<'a>,
}

impl Pod<'_> {
    pub const fn size(&self, requests: Requests) -> &Amounts {
        &self.sizes[requests as usize]
    }
}

fn thousandths(amount: f64) -> i128 {
    (amount * 1000.0).round() as i128
}

impl<'a> Node<'a> {
    fn new(object: &'a Object, resources: &[&str]) -> Self {
        // An empty node that is starting or broken is no saving.
        let is_ready = is_ready_node(&object.fields);
        let amount = |name: &&str| parse_json_field(&object.fields["status"]["allocatable"][name]);
        Self {
            object,
            allocatable: resources
                .iter()
                .map(|name| amount(name).map_or(0, thousandths))
                .collect(),
            zone: label(object, "topology.kubernetes.io/zone").unwrap_or_default(),
            takes_pods: is_ready && !bool_at(&object.fields, "/spec/unschedulable"),
            is_worker: is_ready
                && CONTROL_PLANE_LABELS
                    .iter()
                    .all(|key| label(object, key).is_none()),
        }
    }
}

impl<'a> Model<'a> {
    pub fn new(
        objects: &'a ClusterObjects,
        advice: impl Iterator<Item = &'a WorkloadAdvice>,
    ) -> Self {
        let advice: HashMap<_, _> = advice
            .map(|advice| (advice.workload.as_str(), advice))
            .collect();
        let running = || objects.of_kind(Kind::Pod).filter(|pod| !pod.has_ended());
        let requested = running()
            .flat_map(Object::containers)
            .filter_map(|container| container.fields["resources"]["requests"].as_object());
        let mut others: BTreeSet<&str> = requested
            .flat_map(|requests| requests.keys().map(String::as_str))
            .collect();
        others.retain(|name| !BASIC_RESOURCES.contains(name));
        let resources: Vec<_> = BASIC_RESOURCES.into_iter().chain(others).collect();
        let nodes: Vec<_> = machines(objects)
            .map(|node| Node::new(node, &resources))
            .collect();
        let positions: HashMap<_, _> = nodes
            .iter()
            .enumerate()
            .map(|(at, node)| (node.object.name.as_str(), at))
            .collect();
        let mut model = Self {
            nodes,
            pods: Vec::new(),
            terms: Vec::new(),
            demands: Vec::new(),
        };
        let mut known_demands = HashMap::new();
        for object in running() {
            let node = str_at(object.pod_spec(), "/nodeName");
            let home = node.and_then(|name| positions.get(name)).copied();
            let owner = objects.workload_of(object);
            let moves = !matches!(controller_of(object), Some(("DaemonSet" | "Node", _)));
            if home.is_none() && (node.is_some() || !moves) {
                continue;
            }
            let workload = <[&str; 3]>::from(key_of(owner)).join("/");
            let advice = advice.get(workload.as_str()).copied();
            // Each pod of a DaemonSet demands another node, and none of them needs a place.
            let demands = if moves {
                Demands::of(object, objects)
            } else {
                Demands::default()
            };
            let demands = *known_demands.entry(demands.key()).or_insert_with(|| {
                model.demands.push(demands.for_nodes(model.nodes.len()));
                model.demands.len() - 1
            });
            let mut containers = advice.into_iter().flat_map(|advice| &advice.containers);
            model.pods.push(Pod {
                object,
                template: objects.template_of(owner),
                workload,
                home,
                moves,
                is_measured: containers.any(|container| container.memory.used.is_some()),
                sizes: [Requests::Now, Requests::Advised]
                    .map(|requests| size_of(object, advice, requests, &resources)),
                demands,
                relations: Relations::default(),
            });
        }
        neighbours::relate(&mut model, objects);
        model
    }

    pub fn suitability(&self, pod: &Pod<'_>, node: usize) -> Suitability {
        self.demands[pod.demands].of_node(node, self.nodes[node].object)
    }
}

fn size_of(
    pod: &Object,
    advice: Option<&WorkloadAdvice>,
    requests: Requests,
    resources: &[&str],
) -> Amounts {
    let amount = |key: &&str| {
        let resource = Resource::BOTH
            .into_iter()
            .find(|resource| resource.key() == *key);
        let resize = |name: &str, now: f64| {
            let container = advice?
                .containers
                .iter()
                .find(|advice| advice.container == name)?;
            let request = resource?.of(container);
            match requests {
                Requests::Advised if request.advised.is_some() => request.advised,
                // A container without a request takes room all the same.
                _ => request.used.filter(|_| now <= 0.0),
            }
        };
        match *key {
            "pods" => 1.0,
            _ => reserved_with(pod, key, |name, now| resize(name, now).unwrap_or(now)),
        }
    };
    resources.iter().map(amount).map(thousandths).collect()
}
