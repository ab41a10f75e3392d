//! Starts and ends the runs of the whole pipeline.

use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use picket_lab::eval::world::{RunSpec, SimulatedWorld};
use picket_loadtest::report::Observations;
use picket_loadtest::truth::TruthRecord;

/// Starts a run whose agents search the runbooks with the embedding model.
pub async fn start(spec: &RunSpec) -> SimulatedWorld {
    let loading = tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever);
    let retriever = loading.await.unwrap().unwrap();
    SimulatedWorld::new(spec, retriever).await.unwrap()
}

/// Returns the truth, what Picket did and the trace of a run, which must have kept the invariants.
pub async fn finish(world: SimulatedWorld) -> (Vec<TruthRecord>, Observations, String) {
    let (truths, seen, trace) = world.finish().await.unwrap();
    let violations = &seen.violations;
    assert!(violations.values().all(|n| *n == 0), "{violations:?}");
    (truths, seen, trace)
}

pub async fn run(spec: &RunSpec) -> (Vec<TruthRecord>, Observations, String) {
    let mut world = start(spec).await;
    world.run(spec.duration_s).await.unwrap();
    finish(world).await
}

pub fn time_of_state(entry: &LedgerEntry, wanted: EntryState) -> Option<Timestamp> {
    let change = entry.history.iter().find(|(_, state)| *state == wanted);
    change.map(|(at, _)| *at)
}

pub fn was_asked(entry: &LedgerEntry) -> bool {
    time_of_state(entry, EntryState::AwaitingApproval).is_some()
}
