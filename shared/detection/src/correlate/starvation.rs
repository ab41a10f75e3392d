//! Tells which failures a starved node explains. Queues grow without bound there, so neither a long
//! delay nor many timeouts show that a workload has a fault of its own.

use super::causes::RECOVERY_MS;
use super::evidence::failing_share;
use super::failure::{Failure, OwnFault};
use super::shared::{Search, SharedCause, UNNAMED_VICTIMS_MIN};
use picket_core::anomaly::STARVED_DELAY_MS;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A starved workload still serves some requests, and a broken one does not.
const BROKEN_SHARE: f64 = 0.95;

#[derive(Clone, Debug, Default)]
pub(super) struct Starvation {
    /// When each node was last seen to starve.
    nodes: BTreeMap<String, Timestamp>,
    /// When each victim last failed only some requests. At the peak of its queue, it fails them all
    /// for a moment.
    struggling: BTreeMap<ServiceId, Timestamp>,
    /// When each victim was last no slower than the others. A percentile of few requests jumps.
    alike: BTreeMap<ServiceId, Timestamp>,
}

impl Starvation {
    /// Sets [`Failure::is_starved`], also while the victims recover, and [`Failure::stays_down`].
    pub fn mark_victims(&mut self, search: &mut Search<'_>, busy_nodes: &[&SharedCause]) {
        let (now, together_ms) = (search.now, search.together_ms);
        self.nodes.retain(|_, at| now.since_ms(*at) <= RECOVERY_MS);
        (self.struggling).retain(|_, at| now.since_ms(*at) <= 2 * together_ms);
        (self.alike).retain(|_, at| now.since_ms(*at) <= 2 * together_ms);
        // Probes that time out take pods away for a moment, or from several workloads at once.
        let is_down = |one: &Failure<'_>| {
            let lost_at = one.around.lost_pods.get(&one.root);
            lost_at.is_some_and(|at| now.since_ms(*at) > 2 * together_ms)
        };
        let are_many_down = search.are_unrelated(&search.select(is_down), UNNAMED_VICTIMS_MIN);
        for (node, load) in &search.around.nodes {
            if starves(node, load.monitored, search) {
                self.nodes.insert(node.clone(), now);
            }
        }
        for one in &mut search.failures {
            let is_exposed = (self.nodes.iter())
                .any(|(node, at)| one.runs_on(node) && one.onset.since_ms(*at) <= together_ms);
            one.stays_down = is_down(one) && !are_many_down;
            let node = busy_nodes.iter().find(|node| node.has_victim(one));
            let is_alike = node.is_some_and(|node| node.crowd.is_alike(one));
            if is_alike {
                self.alike.insert(one.root.clone(), now);
            }
            let has_peak = !is_alike && one.is_only_slow() && self.alike.contains_key(&one.root);
            one.is_starved = (is_exposed || has_peak) && !self.has_own_fault(one);
            for (service, share) in failing_shares(one) {
                if one.is_starved && share < BROKEN_SHARE {
                    self.struggling.insert(service.clone(), now);
                }
            }
        }
    }

    fn has_own_fault(&self, one: &Failure<'_>) -> bool {
        let is_broken =
            |(service, share)| share >= BROKEN_SHARE && !self.struggling.contains_key(service);
        one.own >= OwnFault::Release
            || one.has_own_evidence
            || one.stays_down
            || one.apart_since.is_some()
            || one.fails_by_itself()
            || failing_shares(one).any(is_broken)
    }
}

/// A node starves if half of its services wait, and several unrelated ones do so without errors.
/// An outage of the DNS or of a dependency would make them fail.
fn starves(node: &str, monitored: usize, search: &Search<'_>) -> bool {
    let mut slow =
        search.select(|one| one.added_delay_ms() >= Some(STARVED_DELAY_MS) && one.runs_on(node));
    let services: usize = slow.iter().map(|one| one.services().len()).sum();
    slow.retain(|one| one.is_only_slow());
    2 * services >= monitored && search.are_unrelated(&slow, UNNAMED_VICTIMS_MIN)
}

fn failing_shares<'a>(one: &Failure<'a>) -> impl Iterator<Item = (&'a ServiceId, f64)> {
    let served = one.harm.iter().filter(|a| a.peer.is_none());
    served.filter_map(|a| Some((&a.service, failing_share(a)?)))
}
