//! The state of a run: nodes with their disks and clocks, the network, and the recorded history.

use crate::actors::fleet::FakeCluster;
use crate::disk::MachineDisk;
use crate::events::SimEvent;
use crate::executor::{self, HostNodeId, NO_HOST_NODE};
use crate::history::History;
use crate::host::{DiskLog, Machine, Node};
use crate::network::{Network, SimPeers};
use crate::options::Options;
use crate::trace::Trace;
use ed25519_dalek::SigningKey;
use openraft::BasicNode;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{InitializeError, RaftError};
use picket_coordinator::log::LogError;
use picket_coordinator::raft::{ApplyOutcome, Entry};
use picket_coordinator::{rule_level, ticks};
use picket_core::time::Timestamp;
use picket_state_machine::State;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Wall time at the start of a run, in milliseconds.
const WALL_START_MS: i64 = 1_800_000_000_000;

/// A machine, with or without a running process.
struct SimMachine {
    machine_disk: MachineDisk,
    /// Offset of its wall clock from the true time, in milliseconds.
    clock_offset_ms: Arc<AtomicI64>,
    incarnations: u64,
    /// True while a process runs, even if it is still opening its log.
    up: bool,
    node: Option<Arc<Node>>,
}

pub struct World {
    pub options: Options,
    /// Signs permits and claims on all nodes. Callers verify them with it.
    pub key: SigningKey,
    machines: Mutex<BTreeMap<u64, SimMachine>>,
    network: Mutex<Network>,
    history: Mutex<History>,
    fleet: Mutex<FakeCluster>,
    trace: Mutex<Trace>,
    /// Number of callers that have not finished.
    active_callers: AtomicU64,
    closing: AtomicBool,
}

thread_local! {
    static CURRENT_WORLD: RefCell<Option<Arc<World>>> = const { RefCell::new(None) };
}

fn lock<T>(what: &Mutex<T>) -> MutexGuard<'_, T> {
    what.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records that a node applied an entry. Called by `Host::record_applied_entry`.
pub fn record_applied_entry(entry: &Entry, effect: &ApplyOutcome, state: &State) {
    let world = CURRENT_WORLD.with_borrow(Clone::clone);
    if let Some(world) = world {
        let node = executor::current_host_node();
        world.trace(format_args!("{node} applies {}", entry.log_id));
        world.history().record_applied(node, entry, effect, state);
    }
}

/// Counts a fault that took effect.
pub fn count_event(event: SimEvent) {
    if let Some(world) = CURRENT_WORLD.with_borrow(Clone::clone) {
        world.history().count_event(event);
    }
}

/// Cuts the power of a machine in the middle of a disk operation.
pub fn cut_power(id: u64) {
    if let Some(world) = CURRENT_WORLD.with_borrow(Clone::clone) {
        executor::spawn_on_node(NO_HOST_NODE, async move { world.kill_node(id, true) });
    }
}

impl World {
    /// Creates the machines without starting any node.
    #[must_use]
    pub fn new(seed: u64, options: Options, keep_trace: bool) -> Arc<Self> {
        let machines = (1..=options.nodes).map(|id| {
            let sim_machine = SimMachine {
                machine_disk: MachineDisk::new(id, seed ^ (id << 32)),
                clock_offset_ms: Arc::default(),
                incarnations: 0,
                up: false,
                node: None,
            };
            (id, sim_machine)
        });
        let world = Arc::new(Self {
            key: SigningKey::from_bytes(&[7; 32]),
            machines: Mutex::new(machines.collect()),
            network: Mutex::new(Network::new(seed ^ 0x6e_6574)),
            history: Mutex::default(),
            fleet: Mutex::default(),
            trace: Mutex::new(Trace::new(keep_trace)),
            active_callers: AtomicU64::new(0),
            closing: AtomicBool::new(false),
            options,
        });
        CURRENT_WORLD.set(Some(world.clone()));
        world
    }

    /// Ends the run. Later events are no longer recorded.
    pub fn stop_recording_events() {
        CURRENT_WORLD.set(None);
    }

    pub fn network(&self) -> MutexGuard<'_, Network> {
        lock(&self.network)
    }

    pub fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub fn fake_cluster(&self) -> MutexGuard<'_, FakeCluster> {
        lock(&self.fleet)
    }

    /// Drops the nodes at the end of a run. The nodes and the world refer to each other, so their
    /// memory would leak otherwise.
    pub fn drop_nodes(&self) {
        let nodes: Vec<_> = lock(&self.machines)
            .values_mut()
            .filter_map(|machine| machine.node.take())
            .collect();
        // Drop them without holding the lock, because this wakes other tasks.
        drop(nodes);
    }

    /// Removes and returns the history and the trace of the run.
    pub fn take_history_and_trace(&self) -> (History, Trace) {
        (
            std::mem::take(&mut *self.history()),
            std::mem::take(&mut *lock(&self.trace)),
        )
    }

    /// Adds a line to the trace.
    pub fn trace(&self, what: fmt::Arguments<'_>) {
        lock(&self.trace).add_line(what);
    }

    /// Spawns a caller and counts it until it finishes, so that the end of the run can detect
    /// callers that still wait.
    pub fn spawn_caller(self: &Arc<Self>, acting: impl Future<Output = ()> + Send + 'static) {
        self.active_callers.fetch_add(1, Ordering::Relaxed);
        let world = self.clone();
        executor::spawn_on_node(NO_HOST_NODE, async move {
            acting.await;
            world.active_callers.fetch_sub(1, Ordering::Relaxed);
        });
    }

    /// Returns the number of callers that have not finished.
    pub fn active_callers(&self) -> u64 {
        self.active_callers.load(Ordering::Relaxed)
    }

    /// Asks all simulated clients to finish.
    pub fn ask_callers_to_finish(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Returns true once the simulated clients have been asked to finish.
    pub fn callers_must_finish(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }

    /// Returns the ids of all machines.
    #[must_use]
    pub fn machine_ids(&self) -> Vec<HostNodeId> {
        lock(&self.machines).keys().copied().collect()
    }

    /// Returns the node that runs on a machine.
    #[must_use]
    pub fn running_node(&self, id: u64) -> Option<Arc<Node>> {
        lock(&self.machines).get(&id)?.node.clone()
    }

    #[must_use]
    pub fn machine_disk(&self, id: u64) -> Option<MachineDisk> {
        Some(lock(&self.machines).get(&id)?.machine_disk.clone())
    }

    /// Sets the offset of a machine's wall clock.
    pub fn set_clock_offset(&self, id: u64, offset_ms: i64) {
        let before = lock(&self.machines)
            .get(&id)
            .map(|machine| machine.clock_offset_ms.swap(offset_ms, Ordering::Relaxed));
        match before {
            Some(before) if offset_ms > before => self.history().count_event(SimEvent::ClockAhead),
            Some(before) if offset_ms < before => self.history().count_event(SimEvent::ClockBack),
            _ => {}
        }
    }

    /// Returns the simulated wall-clock time without any machine's clock offset.
    #[must_use]
    pub fn wall_time() -> Timestamp {
        Timestamp(WALL_START_MS + executor::elapsed_ms() as i64)
    }

    /// Returns the running node that considers itself leader in the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        let nodes: Vec<_> = lock(&self.machines)
            .values()
            .filter_map(|m| m.node.clone())
            .collect();
        let leading = nodes.iter().filter(|n| n.raft.is_leader());
        leading
            .max_by_key(|n| n.raft.metrics().borrow_watched().current_term)
            .map(|n| n.id)
    }

    /// Starts a process on a machine that has none.
    pub fn start_node(self: &Arc<Self>, id: u64) {
        let (disk, offset, incarnation) = {
            let mut machines = lock(&self.machines);
            let Some(machine) = machines.get_mut(&id).filter(|m| !m.up) else {
                return;
            };
            machine.up = true;
            machine.incarnations += 1;
            (
                machine.machine_disk.mount(),
                machine.clock_offset_ms.clone(),
                machine.incarnations,
            )
        };
        self.trace(format_args!("{id} starts, incarnation {incarnation}"));
        let world = self.clone();
        executor::spawn_on_node(id, async move {
            if let Err(why) = world.serve(id, disk, offset, incarnation).await {
                world.trace(format_args!("{id} did not start: {why}"));
                world.handle_failed_start(id, &why);
            }
        });
    }

    /// Does the same as `picket_coordinator::serve_on`, without sockets.
    async fn serve(
        self: &Arc<Self>,
        id: u64,
        disk: crate::disk::SimDisk,
        offset: Arc<AtomicI64>,
        incarnation: u64,
    ) -> Result<(), StartError> {
        let dir = Path::new("/data");
        let log = DiskLog::open_on(disk.clone(), dir, self.options.segment_bytes).await?;
        let machine = Machine::open_on(disk, dir, self.options.settings.clone()).await?;
        let peers = SimPeers::new(id, self.clone());
        let config = self
            .options
            .timers
            .raft_config()
            .map_err(|e| StartError::Raft(e.to_string()))?;
        let raft =
            openraft::Raft::new(id, Arc::new(config), peers.clone(), log, machine.clone()).await;
        let raft = raft.map_err(|e| StartError::Raft(e.to_string()))?;
        let clock = Arc::new(move || Self::wall_time().plus_ms(offset.load(Ordering::Relaxed)));
        let node = Arc::new(Node::new(
            id,
            raft.clone(),
            machine,
            peers,
            self.key.clone(),
            "simulated".to_owned(),
            clock,
        ));
        executor::spawn_on_node(
            id,
            ticks::propose_ticks(
                node.clone(),
                self.options.timers.tick_ms,
                format!("tick-{id}-{incarnation}"),
            ),
        );
        executor::spawn_on_node(
            id,
            rule_level::raise_when_supported(node.clone(), format!("rules-{id}-{incarnation}")),
        );
        if let Some(machine) = lock(&self.machines).get_mut(&id) {
            machine.node = Some(node);
        }
        if id == 1 {
            let members: BTreeMap<u64, BasicNode> = (1..=self.options.voters)
                .map(|id| (id, BasicNode::new(format!("n{id}"))))
                .collect();
            match raft.initialize(members).await {
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(error) => return Err(StartError::Raft(error.to_string())),
            }
        }
        Ok(())
    }

    /// Handles a failed start. A node with an undamaged disk must start; if the disk fails only
    /// temporarily, the supervisor starts the node again later.
    fn handle_failed_start(self: &Arc<Self>, id: u64, why: &StartError) {
        if let StartError::Log(LogError::Damaged { .. } | LogError::InUse { .. }) = why {
            self.history().record_failed_start(id, why.to_string());
        }
        let world = self.clone();
        executor::spawn_on_node(NO_HOST_NODE, async move { world.kill_node(id, false) });
    }

    /// Kills the process at once. With `power`, the machine also loses power, and
    /// unsynced data may be lost.
    pub fn kill_node(&self, id: u64, power: bool) {
        {
            let mut machines = lock(&self.machines);
            let Some(machine) = machines.get_mut(&id).filter(|m| m.up) else {
                return;
            };
            machine.up = false;
            machine.machine_disk.crash(power);
        }
        self.history().count_event(if power {
            SimEvent::PowerLost
        } else {
            SimEvent::ProcessKilled
        });
        self.trace(format_args!(
            "{id} dies{}",
            if power { " of a power failure" } else { "" }
        ));
        executor::kill_tasks(id);
        // Drop the node after its tasks and without holding the lock, because
        // this wakes other tasks.
        let node = lock(&self.machines)
            .get_mut(&id)
            .and_then(|m| m.node.take());
        drop(node);
        self.history().record_process_exit(id);
    }

    /// Returns true if the node's Raft stopped by itself because its disk failed.
    #[must_use]
    pub fn has_failed(&self, id: u64) -> bool {
        self.running_node(id)
            .is_some_and(|node| node.raft.metrics().borrow_watched().running_state.is_err())
    }
}

/// Why a process did not start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("{0}")]
    Raft(String),
}
