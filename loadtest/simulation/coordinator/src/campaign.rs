//! Runs many seeds in parallel and sums up the results.

use crate::events::{EventCounts, SimEvent, zero_counts};
use crate::finding::FindingKind;
use crate::options::Options;
use crate::run::{SeedOutcome, run_seed};
use picket_core::invariants::{Invariant, zero_violation_counts};
use serde::Serialize;
use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// The combined results of many seeds. Its JSON is the output of `picket sim coordinator --json`
/// and `picket sim mesh --json`, so its format must stay stable.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CampaignSummary {
    /// Number of seeds run.
    pub seeds: u64,
    /// Total number of times that the executor polled a task, over all seeds.
    pub steps: u64,
    /// Seeds with a violation, by invariant. Every invariant is listed.
    pub violations: BTreeMap<Invariant, u64>,
    /// Seeds that failed in any other way: replicas, lost_command, linearizability, liveness,
    /// refused_to_start, panic.
    pub other: BTreeMap<String, u64>,
    /// Seeds for which at least one check failed, in the order in which they were given.
    pub failed_seeds: Vec<u64>,
    /// Total number of Raft log entries over all seeds.
    pub entries: u64,
    /// Total number of client calls to the coordinator over all seeds.
    pub calls: u64,
    /// Total number of client calls that the coordinator answered over all seeds.
    pub answered: u64,
    /// How often each fault took effect, over all seeds. Faults that never did are listed with 0.
    pub happened: EventCounts,
}

impl CampaignSummary {
    fn add(&mut self, outcome: &SeedOutcome) {
        self.seeds += 1;
        self.steps += outcome.steps;
        self.entries += outcome.entries;
        self.answered += outcome.answered.0;
        self.calls += outcome.answered.1;
        for (event, count) in &outcome.happened {
            *self.happened.entry(*event).or_default() += count;
        }
        if !outcome.findings.is_empty() {
            self.failed_seeds.push(outcome.seed);
        }
        let mut kinds: Vec<_> = outcome.findings.iter().map(|f| f.kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        for kind in kinds {
            match kind {
                FindingKind::Invariant(invariant) => {
                    *self.violations.entry(invariant).or_default() += 1
                }
                other => *self.other.entry(other.to_string()).or_default() += 1,
            }
        }
    }
}

/// Runs each seed with the options from `options_of`. Calls `on_done` for each result, in the order
/// of `seeds`.
#[must_use]
pub fn run_seeds(
    seeds: &[u64],
    options_of: impl Fn(u64) -> Options + Sync,
    on_done: impl FnMut(&SeedOutcome) + Send,
) -> CampaignSummary {
    run_all(
        seeds,
        &SimEvent::COORDINATOR,
        |seed| run_seed(seed, &options_of(seed), false),
        on_done,
    )
}

/// Runs each seed with `run`, on all cores. Calls `on_done` for each result, in the order of
/// `seeds`. The summary lists every event in `possible_events`, even with a count of 0.
#[must_use]
pub fn run_all(
    seeds: &[u64],
    possible_events: &[SimEvent],
    run: impl Fn(u64) -> SeedOutcome + Sync,
    on_done: impl FnMut(&SeedOutcome) + Send,
) -> CampaignSummary {
    let summary = CampaignSummary {
        violations: zero_violation_counts(),
        happened: zero_counts(possible_events.iter().copied()),
        ..CampaignSummary::default()
    };
    let results = Mutex::new(ReorderBuffer {
        done: BTreeMap::new(),
        next: 0,
        summary,
        on_done,
    });
    let next = AtomicUsize::new(0);
    let threads = std::thread::available_parallelism()
        .map_or(1, NonZero::get)
        .min(seeds.len());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    let Some(seed) = seeds.get(place) else { return };
                    let outcome = run(*seed);
                    results
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .add(place, outcome);
                }
            });
        }
    });
    results
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner)
        .summary
}

/// Holds results back until those of all earlier seeds have arrived.
struct ReorderBuffer<F> {
    done: BTreeMap<usize, SeedOutcome>,
    next: usize,
    summary: CampaignSummary,
    on_done: F,
}

impl<F: FnMut(&SeedOutcome)> ReorderBuffer<F> {
    fn add(&mut self, place: usize, outcome: SeedOutcome) {
        self.done.insert(place, outcome);
        while let Some(outcome) = self.done.remove(&self.next) {
            self.next += 1;
            (self.on_done)(&outcome);
            self.summary.add(&outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::Finding;
    use std::sync::Condvar;

    fn sample_outcome(seed: u64) -> SeedOutcome {
        let findings = if seed.is_multiple_of(2) {
            vec![Finding::new(FindingKind::Panic, "")]
        } else {
            Vec::new()
        };
        let (happened, trace) = (EventCounts::new(), String::new());
        SeedOutcome {
            seed,
            steps: 1,
            entries: 0,
            answered: (0, 0),
            happened,
            findings,
            trace_digest: 0,
            trace,
        }
    }

    /// The first seed finishes last, provided that there is a second thread.
    #[test]
    fn results_come_in_the_order_of_seeds() {
        let seeds = [8, 3, 6, 5];
        let (ended, one_ended) = (Mutex::new(0), Condvar::new());
        let alone = std::thread::available_parallelism().map_or(1, NonZero::get) < 2;
        let run = |seed| {
            let mut count = ended.lock().unwrap();
            while seed == 8 && *count < 3 && !alone {
                count = one_ended.wait(count).unwrap();
            }
            *count += 1;
            one_ended.notify_all();
            sample_outcome(seed)
        };
        let mut reported = Vec::new();
        let summary = run_all(&seeds, &[], run, |outcome| reported.push(outcome.seed));
        assert_eq!(reported, seeds);
        assert_eq!((summary.seeds, summary.failed_seeds), (4, vec![8, 6]));
    }
}
