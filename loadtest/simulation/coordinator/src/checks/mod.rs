//! Checks a run, based on its recorded history and a replay of its log.
//!
//! Why this proves linearizability: every acknowledged command is in one log, which all replicas
//! applied identically (`history`). The log is therefore a sequential order of the commands. Two
//! more properties are checked:
//!
//! 1. The order agrees with real time (`order`). A call that began after another had ended
//!    comes after it, and a read returns a state that is not older than anything returned
//!    before the read began.
//! 2. Every answer equals that of a sequential replay at the same position (`replay`, `answers`).
//!
//! Then the log, with each read placed after the entry that it saw, is a legal sequential history
//! that agrees with real time, which is the definition of linearizability. A call without an answer
//! may take effect at any time after it began, or never; the log shows which. No search for an
//! order is needed, because the log is the witness.

mod answers;
mod fleet;
mod invariants;
mod order;
mod replay;

use crate::history::History;
use crate::options::Options;
use crate::run::RECOVERY_AFTER_HEALING_MS;
use crate::world::World;
use std::collections::BTreeSet;

/// Runs all checks and adds the violations to the history's findings.
pub fn check(history: &mut History, options: &Options, world: &World) {
    let mut found = order::check_real_time_order(history);
    found.extend(answers::check(history, &world.key));
    let mut events = BTreeSet::new();
    found.extend(replay::check(
        history,
        options,
        &world.fake_cluster().landed,
        &mut events,
    ));
    for (_, event) in events {
        history.count_event(event);
    }
    found.extend(fleet::check(history, &world.fake_cluster()));
    found.extend(order::check_liveness(history, RECOVERY_AFTER_HEALING_MS));
    for finding in found {
        history.add_finding(finding.kind, finding.detail);
    }
}
