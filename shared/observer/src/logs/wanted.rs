//! Decides whose logs may explain a harm.

use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use picket_core::wiring::Wiring;
use std::collections::BTreeMap;

/// A harm of this age yields to a newer one.
pub const CHRONIC_MS: i64 = 60 * 60_000;

pub struct Sufferer<'a> {
    pub service: &'a ServiceId,
    pub peer: Option<&'a ServiceId>,
    pub onset: Timestamp,
    pub leaves_work_undone: bool,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Sufferer,
    Dependency,
    OtherClient,
}

#[derive(Copy, Clone, Debug)]
pub struct Interest {
    pub rank: Rank,
    pub onset: Timestamp,
}

/// Returns the most urgent first. Namespaces take turns, so that a storm in one hides no other.
pub fn wanted_workloads<'a>(
    sufferers: &[Sufferer<'_>],
    graph: &ServiceGraph,
    workloads: impl Iterator<Item = (&'a ServiceId, Option<&'a Wiring>)>,
    now: Timestamp,
) -> Vec<(ServiceId, Interest)> {
    if sufferers.is_empty() {
        return Vec::new();
    }
    let workloads = BTreeMap::from_iter(workloads);
    let wiring = |id: &ServiceId| workloads.get(id).copied().flatten();
    let callees = |id: &ServiceId| {
        let hinted = wiring(id).into_iter().flat_map(|one| &one.hinted_callees);
        Vec::from_iter(hinted.cloned().chain(graph.callees(id)))
    };
    let is_chronic = |onset: Timestamp| now.since_ms(onset) >= CHRONIC_MS;
    let add = |to: &mut BTreeMap<ServiceId, Interest>, id: &ServiceId, rank, onset| {
        let known = to.entry(id.clone()).or_insert(Interest { rank, onset });
        known.rank = known.rank.min(rank);
        known.onset = std::cmp::min_by_key(known.onset, onset, |at| (is_chronic(*at), *at));
    };
    let (mut wanted, mut clients_of) = (BTreeMap::new(), BTreeMap::new());
    for one in sufferers {
        add(&mut wanted, one.service, Rank::Sufferer, one.onset);
        for callee in callees(one.service).iter().chain(one.peer) {
            add(&mut wanted, callee, Rank::Dependency, one.onset);
        }
        // A broker shows the backlog, but its clients do the work.
        if one.leaves_work_undone {
            add(&mut clients_of, one.service, Rank::Dependency, one.onset);
        }
    }
    for (id, interest) in &wanted {
        if wiring(id).is_some_and(|one| one.is_stateful) {
            add(&mut clients_of, id, Rank::OtherClient, interest.onset);
        }
    }
    for client in workloads.keys().filter(|_| !clients_of.is_empty()) {
        for interest in callees(client).iter().filter_map(|id| clients_of.get(id)) {
            add(&mut wanted, client, interest.rank, interest.onset);
        }
    }
    wanted.retain(|id, _| workloads.contains_key(id));
    let mut wanted = Vec::from_iter(wanted);
    wanted.sort_by_key(|(_, one)| (is_chronic(one.onset), one.rank));
    let (mut turns, mut ordered) = (BTreeMap::new(), BTreeMap::new());
    for (id, one) in wanted {
        let turn = turns.entry(id.namespace.clone()).or_insert(0_usize);
        *turn += 1;
        ordered.insert((is_chronic(one.onset), *turn, ordered.len()), (id, one));
    }
    ordered.into_values().collect()
}
