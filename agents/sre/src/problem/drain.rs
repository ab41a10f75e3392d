//! Drains that take workloads down, because their pods find no other node. That is one problem of
//! the node, however many workloads it hits.

use super::relations::Relations;
use super::scheduling::obstacles_of;
use super::{Impact, Problem, ProblemReason, with_reason};
use picket_core::cluster_problem::Advice;
use picket_core::time::Timestamp;
use picket_inventory::fields::{array_at, str_at, timestamp_at};
use picket_inventory::record::{Node, Pod};
use picket_inventory::suspects::node_obstacle;
use picket_inventory::{Kind, Object, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeMap;

/// A pod that is created later than this after a node was closed may well have another origin, such
/// as an autoscaler.
const EVICTION_MS_MAX: i64 = 30 * 60_000;
/// A controller dates a cordon, and may do so after the first eviction.
const CLOCK_TOLERANCE_MS: i64 = 10_000;
/// The summary and the command name this many nodes, which is enough to make room.
const NAMED_NODES_MAX: usize = 10;

/// A node that someone has cordoned, or has given a taint that evicts pods.
struct ClosedNode<'a> {
    object: &'a Object,
    since: Timestamp,
    is_cordoned: bool,
    /// The keys of those taints.
    taints: Vec<&'a str>,
    /// The node without the cordon and those taints.
    reopened: Value,
}

impl<'a> ClosedNode<'a> {
    fn read(relations: &Relations<'_>, object: &'a Object, node: &Node) -> Option<Self> {
        let (mut reopened, mut times, mut taints) = (object.fields.clone(), Vec::new(), Vec::new());
        let mut kept = Vec::new();
        for taint in array_at(&object.fields, "/spec/taints") {
            let lacks_it =
                |old: &Value| (!array_at(old, "/spec/taints").contains(taint)).then_some(());
            let added = relations.last_held(&object.subject(), lacks_it);
            let added_at = added
                .map(|(at, ())| at)
                .or_else(|| timestamp_at(taint, "/timeAdded"));
            // A taint that came with the node has evicted nothing.
            match added_at.filter(|at| taint["effect"] == "NoExecute" && !node.is_new(*at)) {
                Some(at) => {
                    times.push(at);
                    taints.extend(str_at(taint, "/key"));
                }
                None => kept.push(taint.clone()),
            }
        }
        if node.cordoned {
            let was_open = |old: &Value| (old["spec"]["unschedulable"] != true).then_some(());
            let edit = relations.last_held(&object.subject(), was_open);
            let cordoned_at = edit.map(|(at, ())| at).or(node.draining_since);
            times.push(cordoned_at.unwrap_or(node.created));
        }
        let since = times.into_iter().max()?;
        reopened["spec"] = serde_json::json!({ "taints": kept });
        Some(Self {
            object,
            since,
            is_cordoned: node.cordoned,
            taints,
            reopened,
        })
    }

    /// Returns true if only its closing keeps the pod away, and the scheduler says so too.
    fn keeps_out(&self, pod: &Pod, spec: &Value) -> bool {
        node_obstacle(&self.reopened, spec).is_none()
            && node_obstacle(&self.object.fields, spec)
                .is_some_and(|(_, word)| obstacles_of(pod).contains(word))
    }
}

/// Sets [`Problem::node`] of the workloads whose pods a drain has left without a node, and returns
/// a problem for each drain. Nodes that are drained together share the problem of the first.
pub fn blame_drains(
    relations: &Relations<'_>,
    problems: &mut BTreeMap<ProblemSubject, Problem>,
) -> Vec<Problem> {
    let unscheduled: Vec<_> = problems
        .values_mut()
        .filter(|problem| problem.reason == ProblemReason::FailedScheduling)
        .filter(|problem| problem.impact != Impact::AtRisk)
        .collect();
    if unscheduled.is_empty() {
        return Vec::new();
    }
    let nodes = relations.inventory.nodes.iter();
    let closed: Vec<_> = nodes
        .filter_map(|((_, name), node)| {
            ClosedNode::read(
                relations,
                relations.objects.get(Kind::Node, "", name)?,
                node,
            )
        })
        .collect();
    let mut victims = Vec::new();
    for problem in unscheduled {
        if let Some((pod, nodes)) = nodes_lost_by(relations, problem, &closed) {
            victims.push((problem, pod, nodes));
        }
    }
    victims.sort_by_key(|(problem, ..)| problem.since);
    let mut drains: Vec<Problem> = Vec::new();
    // The page of an old drain must not stand for a new outage.
    for together in victims.chunk_by_mut(|(earlier, ..), (later, ..)| {
        later.since.since_ms(earlier.since) <= EVICTION_MS_MAX
    }) {
        let (since, example) = (together[0].0.since, together[0].1);
        let mut nodes: Vec<_> = together
            .iter()
            .flat_map(|(.., nodes)| nodes.iter().copied())
            .collect();
        nodes.sort_by_key(|node| (node.since, node.object.name.clone()));
        nodes.dedup_by_key(|node| node.object.name.clone());
        let first = nodes
            .iter()
            .filter(|node| {
                drains
                    .iter()
                    .all(|drain| drain.workload.name != node.object.name)
            })
            .min_by_key(|node| since.since_ms(node.since).abs() > EVICTION_MS_MAX);
        // A node has one problem, so without another node these workloads keep their own.
        let Some(first) = first else { continue };
        for (problem, ..) in together {
            problem.node = Some(first.object.name.clone());
        }
        drains.push(Problem::new(
            first.object.subject(),
            ProblemReason::NodeDrained,
            Impact::Degraded,
            with_reason(describe(&nodes), obstacles_of(example)),
            advice(&nodes),
            since,
        ));
    }
    drains
}

/// Returns a pod of the workload that waits because of closed nodes, and those nodes.
fn nodes_lost_by<'a, 'n>(
    relations: &Relations<'a>,
    problem: &Problem,
    closed: &'n [ClosedNode<'n>],
) -> Option<(&'a Pod, Vec<&'n ClosedNode<'n>>)> {
    let (inventory, workload) = (relations.inventory, &problem.workload);
    let object = relations.object(workload);
    let fields = object.map_or(&Value::Null, |object| inventory.history.whole(object));
    let spec = fields
        .pointer("/spec/jobTemplate/spec/template/spec")
        .unwrap_or(&fields["spec"]["template"]["spec"]);
    let mut nodes = relations.objects.of_kind(Kind::Node);
    let has_open_node = nodes.any(|node| node_obstacle(&node.fields, spec).is_none());
    // A workload that has not changed loses all its pods only if something takes them away.
    let has_no_other_cause = problem.impact == Impact::Down
        && !inventory
            .nodes
            .values()
            .any(|node| node.has_failed(relations.now));
    // Many clusters always have a cordoned node, which is not why a larger or further pod waits.
    let changed_at = relations
        .changes_of(workload)
        .first()
        .map(|change| change.at);
    let is_cause = |node: &ClosedNode<'_>, pod: &Pod| {
        let after_ms = pod.created.since_ms(node.since);
        let is_replacement = after_ms >= -CLOCK_TOLERANCE_MS
            && changed_at < Some(node.since)
            && (after_ms <= EVICTION_MS_MAX || (node.is_cordoned && has_no_other_cause));
        node.keeps_out(pod, spec) && (is_replacement || (node.is_cordoned && !has_open_node))
    };
    let pods = relations.workloads.get(workload)?.pods.iter().copied();
    let mut waiting = pods.filter(|pod| pod.node.is_empty() && pod.deletion_deadline.is_none());
    waiting.find_map(|pod| {
        let nodes: Vec<_> = closed.iter().filter(|node| is_cause(node, pod)).collect();
        (!nodes.is_empty()).then_some((pod, nodes))
    })
}

fn names<'a>(nodes: &[&ClosedNode<'a>]) -> Vec<&'a str> {
    let named = nodes.iter().take(NAMED_NODES_MAX);
    named.map(|node| node.object.name.as_str()).collect()
}

fn describe(nodes: &[&ClosedNode<'_>]) -> String {
    let subject = match names(nodes).as_slice() {
        [only] => format!("Node {only} is"),
        named if named.len() < nodes.len() => {
            let more = nodes.len() - named.len();
            format!("Nodes {} and {more} more are", named.join(", "))
        }
        named => format!("Nodes {} are", named.join(", ")),
    };
    let state = match nodes.iter().filter(|node| node.is_cordoned).count() {
        0 => "tainted with NoExecute",
        cordoned if cordoned == nodes.len() => "cordoned or drained",
        _ => "cordoned or tainted with NoExecute",
    };
    format!("{subject} {state}, and pods find no other node")
}

fn advice(nodes: &[&ClosedNode<'_>]) -> Advice {
    let mut cordoned = nodes.to_vec();
    cordoned.retain(|node| node.is_cordoned);
    let mut commands = Vec::new();
    if !cordoned.is_empty() {
        commands.push(format!("kubectl uncordon {}", names(&cordoned).join(" ")));
    }
    let tainted = nodes.iter().filter(|node| !node.taints.is_empty());
    for node in tainted.take(NAMED_NODES_MAX) {
        let removals = node.taints.iter().map(|key| format!(" {key}:NoExecute-"));
        let removals: String = removals.collect();
        commands.push(format!("kubectl taint node {}{removals}", node.object.name));
    }
    Advice::new("Add a node, or let the pods back", commands.join(" && "))
}
