//! Tells which failures a starved node explains. Queues grow without bound there, so neither a long
//! delay nor many timeouts show that a workload has a fault of its own.

use super::causes::RECOVERY_MS;
use super::evidence::failing_share;
use super::failure::{Failure, OwnFault};
use super::shared::{Search, UNNAMED_VICTIMS_MIN};
use picket_core::anomaly::STARVED_DELAY_MS;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A starved workload still serves some requests, and a broken one does not.
const BROKEN_SHARE: f64 = 0.95;

/// When each node was last seen to starve.
#[derive(Clone, Debug, Default)]
pub(super) struct Starvation(BTreeMap<String, Timestamp>);

impl Starvation {
    /// Sets [`Failure::is_starved`], also while the victims recover.
    pub fn mark_victims(&mut self, search: &mut Search<'_>) {
        let (now, together_ms) = (search.now, search.together_ms);
        self.0.retain(|_, at| now.since_ms(*at) <= RECOVERY_MS);
        for (node, load) in &search.around.nodes {
            if starves(node, load.monitored, search) {
                self.0.insert(node.clone(), now);
            }
        }
        for one in &mut search.failures {
            let is_exposed = (self.0.iter())
                .any(|(node, at)| one.runs_on(node) && one.onset.since_ms(*at) <= together_ms);
            one.is_starved = is_exposed && !has_own_fault(one);
        }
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

fn has_own_fault(one: &Failure<'_>) -> bool {
    one.own >= OwnFault::Release
        || one.apart_since.is_some()
        || one.fails_by_itself()
        || (one.harm.iter()).any(|a| a.peer.is_none() && failing_share(a) >= Some(BROKEN_SHARE))
}
