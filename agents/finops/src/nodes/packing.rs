//! Moves pods between nodes on paper. Like Kubernetes' scheduler, it prefers the emptiest node.

use super::BlockerKind;
use super::model::{Amounts, Model, Pod, Requests};
use super::neighbours::Neighbours;
use super::suitability::Suitability;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

/// The nodes that stay are filled to this percentage, which leaves room for rollouts.
const FILLED_PERCENT_MAX: i128 = 85;
/// The pods must stay below this percentage in the worst order too. The rest is a margin for the
/// scheduler's other preferences.
const FILLED_PERCENT_AT_WORST: i128 = 95;
/// With fewer workers, one failure stops everything.
const WORKERS_MIN: usize = 2;
/// CPU and memory come first in [`Amounts`]. The other resources may be used up.
const SHARED_RESOURCES: usize = 2;
const MILLION: i128 = 1_000_000;

pub(super) struct Packing<'m, 'a> {
    model: &'m Model<'a>,
    requests: Requests,
    filled_percent: i128,
    used: Vec<Amounts>,
    /// The pods on each node that would need another.
    moving: Vec<Vec<usize>>,
    neighbours: Neighbours<'a>,
    /// The nodes that take pods, each after its load.
    open: BTreeSet<(i128, usize)>,
    open_workers_by_zone: HashMap<&'a str, usize>,
    pub gone: BTreeSet<usize>,
    /// The pods that need nothing but room.
    pub unbound: BTreeSet<usize>,
}

impl<'m, 'a> Packing<'m, 'a> {
    /// Puts each pod on its node. One that has none, or has outgrown it, goes where it fits.
    pub fn new(model: &'m Model<'a>, requests: Requests) -> Self {
        let mut packing = Self {
            model,
            requests,
            filled_percent: 100,
            used: model
                .nodes
                .iter()
                .map(|node| vec![0; node.allocatable.len()])
                .collect(),
            moving: vec![Vec::new(); model.nodes.len()],
            neighbours: Neighbours::default(),
            open: BTreeSet::new(),
            open_workers_by_zone: HashMap::new(),
            gone: BTreeSet::new(),
            unbound: BTreeSet::new(),
        };
        let mut waiting = Vec::new();
        for (position, pod) in model.pods.iter().enumerate() {
            let grows = pod
                .size(requests)
                .iter()
                .zip(pod.size(Requests::Now))
                .any(|(size, now)| size > now);
            match pod.home {
                Some(home) if !(grows && pod.moves) => packing.put(position, home),
                _ => waiting.push(position),
            }
        }
        for node in 0..model.nodes.len() {
            packing.set_gone(node, false);
        }
        for pod in waiting {
            let home = model.pods[pod].home;
            let stays = home.filter(|home| packing.has_room(&model.pods[pod], *home));
            if let Some(node) = stays.or_else(|| packing.place_for(pod)).or(home) {
                packing.put(pod, node);
            }
        }
        packing.filled_percent = FILLED_PERCENT_MAX;
        packing
    }

    /// Drains as many of the candidates as it can, in their order.
    pub fn without_most_of(model: &'m Model<'a>, requests: Requests, candidates: &[usize]) -> Self {
        let mut packing = Self::new(model, requests);
        let mut chosen: Vec<usize> = candidates
            .iter()
            .copied()
            .filter(|node| packing.drain(*node))
            .collect();
        loop {
            let mut worst = Self::new(model, requests);
            let failed = worst.drain_in_worst_order(&chosen);
            if failed.is_empty() {
                return worst;
            }
            // Each node that stays makes room for the others, so only the later half is given up.
            let failed: Vec<_> = chosen
                .iter()
                .copied()
                .filter(|node| failed.contains(node))
                .collect();
            chosen.retain(|node| !failed[failed.len() / 2..].contains(node));
        }
    }

    /// Returns the workers in the order in which they should go.
    pub fn emptiest_first(&self) -> Vec<usize> {
        let nodes = &self.model.nodes;
        let mut workers: Vec<_> = (0..nodes.len())
            .filter(|node| nodes[*node].is_worker)
            .collect();
        workers.sort_by_key(|node| (nodes[*node].takes_pods, self.load(*node)));
        workers
    }

    /// Returns the shares of a node's CPU and memory that these amounts take, added up in millionths.
    fn share(&self, amounts: &Amounts, node: usize) -> i128 {
        let pairs = amounts.iter().zip(&self.model.nodes[node].allocatable);
        pairs
            .take(SHARED_RESOURCES)
            .map(|(amount, all)| amount.saturating_mul(MILLION) / all.max(&1))
            .sum()
    }

    fn load(&self, node: usize) -> i128 {
        self.share(&self.used[node], node)
    }

    fn set_gone(&mut self, position: usize, is_gone: bool) {
        let (node, entry) = (&self.model.nodes[position], (self.load(position), position));
        let workers = self.open_workers_by_zone.entry(node.zone).or_default();
        if is_gone {
            self.gone.insert(position);
            *workers -= usize::from(self.open.remove(&entry) && node.is_worker);
        } else {
            self.gone.remove(&position);
            *workers += usize::from(node.takes_pods && self.open.insert(entry) && node.is_worker);
        }
    }

    fn count(&mut self, pod: usize, node: usize, change: i64) {
        let pod = &self.model.pods[pod];
        let is_open = self.open.remove(&(self.load(node), node));
        for (used, size) in self.used[node].iter_mut().zip(pod.size(self.requests)) {
            *used += size * i128::from(change);
        }
        if is_open {
            self.open.insert((self.load(node), node));
        }
        self.neighbours.count(self.model, pod, node, change);
    }

    fn put(&mut self, pod: usize, node: usize) {
        self.count(pod, node, 1);
        if self.model.pods[pod].moves {
            self.moving[node].push(pod);
        }
    }

    /// Closes a node, and returns the pods that have left it.
    fn evict(&mut self, node: usize) -> Vec<usize> {
        self.set_gone(node, true);
        let pods = std::mem::take(&mut self.moving[node]);
        for &pod in &pods {
            self.count(pod, node, -1);
        }
        pods
    }

    fn has_room(&self, pod: &Pod<'_>, node: usize) -> bool {
        let (used, all) = (&self.used[node], &self.model.nodes[node].allocatable);
        pod.size(self.requests)
            .iter()
            .enumerate()
            .all(|(resource, size)| {
                let percent = if resource < SHARED_RESOURCES {
                    self.filled_percent
                } else {
                    100
                };
                *size == 0 || (used[resource] + size) * 100 <= all[resource] * percent
            })
    }

    fn place_for(&self, position: usize) -> Option<usize> {
        let pod = &self.model.pods[position];
        let is_unbound = self.unbound.contains(&position);
        let is_allowed = self.neighbours.allowing(self.model, pod);
        let suits = |node: usize| {
            self.model.suitability(pod, node) == Suitability::Suitable && is_allowed(node)
        };
        let mut nodes = self.open.iter().map(|(_, node)| *node);
        nodes.find(|node| (is_unbound || suits(*node)) && self.has_room(pod, *node))
    }

    /// Moves a node's pods to other nodes. If one does not fit, changes nothing and returns false.
    pub fn drain(&mut self, node: usize) -> bool {
        let (workers, own) = (&self.open_workers_by_zone, &self.model.nodes[node]);
        // A zone without nodes no longer protects against the failure of another.
        if own.takes_pods
            && (workers[own.zone] <= 1 || workers.values().sum::<usize>() <= WORKERS_MIN)
        {
            return false;
        }
        let mut pods = self.evict(node);
        pods.sort_by_cached_key(|pod| {
            Reverse(self.share(self.model.pods[*pod].size(self.requests), node))
        });
        let mut targets = Vec::new();
        for &pod in &pods {
            let Some(target) = self.place_for(pod) else {
                break;
            };
            self.put(pod, target);
            targets.push(target);
        }
        if targets.len() == pods.len() {
            return true;
        }
        for (pod, target) in pods.iter().zip(targets) {
            self.moving[target].pop();
            self.count(*pod, target, -1);
        }
        for pod in pods {
            self.put(pod, node);
        }
        self.set_gone(node, false);
        false
    }

    /// Drains the nodes at once. The scheduler takes pods as they come, so small ones may spread over
    /// the room that a large or choosy one needs. Returns the nodes whose pods then find none.
    fn drain_in_worst_order(&mut self, nodes: &[usize]) -> BTreeSet<usize> {
        let mut pods = Vec::new();
        for &node in nodes {
            pods.extend(self.evict(node).into_iter().map(|pod| (pod, node)));
        }
        let model = self.model;
        let mut choices = HashMap::new();
        pods.sort_by_cached_key(|(pod, node)| {
            let pod = &model.pods[*pod];
            let suits =
                |(_, node): &&(i128, usize)| model.suitability(pod, *node) == Suitability::Suitable;
            let choices = *choices
                .entry(pod.demands)
                .or_insert_with(|| self.open.iter().filter(suits).count());
            (Reverse(choices), self.share(pod.size(self.requests), *node))
        });
        self.filled_percent = FILLED_PERCENT_AT_WORST;
        let mut failed = BTreeSet::new();
        for (pod, node) in pods {
            match self.place_for(pod) {
                Some(target) => self.put(pod, target),
                None => _ = failed.insert(node),
            }
        }
        self.filled_percent = FILLED_PERCENT_MAX;
        failed
    }

    /// Returns the pods of a node that a rule keeps from all other nodes, or from all that have room.
    pub fn stuck_pods(&mut self, node: usize) -> Vec<(usize, BlockerKind)> {
        let mut stuck = Vec::new();
        for pod in self.moving[node].clone() {
            if self.model.pods[pod].home == Some(node) {
                self.neighbours
                    .count(self.model, &self.model.pods[pod], node, -1);
                stuck.extend(
                    self.why_stuck(&self.model.pods[pod], node)
                        .map(|kind| (pod, kind)),
                );
                self.neighbours
                    .count(self.model, &self.model.pods[pod], node, 1);
            }
        }
        stuck
    }

    fn why_stuck(&self, pod: &Pod<'a>, home: usize) -> Option<BlockerKind> {
        let others = || {
            self.open
                .iter()
                .map(|(_, node)| *node)
                .filter(|node| *node != home)
        };
        let reaches = |least: Suitability| {
            others().filter(move |node| self.model.suitability(pod, *node) >= least)
        };
        others().next()?;
        if reaches(Suitability::WithoutVolume).next().is_none() {
            return Some(BlockerKind::NodeSelector);
        } else if reaches(Suitability::Suitable).next().is_none() {
            return Some(BlockerKind::BoundVolume);
        } else if pod.relations.is_empty() {
            return None;
        }
        let is_allowed = self.neighbours.allowing(self.model, pod);
        let mut with_room = reaches(Suitability::Suitable)
            .filter(|node| self.has_room(pod, *node))
            .peekable();
        let is_stuck = if with_room.peek().is_some() {
            !with_room.any(is_allowed)
        } else {
            !reaches(Suitability::Suitable).any(is_allowed)
        };
        is_stuck.then(|| pod.relations.strictest())
    }
}
