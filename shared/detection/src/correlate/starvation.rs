//! Tells which failures a starved node explains. Queues grow without bound there, so neither a long
//! delay nor many timeouts show that a workload has a fault of its own.

use super::causes::RECOVERY_MS;
use super::evidence::failing_share;
use super::failure::{Failure, OwnFault};
use super::shared::{Search, UNNAMED_VICTIMS_MIN, median};
use picket_core::anomaly::STARVED_DELAY_MS;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A starved workload still serves some requests, and one that hangs does not.
const HUNG_SHARE: f64 = 0.95;
/// Errors that begin this soon after the delays are their timeouts, however many they are.
const FIRST_TIMEOUTS_MS: std::ops::Range<i64> = -15_000..60_000;

/// For each node, when it began to starve and when that last showed.
#[derive(Clone, Debug, Default)]
pub(super) struct Starvation(BTreeMap<String, (Timestamp, Timestamp)>);

impl Starvation {
    /// Sets [`Failure::is_starved`], also while the victims recover.
    pub fn mark_victims(&mut self, search: &mut Search<'_>) {
        let (now, together_ms) = (search.now, search.together_ms);
        self.0.retain(|_, (_, at)| now.since_ms(*at) <= RECOVERY_MS);
        for (node, load) in &search.around.nodes {
            if let Some(since) = starved_since(node, load.monitored, search) {
                self.0.insert(node.clone(), (since, now));
            }
        }
        for one in &mut search.failures {
            one.is_starved = self.0.iter().any(|(node, (since, shown_at))| {
                let began_with_it = FIRST_TIMEOUTS_MS.contains(&one.onset.since_ms(*since));
                one.runs_on(node)
                    && one.onset.since_ms(*shown_at) <= together_ms
                    && (began_with_it || (one.apart_since.is_none() && !hangs(one)))
                    && one.own < OwnFault::Release
                    && !one.fails_by_itself()
            });
        }
    }
}

/// A node starves if half of its services wait, and several unrelated ones do so without errors.
/// An outage of the DNS or of a dependency would make them fail.
fn starved_since(node: &str, monitored: usize, search: &Search<'_>) -> Option<Timestamp> {
    let mut slow =
        search.select(|one| one.added_delay_ms() >= Some(STARVED_DELAY_MS) && one.runs_on(node));
    let services: usize = slow.iter().map(|one| one.services().len()).sum();
    slow.retain(|one| one.is_only_slow());
    (2 * services >= monitored && search.are_unrelated(&slow, UNNAMED_VICTIMS_MIN))
        .then(|| median(slow.iter().map(|one| one.onset)))?
}

fn hangs(one: &Failure<'_>) -> bool {
    (one.harm.iter()).any(|a| a.peer.is_none() && failing_share(a) >= Some(HUNG_SHARE))
}
