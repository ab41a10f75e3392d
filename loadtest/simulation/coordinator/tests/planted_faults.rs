//! Checks that the simulation detects every deliberately inserted bug. Needs `--features
//! planted-faults`.

use picket_coordinator::planted as node;
use picket_coordinator_simulation::{FindingKind, Options, run_seed};
use picket_state_machine as rule;
use std::fmt;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Maximum number of seeds until a fault must be found. `seeds.rs` runs the same seeds without
/// planted faults.
const SEEDS_MAX: u64 = 150;

/// The state machine's faults that this simulation finds quickly. The state machine's
/// own tests find all of them.
const STATE_MACHINE_FAULTS: [rule::Fault; 7] = [
    rule::Fault::ConsentWithoutStopEpoch,
    rule::Fault::FenceNotAwaited,
    rule::Fault::GuardIgnored,
    rule::Fault::ErasureIgnored,
    rule::Fault::HoldOnlyAtProposal,
    rule::Fault::MitigationTrusted,
    rule::Fault::AgentPassesAsPerson,
];

/// The faults that only a run with a playbook finds.
const PLAYBOOK_FAULTS: [rule::Fault; 4] = [
    rule::Fault::StandingForOtherTarget,
    rule::Fault::StandingForOtherValue,
    rule::Fault::StandingForOtherTrigger,
    rule::Fault::StandingAfterItsEnd,
];

/// The faults that only a run with plans finds, each with the first seed to try.
const PLAN_FAULTS: [(rule::Fault, u64); 7] = [
    (rule::Fault::ChangeTrusted, 1),
    (rule::Fault::StepUnattested, 1),
    (rule::Fault::StepRepeated, 1),
    (rule::Fault::PlanOutlastsStop, 1),
    (rule::Fault::HalfPlanSilent, 1),
    (rule::Fault::StepsAtOnce, 1),
    (rule::Fault::UnwrittenStepUndone, 1),
];

/// A deliberately inserted bug, grouped by the crate that contains it.
#[derive(Clone, Copy)]
enum PlantedFault {
    Node(node::Fault),
    Rule(rule::Fault),
}

impl fmt::Display for PlantedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(fault) => write!(f, "{fault:?}"),
            Self::Rule(fault) => write!(f, "{fault:?}"),
        }
    }
}

impl PlantedFault {
    fn all() -> Vec<Self> {
        node::Fault::ALL
            .into_iter()
            .map(Self::Node)
            .chain(STATE_MACHINE_FAULTS.into_iter().map(Self::Rule))
            .chain(PLAYBOOK_FAULTS.into_iter().map(Self::Rule))
            .chain([Self::Rule(rule::Fault::SuggestionApproves)])
            .collect()
    }

    /// Returns the first seed to try. For a fault that few seeds detect, this seed is known to
    /// detect it, which keeps the test fast.
    const fn first_seed(self) -> u64 {
        match self {
            Self::Node(node::Fault::TornTailAccepted) => 127,
            Self::Node(node::Fault::HintAfterFailure) => 137,
            _ => 1,
        }
    }

    fn options(self, seed: u64) -> Options {
        match self {
            Self::Rule(fault) if PLAYBOOK_FAULTS.contains(&fault) => {
                Options::for_seed(seed).with_playbook()
            }
            Self::Rule(rule::Fault::SuggestionApproves) => {
                Options::for_seed(seed).with_suggestions()
            }
            _ => Options::for_seed(seed),
        }
    }

    fn plant(self) {
        match self {
            Self::Node(fault) => node::plant(Some(fault)),
            Self::Rule(fault) => rule::plant(Some(fault)),
        }
    }
}

/// Returns a seed that finds the fault, with its finding.
fn find_seed_revealing(planted: PlantedFault) -> Option<(u64, String)> {
    let first = planted.first_seed();
    (first..=SEEDS_MAX).chain(1..first).find_map(|seed| {
        // Enable the fault again before each run, which also resets its state.
        planted.plant();
        let outcome = run_seed(seed, &planted.options(seed), false);
        node::plant(None);
        rule::plant(None);
        let first = outcome.findings.first()?;
        // `seeds.rs` runs only a few seeds with a playbook or a model.
if matches!(planted, PlantedFault::Rule(fault) if PLAYBOOK_FAULTS.contains(&fault) || fault == rule::Fault::SuggestionApproves) {
            let without = run_seed(seed, &planted.options(seed), false).findings;
            assert!(without.is_empty(), "seed {seed}: {}", without[0]);
        }
        Some((seed, first.to_string().chars().take(160).collect()))
    })
}

#[test]
fn every_planted_fault_of_plans_is_found() {
    for (fault, first) in PLAN_FAULTS {
        let run = |seed| run_seed(seed, &Options::with_plans(seed), false).findings;
        rule::plant(Some(fault));
        let found = (first..=SEEDS_MAX).find_map(|seed| Some((seed, run(seed).pop()?)));
        rule::plant(None);
        let (seed, finding) = found.unwrap_or_else(|| panic!("{fault:?} was not found"));
        println!("{fault:?}: found by seed {seed}: {finding}");
        assert_eq!(run(seed), [], "seed {seed} without {fault:?}");
    }
}

#[test]
fn erasure_without_approval_is_found_for_each_agent() {
    let mut unseen = vec!["sre", "finops"];
    for seed in 1..=SEEDS_MAX {
        rule::plant(Some(rule::Fault::ErasureIgnored));
        let findings = run_seed(seed, &Options::for_seed(seed), false).findings;
        rule::plant(None);
        for finding in findings
            .iter()
            .filter(|found| found.kind == FindingKind::Erasure)
        {
            println!("seed {seed}: {finding}");
            unseen.retain(|agent| !finding.detail.contains(agent));
        }
        if unseen.is_empty() {
            return;
        }
    }
    panic!("no erasure by {unseen:?} was found within {SEEDS_MAX} seeds");
}

#[test]
fn every_planted_fault_is_found() {
    let all = PlantedFault::all();
    let mut missed = Vec::new();
    // Faults are planted per thread, so several can be tested at once.
    std::thread::scope(|scope| {
        let searches: Vec<_> = all
            .iter()
            .map(|planted| (planted, scope.spawn(|| find_seed_revealing(*planted))))
            .collect();
        for (planted, search) in searches {
            match search.join().unwrap() {
                Some((seed, what)) => println!("{planted}: found by seed {seed}: {what}"),
                None => missed.push(planted.to_string()),
            }
        }
    });
    assert_eq!(
        missed,
        Vec::<String>::new(),
        "not found within {SEEDS_MAX} seeds"
    );
}
