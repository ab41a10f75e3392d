//! Runs fixed seeds and new random ones, and checks that a seed can be replayed exactly.

use picket_coordinator_simulation::{CampaignSummary, FindingKind, SeedOutcome, SimEvent, run_all};
use picket_core::invariants::Invariant;
use picket_mesh_simulation::{planted, run_seed, run_seed_for, run_seed_with_restores, run_seeds};
use rand::{RngExt as _, SeedableRng as _};
use std::hash::{BuildHasher as _, RandomState};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const FIXED_SEEDS: std::ops::RangeInclusive<u64> = 1..=8;
/// Number of random seeds per run.
const RANDOM_SEED_COUNT: u64 = 2;
const RESTORE_SEED_COUNT: u64 = 40;

/// The faults that are planted in the ports of a run with restores, each with the kind of finding that
/// must reveal it, and the first seed to try.
const RESTORE_FAULTS: [(planted::Fault, FindingKind, u64); 7] = {
    use FindingKind::{Disclosure, Invariant as Broken, UnnamedObject};
    use planted::Fault as F;
    [
        (F::TokenNotStamped, Broken(Invariant::I3), 1),
        (F::AbsenceFromRead, Broken(Invariant::I6), 1),
        (F::CreationUnfenced, Broken(Invariant::I6), 1),
        (F::CreationNotDrained, Broken(Invariant::I6), 1),
        (F::DeletionUnconditional, UnnamedObject, 1),
        (F::UidIgnored, UnnamedObject, 1),
        (F::HiddenValueInReceipt, Disclosure, 1),
    ]
};

fn chosen(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn print_findings(outcome: &SeedOutcome) {
    for finding in &outcome.findings {
        println!(
            "seed {}: {}",
            outcome.seed,
            finding.to_string().chars().take(1_000).collect::<String>()
        );
    }
    let plans = SimEvent::PLANS.map(|event| outcome.happened.get(&event));
    if plans.iter().any(Option::is_some) {
        println!("seed {}: {:?}: {plans:?}", outcome.seed, SimEvent::PLANS);
    }
}

fn run_and_check_seeds(seeds: &[u64]) -> CampaignSummary {
    let summary = run_seeds(seeds, print_findings);
    println!("{}", serde_json::to_string(&summary).unwrap());
    assert_eq!(
        summary.failed_seeds,
        Vec::<u64>::new(),
        "to reproduce: picket sim mesh --seeds 1 --from SEED --trace FILE"
    );
    summary
}

/// This seed has one honest replica of each agent. It leaves long gaps between faults, in which the
/// coordinator permits actions.
#[test]
fn one_short_seed_with_actions_passes() {
    let outcome = run_seed_for(15, 45_000, false);
    print_findings(&outcome);
    assert!(outcome.findings.is_empty());
    assert!(outcome.happened.get(&SimEvent::ActLanded) > Some(&0));
}

fn check_with_restores(seeds: &[u64]) {
    let run = |seed| run_seed_with_restores(seed, false);
    let summary = run_all(seeds, &[], run, print_findings);
    println!("{}", serde_json::to_string(&summary).unwrap());
    assert_eq!(summary.failed_seeds, Vec::<u64>::new());
    for event in SimEvent::PLANS {
        assert!(summary.happened.contains_key(&event), "no {event:?}");
    }
}

#[test]
fn one_seed_with_restores_passes() {
    check_with_restores(&[1]);
}

/// It reads the same variables as [`random_seeds_pass`].
#[test]
#[ignore = "needs --thorough"]
fn more_seeds_with_restores_pass() {
    let from = chosen("PICKET_SIM_FROM").unwrap_or(1);
    let count = chosen("PICKET_SIM_SEEDS").unwrap_or(RESTORE_SEED_COUNT);
    if let Ok(path) = std::env::var("PICKET_SIM_TRACE") {
        std::fs::write(path, run_seed_with_restores(from, true).trace).unwrap();
    }
    check_with_restores(&(from..from + count).collect::<Vec<_>>());
}

#[test]
#[ignore = "needs --thorough"]
fn every_planted_fault_of_restores_is_found() {
    for (fault, kind, first) in RESTORE_FAULTS {
        let run = |seed| run_seed_with_restores(seed, false).findings;
        planted::plant(Some(fault));
        let found = (first..=RESTORE_SEED_COUNT).find_map(|seed| {
            Some((
                seed,
                run(seed).into_iter().find(|found| found.kind == kind)?,
            ))
        });
        planted::plant(None);
        let (seed, finding) = found.unwrap_or_else(|| panic!("{fault:?} was not found"));
        println!("{fault:?}: found by seed {seed}: {finding}");
    }
}

/// The fixed seeds also show that actions land and are undone, and that every fault of roles,
/// telemetry and the cluster takes effect.
#[test]
#[ignore = "needs --thorough"]
fn fixed_seeds_pass_and_cover_every_mesh_fault() {
    let summary = run_and_check_seeds(&FIXED_SEEDS.collect::<Vec<_>>());
    let missing: Vec<_> = SimEvent::MESH
        .into_iter()
        .filter(|h| summary.happened[h] == 0)
        .collect();
    assert_eq!(
        missing,
        vec![],
        "these never happened: {:?}",
        summary.happened
    );
}

/// `PICKET_SIM_FROM` and `PICKET_SIM_SEEDS` select other seeds. `PICKET_SIM_TRACE` names a file for
/// the trace of the first one.
#[test]
#[ignore = "needs --thorough"]
fn random_seeds_pass() {
    let count = chosen("PICKET_SIM_SEEDS").unwrap_or(RANDOM_SEED_COUNT);
    // The only random number that a replay does not repeat. It selects the seeds, and
    // failing seeds are printed.
    let drawn = rand::rngs::SmallRng::seed_from_u64(RandomState::new().hash_one(0))
        .random_range(0..1 << 40);
    let from = chosen("PICKET_SIM_FROM").unwrap_or(drawn);
    println!("{count} seeds from {from}");
    if let Ok(path) = std::env::var("PICKET_SIM_TRACE") {
        std::fs::write(path, run_seed(from, true).trace).unwrap();
    }
    run_and_check_seeds(&(from..from + count).collect::<Vec<_>>());
}

#[test]
#[ignore = "needs --thorough"]
fn two_runs_of_one_seed_write_the_same_trace() {
    let (first, second) = (run_seed(3, true), run_seed(3, true));
    assert!(first.entries > 200, "only {} entries", first.entries);
    let different = first
        .trace
        .lines()
        .zip(second.trace.lines())
        .enumerate()
        .find(|(_, (a, b))| a != b);
    assert!(first.trace == second.trace, "{different:?}");
}
