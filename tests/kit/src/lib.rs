//! What the tests of several crates share: a scripted coordinator, a launcher of processes, and a way
//! to wait.
//!
//! Prefer `InMemoryBus` and `InMemoryCoordinator`, which follow the real rules. The scripted
//! coordinator is for states and answers that those rules make hard to reach.

mod command;
mod coordinator;
pub mod http;
mod launcher;
mod ledger;
mod restore;
mod users;
mod wait;

pub use command::{Outcome, Run, assert_has, assert_lacks, command, picket, program_path, words};
pub use coordinator::ScriptedCoordinator;
pub use launcher::{Launcher, files_below, free_address, free_port};
pub use ledger::{APPROVAL_TTL_MS, Ledger, Submission, move_to, refusal};
pub use restore::{RESTORE_NOISE, sample_restore};
pub use wait::{Attempt, eventually, eventually_blocking, eventually_within};

/// Returns true if tests may assert how fast something is, as they do under `--thorough`. A busy
/// machine must not fail the default run.
#[must_use]
pub fn checks_speed() -> bool {
    std::env::var_os("PICKET_CHECK_SPEED").is_some()
}
