//! Distinguishes problems that predate Picket's first scan of a cluster from later ones. Picket
//! pages an operator only for later ones.

use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::{BTreeMap, BTreeSet};

/// The bus deletes values after a week, so the observer republishes the time of the first scan
/// every day.
const REPUBLISH_INTERVAL_MS: i64 = 24 * 60 * 60_000;
/// A crash loop shows its worst within this time, because its pods restart every five minutes. An old
/// problem that becomes worse later is a new one.
const SWING_MS: i64 = 10 * 60_000;

/// The time when Picket first scanned a cluster. The bus keeps it across restarts of the observer.
#[derive(Debug, Default)]
pub(super) struct FirstScan {
    /// `None` until the observer has read the bus.
    at: Option<Timestamp>,
    published_at: Option<Timestamp>,
    /// For each current problem, whether it began before Picket's first scan.
    decided: BTreeMap<ServiceId, bool>,
    /// The current problems that the reader found when it started.
    found_at_start: BTreeSet<ServiceId>,
    /// The worst impact of each old problem, and when this observer found it.
    worst: BTreeMap<ServiceId, (Impact, Timestamp)>,
}

impl FirstScan {
    /// Decides for each new problem whether it began before Picket's first scan. `earlier` returns
    /// the decision of an earlier observer if that observer left an incident open for the workload.
    /// `oldest` is the time of the oldest incident on the bus, which is used if the bus has no time
    /// of the first scan.
    pub async fn update<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        problems: &[ClusterProblem],
        earlier: impl Fn(&ServiceId) -> Option<bool>,
        oldest: Option<Timestamp>,
        now: Timestamp,
    ) -> PortResult<()> {
        let topic = || topics::FIRST_SCAN.of(cluster);
        let mut is_first = false;
        let at = match self.at {
            Some(at) => at,
            None => {
                let known = topic().get_new(bus, &mut 0).await?.or(oldest);
                is_first = known.is_none();
                // If a clock that was ahead has written it, every problem would count as old.
                known.map_or(now, |known| known.min(now))
            }
        };
        if self
            .published_at
            .is_none_or(|published_at| now.since_ms(published_at) >= REPUBLISH_INTERVAL_MS)
        {
            topic().put(bus, &at).await?;
            self.published_at = Some(now);
        }
        self.at = Some(at);
        let mut decided = BTreeMap::new();
        for problem in problems {
            let workload = &problem.workload;
            // A problem that began while this observer was running is new, however old its cause
            // is. A problem that the observer found at its start may have begun while no observer
            // was running, so its start time decides.
            let by_time = || problem.was_there_before && (is_first || problem.since <= at);
            let was_there = self
                .decided
                .get(workload)
                .copied()
                .or_else(|| earlier(workload))
                .unwrap_or_else(by_time);
            // A new fault has taken the place of an old problem.
            let is_replaced = !problem.was_there_before && self.found_at_start.contains(workload);
            let has_worsened = was_there && {
                let first = (problem.impact, now);
                let (worst, found_at) = self.worst.entry(workload.clone()).or_insert(first);
                let may_swing = problem.symptom.is_some() && now.since_ms(*found_at) < SWING_MS;
                let is_worse = problem.impact < *worst;
                *worst = problem.impact.min(*worst);
                is_worse && !may_swing && problem.since > at
            };
            decided.insert(workload.clone(), was_there && !has_worsened && !is_replaced);
        }
        self.worst
            .retain(|workload, _| decided.get(workload) == Some(&true));
        let old = problems.iter().filter(|problem| problem.was_there_before);
        self.found_at_start = old.map(|problem| problem.workload.clone()).collect();
        self.decided = decided;
        Ok(())
    }

    pub const fn forget_published(&mut self) {
        self.published_at = None;
    }

    /// Returns whether a problem began before Picket's first scan. Returns `true` for a workload
    /// that the last update did not contain.
    pub fn predates_first_scan(&self, workload: &ServiceId) -> bool {
        self.decided.get(workload).copied().unwrap_or(true)
    }
}
