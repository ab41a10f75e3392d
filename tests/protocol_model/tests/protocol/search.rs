//! Runs the complete search of each configuration only once, for all tests that need it.

use picket_protocol_model::check::{SearchResult, search_all_states};
use picket_protocol_model::rules::Rules;
use picket_protocol_model::setup::Setup;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

type SearchCache = Mutex<HashMap<(&'static str, Rules), Arc<OnceLock<SearchResult>>>>;
static SEARCH_CACHE: LazyLock<SearchCache> = LazyLock::new(Mutex::default);

/// Returns the result of the search and prints its figures once.
pub fn cached_search(setup: Setup) -> SearchResult {
    let place = Arc::clone(
        SEARCH_CACHE
            .lock()
            .expect("no search panics while it holds the map")
            .entry((setup.name, setup.rules))
            .or_default(),
    );
    place
        .get_or_init(|| {
            let done = search_all_states(setup);
            println!(
                "{}: {} states, depth {}",
                setup.name, done.states, done.depth
            );
            done
        })
        .clone()
}

/// Asserts that no invariant is violated and that the search covered enough.
pub fn assert_holds(setup: Setup) {
    let done = cached_search(setup);
    if let Some(found) = &done.broken {
        panic!(
            "{}: {} breaks in {} steps: {:#?}",
            setup.name,
            found.breaks.as_str(),
            found.steps.len(),
            found.steps
        );
    }
    assert_eq!(
        done.unreached,
        Vec::<&str>::new(),
        "{}: never reached",
        setup.name
    );
    assert!(
        done.states >= setup.states_min,
        "{}: only {} states of at least {}",
        setup.name,
        done.states,
        setup.states_min
    );
}
