//! Checks linearizability: is there a sequential order of the calls, each between its start and its
//! end, that a correct lock could produce?
//!
//! This is the search of Wing and Gong with Lowe's cache of explored configurations. A call can be
//! next if no remaining call ended before it began. A call without an answer can take effect at any
//! time after it began, or never, so it is tried after the calls that must be placed.
//! Linearizability is local, so each scope is searched separately.
//!
//! Three optimisations shorten the search without missing an order:
//! - If a possible next call does not change the lock, it is placed at once. Placing it
//!   later has no advantage.
//! - All takes without an answer that have begun are equivalent, so only the oldest is tried.
//! - The cache key contains the lock and the placed calls *with* an answer. A configuration that
//!   was reached with fewer unanswered takes can do everything that the others can. (An unanswered
//!   release affects only its own token, which is never granted again.)

use crate::history::{LockRequest, Operation};
use crate::lock_model::Lock;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Maximum number of steps in the linearizability search. A correct history needs far fewer.
pub const SEARCH_STEPS_MAX: u64 = 5_000_000;

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// There is a sequential order.
    Order {
        /// Number of calls that were tried.
        steps: u64,
    },
    /// There is no order. The fields describe the longest partial order.
    None {
        /// Number of calls in the longest partial order.
        placed: usize,
        /// The state of the lock after those calls.
        lock: Lock,
        /// The candidates for the next call. The lock model rejects all of them.
        stuck: Vec<Operation>,
    },
    /// The search stopped after [`SEARCH_STEPS_MAX`] steps without a result.
    GaveUp,
}

/// The state of the search in one scope.
struct LinearizationSearch<'a> {
    operations: &'a [Operation],
    /// A random number for each answered call. The sum of these numbers is a hash of the set of
    /// calls ordered so far.
    marks: Vec<u64>,
    placed: Vec<bool>,
    /// All calls before this index are already ordered.
    first: usize,
    /// The hash of the calls ordered so far: the sum of their `marks`.
    set: u64,
    /// Number of unanswered `Take` calls ordered so far.
    unanswered_takes: usize,
}

/// A step of the search that can be reverted.
struct ReversibleStep {
    operation: usize,
    before: Lock,
    first: usize,
    left: Vec<usize>,
}

/// Returns true for a `LockRequest::Take` that got no answer.
fn is_unanswered_take(operation: &Operation) -> bool {
    operation.asked == LockRequest::Take && !operation.is_answered()
}

impl LinearizationSearch<'_> {
    /// Returns the calls to try next. The last one is tried first: calls with an answer come first,
    /// and those that ended earliest before the others.
    fn candidates(&self, lock: Lock) -> Vec<usize> {
        let mut until_us = u64::MAX;
        let mut found = Vec::new();
        // The calls are sorted by their start, so all later ones also begin too late.
        for index in self.first..self.operations.len() {
            let operation = &self.operations[index];
            if operation.began_us > until_us {
                break;
            }
            if !self.placed[index] {
                until_us = until_us.min(operation.ended_us);
                found.push(index);
            }
        }
        found.retain(|index| self.operations[*index].began_us <= until_us);
        let changes_nothing = |operation: &Operation| {
            operation.is_answered() && lock.apply_operation(operation) == Some(lock)
        };
        if let Some(at_once) = found
            .iter()
            .find(|index| changes_nothing(&self.operations[**index]))
        {
            return vec![*at_once];
        }
        let mut unanswered_takes = 0;
        found.retain(|index| {
            unanswered_takes += usize::from(is_unanswered_take(&self.operations[*index]));
            !is_unanswered_take(&self.operations[*index]) || unanswered_takes == 1
        });
        // The last element is tried first.
        found.sort_by_key(|index| {
            let operation = &self.operations[*index];
            (
                operation.is_answered(),
                std::cmp::Reverse(operation.ended_us),
            )
        });
        found
    }

    fn append_call_to_order(&mut self, index: usize) {
        self.placed[index] = true;
        self.set = self.set.wrapping_add(self.marks[index]);
        self.unanswered_takes += usize::from(is_unanswered_take(&self.operations[index]));
        while self.placed.get(self.first) == Some(&true) {
            self.first += 1;
        }
    }

    fn backtrack(&mut self, choice: &ReversibleStep) {
        self.placed[choice.operation] = false;
        self.set = self.set.wrapping_sub(self.marks[choice.operation]);
        self.unanswered_takes -=
            usize::from(is_unanswered_take(&self.operations[choice.operation]));
        self.first = choice.first;
    }

    fn cache_key(&self, lock: &Lock) -> (u64, u64) {
        let mut hasher = DefaultHasher::new();
        (self.set, lock).hash(&mut hasher);
        (self.set, hasher.finish())
    }
}

/// Searches for a sequential order of the calls on one scope.
#[must_use]
pub fn find_linearization(mut operations: Vec<Operation>) -> SearchResult {
    operations.sort_by_key(|o| (o.began_us, o.ended_us));
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    let mut search = LinearizationSearch {
        operations: &operations,
        marks: operations
            .iter()
            .map(|o| if o.is_answered() { rng.random() } else { 0 })
            .collect(),
        placed: vec![false; operations.len()],
        first: 0,
        set: 0,
        unanswered_takes: 0,
    };
    let mut known_left = operations.iter().filter(|o| o.is_answered()).count();
    let mut lock = Lock::default();
    let mut tried: BTreeMap<(u64, u64), usize> = BTreeMap::new();
    let mut taken: Vec<ReversibleStep> = Vec::new();
    let mut left = search.candidates(lock);
    let mut best = (0, lock, left.clone());
    let mut steps = 0;
    loop {
        if known_left == 0 {
            return SearchResult::Order { steps };
        }
        let Some(next) = left.pop() else {
            let Some(choice) = taken.pop() else {
                let stuck = best.2.iter().map(|index| operations[*index]).collect();
                return SearchResult::None {
                    placed: best.0,
                    lock: best.1,
                    stuck,
                };
            };
            search.backtrack(&choice);
            known_left += usize::from(operations[choice.operation].is_answered());
            (lock, left) = (choice.before, choice.left);
            continue;
        };
        steps += 1;
        if steps > SEARCH_STEPS_MAX {
            return SearchResult::GaveUp;
        }
        let Some(after) = lock.apply_operation(&operations[next]) else {
            continue;
        };
        let first = search.first;
        search.append_call_to_order(next);
        let choice = ReversibleStep {
            operation: next,
            before: lock,
            first,
            left: std::mem::take(&mut left),
        };
        let fewest = tried.entry(search.cache_key(&after)).or_insert(usize::MAX);
        let was_tried = *fewest <= search.unanswered_takes;
        *fewest = (*fewest).min(search.unanswered_takes);
        if was_tried {
            search.backtrack(&choice);
            left = choice.left;
            continue;
        }
        known_left -= usize::from(operations[next].is_answered());
        taken.push(choice);
        lock = after;
        left = search.candidates(lock);
        if taken.len() > best.0 {
            best = (taken.len(), lock, left.clone());
        }
    }
}
