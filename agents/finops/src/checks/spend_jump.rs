//! Reports the recent days on which the bill jumped. Without a bill, it finds nothing.

use crate::cost::{Jump, RecentJumps};
use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_inventory::ProblemSubject;

pub(super) const CHECK: Check = Check {
    name: "spend-jump",
    controls: &[],
    kinds: &[],
    run,
};

fn run(inputs: &CheckInputs<'_>) -> Vec<Found> {
    let found = |jump: &Jump| {
        let day = ProblemSubject::new("Bill", &(String::new(), jump.date()));
        Found::new(day, FindingSeverity::Medium, jump.to_string())
            .with_fix("find out what changed in these services on that day")
    };
    let recent = inputs.supplied.get::<RecentJumps>();
    recent.map_or_else(Vec::new, |recent| recent.0.iter().map(found).collect())
}
