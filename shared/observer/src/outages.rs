//! Finds the workloads around an action's target that are down.

use super::Observer;
use crate::grading::{Outages, WatchedAction, serves_steadily};
use picket_core::ids::ServiceId;
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use std::collections::{BTreeMap, BTreeSet};

/// Returns `start` and all that `next` leads to from there.
fn reachable(
    start: impl IntoIterator<Item = ServiceId>,
    next: impl Fn(&ServiceId) -> Vec<ServiceId>,
) -> BTreeSet<ServiceId> {
    let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(start));
    while let Some(service) = open.pop() {
        if !found.contains(&service) {
            open.extend(next(&service));
            found.insert(service);
        }
    }
    found
}

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Follows both the calls and the hints, because a workload that is down makes no calls.
    pub(super) fn callees_of(&self, caller: &ServiceId) -> Vec<ServiceId> {
        let mut all = self.graph.callees(caller);
        all.extend(self.hinted_callees(caller).into_iter().flatten().cloned());
        all
    }

    /// Returns the workloads that the target calls, directly or through others.
    pub(super) fn dependencies_of(&self, target: &ServiceId) -> BTreeSet<ServiceId> {
        let mut all = reachable([target.clone()], |of| self.callees_of(of));
        all.remove(target);
        all
    }

    pub(super) fn outages_around(&self, target: &ServiceId, watch: &WatchedAction) -> Outages {
        let workloads = || self.known.iter().flat_map(|all| all.services.keys());
        let hinted = |caller: &ServiceId| self.hinted_callees(caller).into_iter().flatten();
        let mut hinted_callers = BTreeMap::<_, Vec<_>>::new();
        for caller in workloads() {
            for callee in hinted(caller) {
                hinted_callers.entry(callee).or_default().push(caller);
            }
        }
        let callees = |of: &ServiceId| self.callees_of(of);
        let callers = |of: &ServiceId| {
            let mut all = self.graph.callers(of);
            let hinted = hinted_callers.get(of).into_iter().flatten();
            all.extend(hinted.map(|&caller| caller.clone()));
            all
        };
        let dependencies = self.dependencies_of(target);
        let mut nearby = reachable(reachable([target.clone()], callers), callees);
        // Without known calls, any workload of the namespace may be a caller.
        if nearby.len() == 1 {
            let neighbours = workloads().filter(|of| of.namespace == target.namespace);
            nearby.extend(neighbours.cloned());
        }
        // A restart is meant to bring these up.
        for client in watch.sufferers.iter().flat_map(|all| &all.down_clients) {
            nearby.remove(client);
        }
        let down = |of: &ServiceId| {
            let (at, pods) = self.pods_of(of)?;
            let is_repaired = of == target || watch.other_workloads.contains(of);
            (!is_repaired && !serves_steadily(&pods, at)).then_some(pods)
        };
        Outages {
            // A dependency that is scaled to zero answers nobody either.
            dependency: dependencies.into_iter().find(|of| down(of).is_some()),
            nearby: nearby
                .into_iter()
                .find(|of| down(of).is_some_and(|pods| pods.desired > 0)),
        }
    }
}
