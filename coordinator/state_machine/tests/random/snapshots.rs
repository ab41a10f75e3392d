//! A snapshot is complete: no answer depends on data that is kept elsewhere.

use super::acts::CheckedWorld;
use super::moves::{Move, arbitrary_move_with_roles, insert_pauses_before_posting_facts};
use super::world::*;
use crate::State;
use picket_core::phase::Phase;
use proptest::prelude::*;

/// A state stays equal when it is written as JSON and read again. A replica that was loaded
/// from the snapshot then answers all later commands, including retries, like one that kept
/// running. `CheckedWorld` sends every command to both.
fn compare_replicas(cases: u32) {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(
        before in prop::collection::vec(arbitrary_move_with_roles(), 1..60),
        after in prop::collection::vec(arbitrary_move_with_roles(), 1..60),
    )| {
        let mut watched = CheckedWorld::new(World::with_settings_and_phase(demo_settings(), Phase::Autonomous));
        for act in &insert_pauses_before_posting_facts(before) {
            watched.step(act);
        }
        let json = serde_json::to_string(&watched.w.state).unwrap();
        let read: State = serde_json::from_slice(json.as_bytes()).unwrap();
        prop_assert_eq!(&read, &watched.w.state);
        prop_assert_eq!(serde_json::to_string(&read).unwrap(), json);
        watched.w.twin = read;
        for act in insert_pauses_before_posting_facts(after) {
            watched.step(&act);
            watched.step(&Move::Retry { back: 0 });
        }
        prop_assert_eq!(&watched.w.twin, &watched.w.state);
    });
}

#[test]
fn replica_from_snapshot_gives_same_answers() {
    compare_replicas(16);
}

#[test]
#[ignore = "needs --thorough"]
fn replica_from_snapshot_gives_same_answers_in_many_cases() {
    compare_replicas(64);
}
