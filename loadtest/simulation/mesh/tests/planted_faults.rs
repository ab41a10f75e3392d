//! Checks that the simulation detects every deliberately inserted bug. Needs `--features
//! planted-faults`.

use picket_coordinator_simulation::FindingKind;
use picket_core::invariants::Invariant;
use picket_core::planted::skip_permit_verification;
use picket_mesh_simulation::{planted, run_seed};
use picket_state_machine as rule;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Maximum number of seeds until a fault must be found.
const SEEDS_MAX: usize = 100;

/// A deliberately inserted bug, grouped by the component that contains it.
#[derive(Clone, Copy, Debug)]
enum PlantedFault {
    Port(planted::Fault),
    Rule(rule::Fault),
    PermitUnverified,
}

use PlantedFault::{PermitUnverified, Port, Rule};

/// Each fault, with the invariants that may reveal it and the first seed to try. That seed is known
/// to find the fault, which keeps the test fast.
const FAULTS: [(PlantedFault, &[Invariant], u64); 14] = [
    (
        Rule(rule::Fault::BudgetOutsideCommand),
        &[Invariant::I4],
        36,
    ),
    (Rule(rule::Fault::PermitReused), &[Invariant::I9], 3),
    (PermitUnverified, &[Invariant::I9], 21),
    (Port(planted::Fault::MonitorSkipped), &[Invariant::I10], 1),
    (Port(planted::Fault::TokenNotStamped), &[Invariant::I3], 1),
    (
        Rule(rule::Fault::ApprovalOfAnotherDigest),
        &[Invariant::I7],
        10,
    ),
    (Port(planted::Fault::AbsenceFromRead), &[Invariant::I6], 60),
    (
        Port(planted::Fault::TargetReadAfterClaim),
        &[Invariant::I8],
        21,
    ),
    (
        Port(planted::Fault::ResumeWrites),
        &[Invariant::I6, Invariant::I8],
        4,
    ),
    (Rule(rule::Fault::CooldownFromClaim), &[Invariant::I5], 14),
    (Rule(rule::Fault::FactsAgedByArrival), &[Invariant::I11], 42),
    (Port(planted::Fault::AuditAfterClaim), &[Invariant::I8], 1),
    (Rule(rule::Fault::GuardIgnored), &[Invariant::I13], 11),
    (Port(planted::Fault::LeaseNotNamed), &[Invariant::I1], 6),
];

/// Returns the step between the seeds to try. Only multiples of it create the conditions that
/// trigger the fault.
fn seed_stride_for(fault: PlantedFault) -> u64 {
    match fault {
        // Even seeds have the smaller budget.
        Rule(rule::Fault::BudgetOutsideCommand) => 2,
        // Every other even seed has two replicas of each agent.
        Port(planted::Fault::LeaseNotNamed) => 2,
        // Every fourth seed delays half of the writes beyond their deadline.
        Port(planted::Fault::AbsenceFromRead) => 4,
        // Every seventh seed has agents that repeat their actions.
        Rule(rule::Fault::CooldownFromClaim) => 7,
        _ => 1,
    }
}

fn plant(fault: Option<PlantedFault>) {
    planted::plant(match fault {
        Some(Port(fault)) => Some(fault),
        _ => None,
    });
    rule::plant(match fault {
        Some(Rule(fault)) => Some(fault),
        _ => None,
    });
    skip_permit_verification(matches!(fault, Some(PermitUnverified)));
}

/// Returns the first seed that finds the fault by one of its invariants, with the finding.
fn find_seed_revealing(
    fault: PlantedFault,
    invariants: &[Invariant],
    first: u64,
) -> Option<(u64, String)> {
    let suitable = (first..).filter(|seed| seed.is_multiple_of(seed_stride_for(fault)));
    suitable.take(SEEDS_MAX).find_map(|seed| {
        plant(Some(fault));
        let outcome = run_seed(seed, false);
        plant(None);
        let found = outcome.findings.iter().find(|f| {
            invariants
                .iter()
                .any(|invariant| f.kind == FindingKind::Invariant(*invariant))
        })?;
        Some((seed, found.to_string().chars().take(200).collect()))
    })
}

/// `PICKET_SIM_FAULT` selects faults by a part of their name.
#[test]
fn every_planted_fault_violates_its_invariant() {
    let chosen = std::env::var("PICKET_SIM_FAULT").unwrap_or_default();
    let faults: Vec<_> = FAULTS
        .into_iter()
        .filter(|(fault, ..)| format!("{fault:?}").contains(&chosen))
        .collect();
    // Faults are planted per thread, so several can be tested at once.
    let missed: Vec<String> = std::thread::scope(|scope| {
        let searches: Vec<_> = faults
            .into_iter()
            .map(|(fault, invariants, first)| {
                scope.spawn(
                    move || match find_seed_revealing(fault, invariants, first) {
                        Some((seed, what)) => {
                            println!("{fault:?}: found by seed {seed}: {what}");
                            None
                        }
                        None => Some(format!("{fault:?}")),
                    },
                )
            })
            .collect();
        searches
            .into_iter()
            .filter_map(|search| search.join().unwrap())
            .collect()
    });
    assert_eq!(
        missed,
        Vec::<String>::new(),
        "not found within {SEEDS_MAX} seeds"
    );
}
