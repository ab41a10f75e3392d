//! Searches all states of a configuration.

use crate::invariant::Invariant;
use crate::plan::PlanModel;
use crate::rules::Rule;
use crate::setup::Setup;
use stateright::{Checker, Expectation, HasDiscoveries, Model};
use std::fmt::Debug;
use std::hash::Hash;

/// Maximum number of visited states, which limits the memory. Reaching it is a failure.
const VISITED_STATES_MAX: usize = 60_000_000;

/// The result of a complete search.
#[derive(Clone, Debug)]
pub struct SearchResult {
    /// Number of distinct states.
    pub states: usize,
    /// Depth of the search: the distance from the initial state to the farthest state.
    pub depth: usize,
    /// A violated invariant with the path to it.
    pub broken: Option<Counterexample>,
    /// The states that the configuration must reach but that the search did not find.
    pub unreached: Vec<&'static str>,
}

/// A shortest path from the initial state to a violated invariant.
#[derive(Clone, Debug)]
pub struct Counterexample {
    pub breaks: Invariant,
    pub steps: Vec<String>,
}

/// Visits every state of a configuration.
///
/// # Panics
/// Panics if the search stopped at its limit, because an incomplete search proves nothing.
#[must_use]
pub fn search_all_states(setup: Setup) -> SearchResult {
    match PlanModel::of(setup) {
        Some(plan) => search_model(setup, plan),
        None => search_model(setup, setup),
    }
}

fn search_model<M>(setup: Setup, model: M) -> SearchResult
where
    M: Model + Copy + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Send + Sync,
    M::Action: Clone + PartialEq,
{
    let checker = model
        .checker()
        .target_state_count(VISITED_STATES_MAX)
        .spawn_bfs()
        .join();
    // The checker also reports that it is done if it stopped at the limit.
    assert!(
        checker.is_done() && checker.state_count() < VISITED_STATES_MAX,
        "{}: the search stopped at its limit after {} states",
        setup.name,
        checker.state_count()
    );
    let discoveries = checker.discoveries();
    let broken = Invariant::ALL
        .into_iter()
        .find(|i| discoveries.contains_key(i.as_str()));
    let unreached = model
        .properties()
        .into_iter()
        .filter(|property| property.expectation == Expectation::Sometimes)
        .map(|property| property.name)
        .filter(|name| !discoveries.contains_key(name))
        .collect();
    SearchResult {
        states: checker.unique_state_count(),
        depth: checker.max_depth(),
        broken: broken.and_then(|_| find_counterexample(setup)),
        unreached,
    }
}

/// Searches for a violated invariant and stops at the first one. Then repeats the search with a
/// smaller depth until there is no shorter path.
#[must_use]
pub fn find_counterexample(setup: Setup) -> Option<Counterexample> {
    match PlanModel::of(setup) {
        Some(plan) => find_shortest_path(plan),
        None => find_shortest_path(Setup {
            witnesses: &[],
            ..setup
        }),
    }
}

fn find_shortest_path<M>(model: M) -> Option<Counterexample>
where
    M: Model + Copy + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let mut found: Option<Counterexample> = None;
    loop {
        let search = model
            .checker()
            .target_state_count(VISITED_STATES_MAX)
            .finish_when(HasDiscoveries::AnyFailures);
        // The depth counts states, and states at the maximum depth are not checked. Therefore this
        // finds only paths with fewer steps.
        let search = match &found {
            Some(known) => search.target_max_depth(known.steps.len() + 1),
            None => search,
        };
        let checker = search.spawn_bfs().join();
        let discoveries = checker.discoveries();
        let shortest = Invariant::ALL
            .into_iter()
            .filter_map(|i| {
                discoveries.get(i.as_str()).map(|path| Counterexample {
                    breaks: i,
                    steps: path
                        .clone()
                        .into_actions()
                        .iter()
                        .map(|step| format!("{step:?}"))
                        .collect(),
                })
            })
            .min_by_key(|c| c.steps.len());
        match shortest {
            Some(shorter)
                if found
                    .as_ref()
                    .is_none_or(|known| shorter.steps.len() < known.steps.len()) =>
            {
                found = Some(shorter)
            }
            _ => return found,
        }
    }
}

/// Returns the configuration with the given rules turned off.
#[must_use]
pub fn with_rules_off(setup: Setup, off: &[Rule]) -> Setup {
    Setup {
        rules: off
            .iter()
            .fold(setup.rules, |rules, rule| rules.without(*rule)),
        ..setup
    }
}
