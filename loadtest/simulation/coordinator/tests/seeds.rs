//! Runs fixed seeds and new random ones, and checks that a seed can be replayed exactly.

use picket_coordinator_simulation::{
    CampaignSummary, Options, SeedOutcome, SimEvent, run_seed, run_seeds,
};
use rand::{RngExt as _, SeedableRng as _};
use std::hash::{BuildHasher as _, RandomState};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// These seeds cover every set-up, and within them each planted fault is found
/// (`planted_faults.rs`), so a similar bug fails this test reliably. The meaning of a seed changes
/// whenever the simulation draws random numbers differently. Therefore every bug that a seed has
/// found also has a test of its own.
const FIXED_SEEDS: std::ops::RangeInclusive<u64> = 1..=150;
/// Number of random seeds per run.
const RANDOM_SEED_COUNT: u64 = 25;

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
    let summary = run_seeds(seeds, Options::for_seed, print_findings);
    println!("{}", serde_json::to_string(&summary).unwrap());
    assert_eq!(
        summary.failed_seeds,
        Vec::<u64>::new(),
        "to reproduce: picket sim coordinator --seeds 1 --from SEED --trace FILE"
    );
    assert!(
        summary.entries > 100 * summary.seeds,
        "the logs are too short to show anything: {summary:?}"
    );
    summary
}

fn check_with_a_playbook_and_with_a_model(seed: u64) {
    for vary in [Options::with_playbook, Options::with_suggestions] {
        let outcome = run_seed(seed, &vary(Options::for_seed(seed)), false);
        print_findings(&outcome);
        assert!(outcome.findings.is_empty(), "seed {seed}");
    }
}

fn check_with_plans(seeds: &[u64]) {
    let summary = run_seeds(seeds, Options::with_plans, print_findings);
    println!("{}", serde_json::to_string(&summary).unwrap());
    assert_eq!(summary.failed_seeds, Vec::<u64>::new());
    for event in SimEvent::PLANS {
        assert!(summary.happened.contains_key(&event), "no {event:?}");
    }
}

#[test]
fn one_seed_with_plans_passes() {
    check_with_plans(&[3]);
}

/// `PICKET_SIM_FROM` and `PICKET_SIM_SEEDS` select other seeds.
#[test]
#[ignore = "needs --thorough"]
fn more_seeds_with_plans_pass() {
    let from = chosen("PICKET_SIM_FROM").unwrap_or(1);
    let count = chosen("PICKET_SIM_SEEDS").unwrap_or(*FIXED_SEEDS.end());
    check_with_plans(&(from..from + count).collect::<Vec<_>>());
}

/// Seed 3 has two spare nodes.
#[test]
fn one_seed_of_each_kind_passes() {
    run_and_check_seeds(&[3]);
    check_with_a_playbook_and_with_a_model(1);
}

#[test]
#[ignore = "needs --thorough"]
fn more_seeds_with_a_playbook_or_a_model_pass() {
    (2..=4).for_each(check_with_a_playbook_and_with_a_model);
}

/// The fixed seeds also show that every kind of fault took effect.
#[test]
#[ignore = "needs --thorough"]
fn fixed_seeds_pass_and_cover_every_fault() {
    let summary = run_and_check_seeds(&FIXED_SEEDS.collect::<Vec<_>>());
    let missing: Vec<_> = summary
        .happened
        .iter()
        .filter(|(_, count)| **count == 0)
        .collect();
    assert_eq!(
        missing,
        vec![],
        "these never happened: {:?}",
        summary.happened
    );
}

/// Scripts read these keys from `picket sim coordinator --json`.
#[test]
fn summary_has_stable_json_keys() {
    let json = serde_json::to_value(run_seeds(&[], Options::for_seed, print_findings)).unwrap();
    assert!(
        json["seeds"].is_u64() && json["steps"].is_u64() && json["failed_seeds"].is_array(),
        "{json}"
    );
    let violations = json["violations"].as_object().unwrap();
    let expected: Vec<_> = (1..=13).map(|n| format!("I{n}")).collect();
    let mut named: Vec<_> = violations.keys().cloned().collect();
    named.sort_by_key(|name| name[1..].parse::<u32>().unwrap());
    assert_eq!(named, expected);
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
        std::fs::write(path, run_seed(from, &Options::for_seed(from), true).trace).unwrap();
    }
    run_and_check_seeds(&(from..from + count).collect::<Vec<_>>());
}

#[test]
#[ignore = "needs --thorough"]
fn two_runs_of_one_seed_write_the_same_trace() {
    let run = |seed| run_seed(seed, &Options::default(), true);
    for seed in 1..=5 {
        let (first, second) = (run(seed), run(seed));
        assert!(first.entries > 100, "seed {seed}: {}", first.entries);
        let mut lines = first.trace.lines().zip(second.trace.lines()).enumerate();
        let different = lines.find(|(_, (a, b))| a != b);
        assert!(first.trace == second.trace, "seed {seed}: {different:?}");
    }
    let digest_of = |seed| run_seed(seed, &Options::default(), false).trace_digest;
    assert_ne!(digest_of(1), digest_of(2));
}
