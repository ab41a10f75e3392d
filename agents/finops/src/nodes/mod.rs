//! Finds the nodes that could go, by moving their pods to other nodes on paper. Where it cannot tell
//! that a pod may move, the node stays.

mod blockers;
mod model;
mod neighbours;
mod packing;
mod suitability;
#[cfg(test)]
mod tests;

pub use blockers::{Blocker, BlockerKind};

use crate::cost::NodeSize;
use crate::price::{Monthly, Prices};
use model::{Model, Requests};
use packing::Packing;
use picket_agent_runtime::workloads_and;
use picket_core::advice::WorkloadAdvice;
use picket_inventory::{ClusterObjects, Kind, pluralise};
use std::collections::BTreeSet;

/// Without one of these kinds, no node is named.
pub(crate) const NEEDED_KINDS: &[Kind] =
    workloads_and![Kind::Node, Kind::Namespace, Kind::PodDisruptionBudget];
/// The kinds that the advice and the search for nodes read.
pub const KINDS: &[Kind] = workloads_and![
    Kind::Node,
    Kind::Namespace,
    Kind::PodDisruptionBudget,
    Kind::PersistentVolumeClaim,
    Kind::PersistentVolume,
    Kind::HorizontalPodAutoscaler,
    Kind::VerticalPodAutoscaler,
    Kind::LimitRange,
    Kind::ResourceQuota
];
pub const HOW_TO_REMOVE: &str = "Let the cluster's autoscaler remove the nodes, or cordon all of them and then drain them. \
    Daily peaks, the minimums of node pools and commitments may lower the saving";

/// The nodes that could go. Each list holds for all its nodes together.
#[derive(Clone, Debug)]
pub struct RemovableNodes {
    /// The number of nodes that are billed as machines.
    pub total: usize,
    pub now: Vec<String>,
    pub after_advice: Vec<String>,
    /// Those of both lists that an autoscaler would keep, so that a person must drain them.
    pub drain_by_hand: Vec<String>,
    pub saving_now: Monthly,
    pub saving_after_advice: Monthly,
    /// The further nodes that have a blocker. Those that could go without it come first.
    pub kept: Vec<KeptNode>,
    /// The workloads that count with today's requests, because their usage is unknown.
    pub unmeasured: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct KeptNode {
    pub name: String,
    pub cost: Monthly,
    /// Whether its pods would find room after the advice, once all its blockers are gone.
    pub could_go: bool,
    pub blockers: Vec<Blocker>,
}

impl RemovableNodes {
    /// Searches with today's requests, and with the advised ones.
    ///
    /// # Errors
    /// Returns what is missing if the nodes may look emptier than they are.
    pub fn find<'a>(
        objects: &'a ClusterObjects,
        advice: impl Iterator<Item = &'a WorkloadAdvice>,
        prices: &Prices,
    ) -> Result<Self, String> {
        if !objects.has_all_namespaces {
            return Err("Picket reads only some namespaces".to_owned());
        }
        if let Some(why) = NEEDED_KINDS
            .iter()
            .find_map(|kind| objects.why_unknown(*kind))
        {
            return Err(why);
        }
        let model = Model::new(objects, advice);
        let [mut blockers, mut switchovers] = blockers::of_nodes(&model, objects);
        let mut order = Packing::new(&model, Requests::Now).emptiest_first();
        let mut movable: Vec<usize> = order
            .iter()
            .copied()
            .filter(|node| blockers[*node].is_empty())
            .collect();
        let now = Packing::without_most_of(&model, Requests::Now, &movable).gone;
        // A team that removes nodes today should not have to bring them back.
        movable.sort_by_key(|node| !now.contains(node));
        let mut packing = Packing::without_most_of(&model, Requests::Advised, &movable);
        let after_advice = packing.gone.clone();
        order.retain(|node| !after_advice.contains(node));
        let mut unbound = BTreeSet::new();
        for &node in &order {
            for (pod, kind) in packing.stuck_pods(node) {
                unbound.insert(pod);
                blockers[node].push(Blocker::of_pod(kind, &model.pods[pod]));
            }
        }
        packing.unbound = unbound;
        let size = |node: &usize| NodeSize::of(model.nodes[*node].object);
        let name = |node: &usize| model.nodes[*node].object.name.clone();
        let mut kept = Vec::new();
        for node in order {
            let mut own = std::mem::take(&mut blockers[node]);
            if !own.is_empty() {
                // Without its other blockers, the node would still wait for these.
                own.append(&mut switchovers[node]);
                own.sort();
                own.dedup();
                kept.push(KeptNode {
                    name: name(&node),
                    cost: prices.node(&size(&node)),
                    could_go: packing.drain(node),
                    blockers: own,
                });
            }
        }
        kept.sort_by_key(|node| !node.could_go);
        let cost = |nodes: &BTreeSet<usize>| {
            prices.node(
                &nodes
                    .iter()
                    .map(size)
                    .fold(NodeSize::default(), NodeSize::plus),
            )
        };
        let left_now = blockers::left_by_autoscaler(&model, Requests::Now);
        let left_later = blockers::left_by_autoscaler(&model, Requests::Advised);
        let by_hand = now.union(&after_advice).filter(|node| {
            let left = if now.contains(*node) {
                &left_now
            } else {
                &left_later
            };
            left.contains(*node)
        });
        let unmeasured = model.pods.iter().filter(|pod| !pod.is_measured);
        let unmeasured: BTreeSet<_> = unmeasured.map(|pod| &pod.workload).collect();
        Ok(Self {
            total: model.nodes.len(),
            now: now.iter().map(name).collect(),
            after_advice: after_advice.iter().map(name).collect(),
            drain_by_hand: by_hand.map(name).collect(),
            saving_now: cost(&now),
            saving_after_advice: cost(&after_advice),
            kept,
            unmeasured: unmeasured.into_iter().cloned().collect(),
        })
    }

    #[must_use]
    pub fn headline(&self) -> String {
        format!(
            "{} of {} could go now, which saves {:.2} {} a month. After the advice, {} could go, which saves {}",
            self.now.len(),
            pluralise(self.total, "node"),
            self.saving_now.value(),
            self.saving_now.currency,
            self.after_advice.len(),
            self.saving_after_advice
        )
    }

    /// Returns the sentences that follow the headline.
    #[must_use]
    pub fn details(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (when, names) in [("Now", &self.now), ("After the advice", &self.after_advice)] {
            if !names.is_empty() {
                lines.push(format!("{when}: {}", names.join(", ")));
            }
        }
        if !self.drain_by_hand.is_empty() {
            lines.push(format!(
                "By default, an autoscaler keeps a node that is half full or runs a primary of CloudNativePG, so drain these yourself: {}",
                self.drain_by_hand.join(", ")
            ));
        }
        if let Some(first) = self.kept.first() {
            let further = self.kept.iter().filter(|node| node.could_go);
            let saving = Monthly {
                amount: further.clone().map(|node| node.cost.amount).sum(),
                ..first.cost
            };
            let gain = match further.count() {
                0 => "Other nodes lack room for their pods too".to_owned(),
                count => format!("Without them, {count} more could go, which saves {saving}"),
            };
            lines.push(format!(
                "Blockers keep {}. {gain}",
                pluralise(self.kept.len(), "node")
            ));
        }
        lines
    }
}

impl KeptNode {
    #[must_use]
    pub fn reasons(&self) -> Vec<String> {
        self.blockers.iter().map(ToString::to_string).collect()
    }

    #[must_use]
    pub fn fixes(&self) -> String {
        let mut fixes: Vec<_> = self.blockers.iter().map(Blocker::fix).collect();
        fixes.dedup();
        fixes.join(". ")
    }
}
