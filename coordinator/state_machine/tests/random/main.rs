//! Plays random, recorded and very long sequences of commands on the state machine.

mod acts;
#[path = "../../src/tests/autonomy_samples.rs"]
mod autonomy_samples;
#[path = "../../src/tests/commands.rs"]
#[allow(dead_code, reason = "the crate's own tests use more of it")]
mod commands;
mod many_leases;
mod moves;
#[path = "../../src/tests/plan_samples.rs"]
#[allow(dead_code, reason = "only the planted faults use all of it")]
mod plan_samples;
#[cfg(feature = "planted-faults")]
mod planted;
#[path = "../../src/tests/playbook_samples.rs"]
#[allow(dead_code, reason = "only the planted faults use all of it")]
mod playbook_samples;
mod recorded;
#[path = "../../src/tests/revert_samples.rs"]
mod revert_samples;
mod sequences;
mod snapshots;
#[path = "../../src/tests/steps.rs"]
#[allow(dead_code, reason = "the crate's own tests use more of it")]
mod steps;
#[path = "../../src/tests/suggestion_samples.rs"]
mod suggestion_samples;
#[path = "../../src/tests/world.rs"]
#[allow(dead_code, reason = "the crate's own tests use more of it")]
mod world;

// `world` is shared with the unit tests, so it finds the state machine's items in its parent.
use picket_state_machine::*;
