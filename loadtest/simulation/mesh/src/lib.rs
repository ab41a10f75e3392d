//! A deterministic simulation of the whole mesh. The production agents, observers,
//! actuators and coordinator run on simulated machines and networks, around a simulated
//! cluster that others change too.
//!
//! One seed decides everything, as in the coordinator's own simulation, whose runtime, disks and
//! networks this crate uses. Diagnoses may be fabricated, telemetry may
//! be late, duplicated or lost, and any role may die at any point. The checks examine the writes
//! that landed in the cluster, and the log.

pub mod change_feed;
mod checks;
mod coordinator;
mod executor;
mod fabricating;
mod foreign;
pub mod inspection;
pub mod planted;
mod restores;
mod rogue;
mod roles;
mod site;
mod telemetry;
mod transport;
mod workload;

pub use telemetry::due_batches;

use picket_coordinator_simulation::{
    CampaignSummary, Options, SeedOutcome, SimEvent, run_all, run_seed_with,
};
use picket_core::limits::LimitRules;
use picket_state_machine::Settings;
use restores::RestoreWorkload;
use std::sync::Arc;
use workload::MeshWorkload;

#[must_use]
pub fn run_seed(seed: u64, keep_trace: bool) -> SeedOutcome {
    run_seed_for(seed, FAULT_INJECTION_MS, keep_trace)
}

/// Like [`run_seed`], but injects faults for `chaos_ms`.
#[must_use]
pub fn run_seed_for(seed: u64, chaos_ms: u64, keep_trace: bool) -> SeedOutcome {
    let options = options_for_seed(seed, chaos_ms);
    run_seed_with(
        Arc::new(MeshWorkload::default()),
        seed,
        &options,
        keep_trace,
    )
}

/// Runs a seed in which people ask for restores of several objects.
#[must_use]
pub fn run_seed_with_restores(seed: u64, keep_trace: bool) -> SeedOutcome {
    let mut options =
        options_for_seed(seed, RESTORES_FAULT_INJECTION_MS).mostly_with_one_node(seed);
    options.has_plans = true;
    options.fault_gap_ms = options.fault_gap_ms.max(10_000);
    let settings = &mut options.settings;
    settings.allow_requests = true;
    settings.hour_ms = 10_000;
    // The cluster has seven pods.
    settings.limits.max_fleet_restart_ratio = 0.5;
    settings.limits.cooldown_ms = 2_000;
    settings.limits.warmup_ms = 5_000;
    let workload = Arc::new(RestoreWorkload::default());
    run_seed_with(workload, seed, &options, keep_trace)
}

/// Runs each seed. Calls `on_done` for each result, in the order of `seeds`.
#[must_use]
pub fn run_seeds(seeds: &[u64], on_done: impl FnMut(&SeedOutcome) + Send) -> CampaignSummary {
    let possible_events: Vec<SimEvent> = SimEvent::COORDINATOR
        .into_iter()
        .chain(SimEvent::MESH)
        .collect();
    run_all(
        seeds,
        &possible_events,
        |seed| run_seed(seed, false),
        on_done,
    )
}

/// How long faults are injected, in virtual time. The baselines need the first minute.
const FAULT_INJECTION_MS: u64 = 170_000;

/// That leaves time for about five plans.
const RESTORES_FAULT_INJECTION_MS: u64 = 120_000;

/// Varies the set-up by seed, like the coordinator's simulation. Timeouts and intervals are
/// shortened, so that many events fit into a few minutes of virtual time.
fn options_for_seed(seed: u64, chaos_ms: u64) -> Options {
    let of_coordinator = Options::for_seed(seed);
    // Leave gaps between faults. A coordinator that fails constantly would permit no actions, so
    // there would be nothing to check.
    let fault_gap_ms = [2_000, 6_000, 20_000][(seed / 3 % 3) as usize];
    Options {
        settings: settings_for_seed(seed),
        chaos_ms,
        fault_gap_ms,
        ..of_coordinator
    }
}

fn settings_for_seed(seed: u64) -> Settings {
    Settings {
        limits: LimitRules {
            // There are about seventy pods, so this allows three or seven disruptions.
            max_fleet_restart_ratio: if seed.is_multiple_of(2) { 0.05 } else { 0.1 },
            cooldown_ms: 20_000,
            evidence_ttl_ms: 20_000,
            facts_ttl_ms: 10_000,
            warmup_ms: 20_000,
            breaker_failures: 4,
            ..LimitRules::default()
        },
        demonstration: true,
        permit_ttl_ms: 10_000,
        act_deadline_ms: 8_000,
        report_grace_ms: 4_000,
        approval_ttl_ms: 20_000,
        queue_ttl_ms: 15_000,
        sync_ttl_ms: 5_000,
        monitor_window_ms: 40_000,
        lease_ttl_ms: 15_000,
        refresh_ttl_ms: 8_000,
        preempt_grace_ms: 2_000,
        hour_ms: 60_000,
        // This must exceed the length of a run plus twice the largest clock offset, or a retried
        // command could take effect twice.
        request_retention_ms: 15 * 60_000,
        entries_ended_max: 4_096,
        changes_max: 4_096,
        ..Settings::default()
    }
}
