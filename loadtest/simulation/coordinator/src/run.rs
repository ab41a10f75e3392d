//! Runs one seed and checks the result.

use crate::client::Client;
use crate::events::EventCounts;
use crate::executor::{self, RunStalled};
use crate::finding::{Finding, FindingKind};
use crate::history::History;
use crate::options::Options;
use crate::world::World;
use crate::{actors, checks, nemesis};
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::scope::Scope;
use picket_state_machine::RuleLevel;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A run with more polls than this is assumed to be in a busy loop.
const TASK_POLLS_MAX: u64 = 20_000_000;
/// Time that the nodes get for restarts and elections after all faults are healed. A later call
/// that gets no answer fails the run.
pub(crate) const RECOVERY_AFTER_HEALING_MS: u64 = 8_000;

/// The result of one seed.
#[derive(Clone, Debug)]
pub struct SeedOutcome {
    pub seed: u64,
    /// Number of task polls, a measure of the length of the run.
    pub steps: u64,
    /// Number of log entries.
    pub entries: u64,
    /// The number of answered calls and of all calls.
    pub answered: (u64, u64),
    /// How often each fault took effect.
    pub happened: EventCounts,
    /// The failures found.
    pub findings: Vec<Finding>,
    pub trace_digest: u64,
    /// The trace's text; empty unless requested.
    pub trace: String,
}

/// The callers of the coordinator in a run, and additional checks at its end.
pub trait Workload {
    /// Starts all callers. Each one must be registered with [`World::spawn_caller`], so that the
    /// run knows when all have finished.
    fn start(&self, world: &Arc<World>, seed: u64);
    /// Checks the result of a completed run.
    fn check(&self, history: &mut History, world: &World);
    /// How long callers continue after healing before they are asked to finish,
    /// in virtual milliseconds.
    fn drain_ms(&self) -> u64 {
        RECOVERY_AFTER_HEALING_MS
    }
}

/// The simulated callers in `actors`. They share only the protocol's types with the code under
/// test.
struct ScriptedWorkload;

impl Workload for ScriptedWorkload {
    fn start(&self, world: &Arc<World>, seed: u64) {
        actors::start(world, seed);
    }

    fn check(&self, _: &mut History, _: &World) {}
}

#[must_use]
pub fn run_seed(seed: u64, options: &Options, keep_trace: bool) -> SeedOutcome {
    run_seed_with(Arc::new(ScriptedWorkload), seed, options, keep_trace)
}

/// Runs one seed with the given callers.
#[must_use]
pub fn run_seed_with(
    workload: Arc<dyn Workload + Send + Sync>,
    seed: u64,
    options: &Options,
    keep_trace: bool,
) -> SeedOutcome {
    let world = World::new(seed, options.clone(), keep_trace);
    let steps = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let counted = steps.clone();
    let (shared_world, shared_workload) = (world.clone(), workload.clone());
    let ran = catch_unwind(AssertUnwindSafe(|| {
        executor::run(seed, TASK_POLLS_MAX, async move {
            simulate(&shared_world, &*shared_workload, seed).await;
            counted.store(executor::poll_count(), std::sync::atomic::Ordering::Relaxed);
            shared_world.drop_nodes();
        })
    }));
    World::stop_recording_events();
    let (mut history, trace) = world.take_history_and_trace();
    match ran {
        Ok(Ok(())) => {}
        Ok(Err(RunStalled::Deadlock)) => {
            history.add_finding(FindingKind::Liveness, "deadlock: no task can run")
        }
        Ok(Err(RunStalled::Spinning)) => history.add_finding(
            FindingKind::Liveness,
            format!("the run did not finish within {TASK_POLLS_MAX} polls"),
        ),
        Err(panic) => {
            executor::abandon_run();
            history.add_finding(FindingKind::Panic, panic_text(&*panic));
        }
    }
    checks::check(&mut history, options, &world);
    workload.check(&mut history, &world);
    let answered = history.calls.iter().filter(|c| c.is_answered()).count() as u64;
    let (trace_digest, _, trace) = trace.finish();
    SeedOutcome {
        seed,
        steps: steps.load(std::sync::atomic::Ordering::Relaxed),
        entries: history.log.len() as u64,
        answered: (answered, history.calls.len() as u64),
        happened: history.happened,
        findings: history.findings,
        trace_digest,
        trace,
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a message").to_owned()
}

async fn simulate(world: &Arc<World>, workload: &(dyn Workload + Send + Sync), seed: u64) {
    for id in world.machine_ids() {
        world.start_node(id);
    }
    enable_newest_rule_level(world, seed).await;
    workload.start(world, seed);
    nemesis::inject_faults(world, seed).await;
    nemesis::heal_all_faults(world).await;
    let healed_ms = executor::elapsed_ms();
    world.history().healed_ms = Some(healed_ms);
    executor::sleep_ms(workload.drain_ms()).await;
    world.ask_callers_to_finish();
    let until = executor::elapsed_ms() + world.options.heal_ms - RECOVERY_AFTER_HEALING_MS;
    while world.active_callers() > 0 && executor::elapsed_ms() < until {
        executor::sleep_ms(50).await;
    }
    if world.active_callers() > 0 {
        world.history().add_finding(
            FindingKind::Liveness,
            format!(
                "{} callers are still waiting {} ms after they were asked to shut down",
                world.active_callers(),
                world.options.heal_ms
            ),
        );
        return;
    }
    check_all_nodes_serve(world, seed).await;
}

/// Returns once the newest rules are in force. The founding leader raises the level itself, unless
/// a node is late. This call is safe then too, because all nodes of a run have the same version.
async fn enable_newest_rule_level(world: &Arc<World>, seed: u64) {
    let mut client = Client::new(world, Principal::Node(1), "rules", seed);
    client
        .submit(Command::RaiseRules {
            level: RuleLevel::NEWEST.0,
        })
        .await;
}

/// Checks that every node answers a new command and a new read, and that all
/// nodes reach the same state.
async fn check_all_nodes_serve(world: &Arc<World>, seed: u64) {
    let mut client = Client::new(world, Principal::Human("probe".into()), "probe", seed);
    for id in world.machine_ids() {
        client.prefer_node(id);
        let scope = Scope::External("probe".into(), id.to_string());
        client
            .submit(Command::AcquireLease {
                scopes: vec![scope],
                ttl_ms: 1_000,
            })
            .await;
        let _ = client.read_status().await;
    }
    // Followers learn about the last commit with the next heartbeat.
    executor::sleep_ms(1_000).await;
    let mut ends = Vec::new();
    for id in world.machine_ids() {
        let Some(node) = world.running_node(id) else {
            continue;
        };
        let (last, digest) = node.machine.read_with_last_applied(|state, last| {
            (last.map(|l| l.index), crate::history::digest_of(state))
        });
        ends.push((id, last, digest));
    }
    let members: Vec<u64> = world
        .leader()
        .and_then(|id| world.running_node(id))
        .map(|n| n.raft.voter_ids().collect())
        .unwrap_or_default();
    if members.is_empty() {
        world
            .history()
            .add_finding(FindingKind::Liveness, "the run ended without a leader");
    }
    let newest = ends
        .iter()
        .filter_map(|(_, last, _)| *last)
        .max()
        .unwrap_or(0);
    for (id, last, digest) in &ends {
        let index = last.unwrap_or(0);
        // The leader commits ticks in the meantime, so a small lag is normal. Nodes that are not
        // members receive nothing.
        if newest - index > 8 && members.contains(id) {
            world.history().add_finding(
                FindingKind::Liveness,
                format!("node {id} is at entry {index} when another is at {newest}"),
            );
        }
        // A spare node that never became a member has applied nothing.
        if let Some(index) = last {
            world.history().states_at_end.push((*index, *digest));
        }
    }
}
