//! Shows that the checks work: every injected fault is found, either by the random runs or by a
//! test for exactly that fault.

mod each_fault;
mod plan_faults;
mod role_faults;

use crate::acts::CheckedWorld;
use crate::commands::*;
use crate::moves::{
    Move, arbitrary_move, arbitrary_move_with_plans, arbitrary_move_with_roles,
    insert_pauses_before_posting_facts, seeded_moves,
};
use crate::steps::*;
use crate::world::*;
use picket_core::action::Digest;
use picket_core::coordination::{AttributedRequest, Command, Proposer, Resolution};
use picket_core::facts::ClusterFacts;
use picket_core::guard::Guard;
use picket_core::ids::Principal;
use picket_core::phase::Phase;
use picket_core::scope::Scope;
use picket_state_machine::*;
use proptest::prelude::*;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Number of seeds to try before a fault counts as not found. The seeds are fixed. The slowest
/// fault needed 165 of them, most needed at most 40.
const SEEDS_MAX: u8 = 250;

/// Faults that the random runs cannot find: they always approve the action that was shown, their
/// facts always arrive promptly, most runs are shorter than the cooldown, and none has a playbook, a
/// model or data. The simulations of the coordinator and of the whole system find these faults.
const NOT_FOUND_BY_RANDOM_RUNS: [Fault; 9] = [
    Fault::ApprovalOfAnotherDigest,
    Fault::FactsAgedByArrival,
    Fault::CooldownFromClaim,
    Fault::StandingForOtherTarget,
    Fault::StandingForOtherValue,
    Fault::StandingForOtherTrigger,
    Fault::StandingAfterItsEnd,
    Fault::SuggestionApproves,
    Fault::ErasureIgnored,
];

/// Faults that only the steps for roles, holds, reverts and requests find.
const FAULTS_OF_ROLES: [Fault; 10] = [
    Fault::RoleScopeIgnored,
    Fault::SecondPersonUnconfirmed,
    Fault::BothApproversInChat,
    Fault::SecondAdminSkipped,
    Fault::AssistSurvivesStop,
    Fault::HoldOnlyAtProposal,
    Fault::OfferOnlyAtProposal,
    Fault::ModelTrusted,
    Fault::MitigationTrusted,
    Fault::AgentPassesAsPerson,
];

/// Faults that only the steps for general changes find.
const FAULTS_OF_PLANS: [Fault; 7] = [
    Fault::ChangeTrusted,
    Fault::StepUnattested,
    Fault::StepRepeated,
    Fault::PlanOutlastsStop,
    Fault::HalfPlanSilent,
    Fault::StepsAtOnce,
    Fault::UnwrittenStepUndone,
];

/// The steps from which a run is drawn.
#[derive(Copy, Clone, Debug)]
enum Mix {
    Plain,
    Roles,
    Plans,
}

/// Number of failed actions that opens the circuit breaker, in runs that do not test the breaker.
const BREAKER_FAILURE_THRESHOLD: u32 = 100;

/// Plants a fault in the current thread until it is dropped.
struct PlantedFaultGuard;

impl PlantedFaultGuard {
    fn new(fault: Fault) -> Self {
        plant(Some(fault));
        Self
    }
}

impl Drop for PlantedFaultGuard {
    fn drop(&mut self) {
        plant(None);
    }
}

/// Runs one random sequence of commands, and returns the message of the first failed check.
/// `breaker_failures` is the number of failed actions that opens the circuit breaker.
fn play_random_run(seed: u8, breaker_failures: u32, mix: Mix) -> Result<(), String> {
    let moves = match mix {
        Mix::Plain => arbitrary_move().boxed(),
        Mix::Roles => arbitrary_move_with_roles().boxed(),
        Mix::Plans => arbitrary_move_with_plans().boxed(),
    };
    let acts = seeded_moves(seed, moves, 120);
    let run = AssertUnwindSafe(|| {
        let world = World::with(|settings| settings.limits.breaker_failures = breaker_failures);
        let mut watched = CheckedWorld::new(world);
        for act in &insert_pauses_before_posting_facts(acts) {
            watched.step(act);
        }
        watched.step(&Move::Snapshot);
    });
    catch_unwind(run).map_err(|why| {
        let text = why
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| why.downcast_ref::<&str>().map(|s| (*s).to_owned()));
        text.unwrap_or_default()
    })
}

/// Returns the first seed whose random run detects the fault, and the message of the failed check.
fn first_seed_that_finds(fault: Fault) -> Option<(u8, String)> {
    let _planted = PlantedFaultGuard::new(fault);
    // Use a threshold of 1 only for the circuit breaker's own fault, because an open breaker blocks
    // most other actions.
    let failures = if fault == Fault::BreakerClosesWithTime {
        1
    } else {
        BREAKER_FAILURE_THRESHOLD
    };
    let mix = if FAULTS_OF_ROLES.contains(&fault) {
        Mix::Roles
    } else if FAULTS_OF_PLANS.contains(&fault) {
        Mix::Plans
    } else {
        Mix::Plain
    };
    (0..SEEDS_MAX).find_map(|seed| {
        let found = play_random_run(seed, failures, mix).err();
        found.map(|why| (seed, why))
    })
}

#[test]
fn random_runs_find_every_planted_fault() {
    let is_elsewhere =
        |fault: &Fault| NOT_FOUND_BY_RANDOM_RUNS.contains(fault) || FAULTS_OF_PLANS.contains(fault);
    assert_found(Fault::ALL.into_iter().filter(|fault| !is_elsewhere(fault)));
}

#[test]
fn random_runs_find_the_faults_of_plans() {
    assert_found(FAULTS_OF_PLANS);
}

fn assert_found(faults: impl IntoIterator<Item = Fault>) {
    let mut missed = Vec::new();
    for fault in faults {
        match first_seed_that_finds(fault) {
            Some((seed, why)) => println!(
                "{fault:?}: found by seed {seed}: {}",
                why.chars().take(160).collect::<String>()
            ),
            None => missed.push(fault),
        }
    }
    assert_eq!(
        missed,
        vec![],
        "these faults were not detected within {SEEDS_MAX} seeds"
    );
}

#[test]
fn random_runs_pass_without_planted_faults() {
    for seed in 0..SEEDS_MAX {
        let failures = if seed % 2 == 0 {
            1
        } else {
            BREAKER_FAILURE_THRESHOLD
        };
        for mix in [Mix::Plain, Mix::Roles, Mix::Plans] {
            let result = play_random_run(seed, failures, mix);
            assert_eq!(result, Ok(()), "seed {seed}, {mix:?}");
        }
    }
}
