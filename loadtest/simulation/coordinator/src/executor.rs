//! A single-threaded async executor with virtual time. The seed decides which ready task runs next.
//!
//! Every task has an owner: a node, or the world outside the nodes. The tasks of a stopped
//! node do not run while time passes for the others. The tasks of a killed node are dropped
//! at once, wherever they were.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// The id of the node that a task runs on, or [`NO_HOST_NODE`] if it runs on none.
pub type HostNodeId = u64;
/// The node id of tasks that run on no node: clients, the network and fault injection.
pub const NO_HOST_NODE: HostNodeId = 0;

/// Virtual start time. It is above zero, so that subtracting a duration cannot underflow.
const VIRTUAL_START_NS: u64 = 3_600_000_000_000;
/// Percentage of choices that pick a random ready task instead of the oldest one. This produces
/// orders that a fair scheduler would rarely produce.
const OUT_OF_ORDER_PERCENT: u32 = 20;

type TaskFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Ready tasks, ordered by the poll that woke them and then by number. Tokio's channels wake their
/// waiters in a random order, which must not affect the run.
#[derive(Default)]
struct ReadyQueue {
    polls: AtomicU64,
    tasks: Mutex<BTreeSet<(u64, u64)>>,
}

impl ReadyQueue {
    fn tasks(&self) -> MutexGuard<'_, BTreeSet<(u64, u64)>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, task: u64) {
        self.tasks()
            .insert((self.polls.load(Ordering::Relaxed), task));
    }
}

struct TaskWaker {
    task: u64,
    queued: AtomicBool,
    ready: Arc<ReadyQueue>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            self.ready.push(self.task);
        }
    }
}

struct Task {
    owner: HostNodeId,
    /// `None` while the task is being polled.
    work: Option<TaskFuture>,
    waker: Arc<TaskWaker>,
}

pub(crate) struct Executor {
    now_ns: Cell<u64>,
    next_task: Cell<u64>,
    next_timer: Cell<u64>,
    current: Cell<HostNodeId>,
    tasks: RefCell<BTreeMap<u64, Task>>,
    ready: Arc<ReadyQueue>,
    stopped: RefCell<BTreeMap<HostNodeId, Vec<u64>>>,
    timers: RefCell<BTreeMap<(u64, u64), Waker>>,
    /// Nodes that were killed by one of their own tasks. Their tasks are dropped when that task
    /// yields.
    dying: RefCell<BTreeSet<HostNodeId>>,
    order: RefCell<ChaCha8Rng>,
    /// Random numbers for the code under test, for example for election timeouts.
    draws: RefCell<ChaCha8Rng>,
}

thread_local! {
    static CURRENT_EXECUTOR: RefCell<Option<Rc<Executor>>> = const { RefCell::new(None) };
}

fn current_executor() -> Option<Rc<Executor>> {
    CURRENT_EXECUTOR.with_borrow(Clone::clone)
}

/// Why a run ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunStalled {
    /// No task is ready and there is no timer.
    Deadlock,
    /// The run exceeded its maximum number of polls, so some task is in a busy loop.
    Spinning,
}

/// Runs `main` until it finishes, then drops all other tasks.
///
/// # Errors
/// Returns [`RunStalled`] if `main` cannot finish.
pub fn run(
    seed: u64,
    polls_max: u64,
    main: impl Future<Output = ()> + Send + 'static,
) -> Result<(), RunStalled> {
    let executor = Rc::new(Executor {
        now_ns: Cell::new(VIRTUAL_START_NS),
        next_task: Cell::new(0),
        next_timer: Cell::new(0),
        current: Cell::new(NO_HOST_NODE),
        tasks: RefCell::default(),
        ready: Arc::default(),
        stopped: RefCell::default(),
        timers: RefCell::default(),
        dying: RefCell::default(),
        order: RefCell::new(ChaCha8Rng::seed_from_u64(seed ^ 0x006f_7264_6572)),
        draws: RefCell::new(ChaCha8Rng::seed_from_u64(seed ^ 0x0064_7261_7773)),
    });
    CURRENT_EXECUTOR.set(Some(executor.clone()));
    let main_task = executor.spawn(NO_HOST_NODE, Box::pin(main));
    let result = executor.run_until_done(main_task, polls_max);
    // Dropping a task can access channels and timers of others, so the executor must still exist.
    loop {
        let Some((_, task)) = executor.tasks.borrow_mut().pop_first() else {
            break;
        };
        drop(task);
    }
    CURRENT_EXECUTOR.set(None);
    result
}

/// Discards a run that ended in a panic. Its tasks are leaked, because
/// dropping them might panic again.
pub fn abandon_run() {
    if let Some(executor) = CURRENT_EXECUTOR.take() {
        std::mem::forget(executor);
    }
}

impl Executor {
    fn spawn(&self, owner: HostNodeId, work: TaskFuture) -> u64 {
        let task = self.next_task.get();
        self.next_task.set(task + 1);
        let waker = Arc::new(TaskWaker {
            task,
            queued: AtomicBool::new(false),
            ready: self.ready.clone(),
        });
        self.tasks.borrow_mut().insert(
            task,
            Task {
                owner,
                work: Some(work),
                waker: waker.clone(),
            },
        );
        waker.wake();
        task
    }

    fn pick_ready_task(&self) -> Option<u64> {
        let mut ready = self.ready.tasks();
        if ready.len() < 2 {
            return ready.pop_first().map(|(_, task)| task);
        }
        let mut order = self.order.borrow_mut();
        let at = if order.random_range(0..100) < OUT_OF_ORDER_PERCENT {
            order.random_range(0..ready.len())
        } else {
            0
        };
        let picked = ready.iter().nth(at).copied()?;
        ready.remove(&picked);
        Some(picked.1)
    }

    fn poll_count(&self) -> u64 {
        self.ready.polls.load(Ordering::Relaxed)
    }

    fn run_until_done(&self, main_task: u64, polls_max: u64) -> Result<(), RunStalled> {
        loop {
            while let Some(task) = self.pick_ready_task() {
                self.poll(task);
                if !self.tasks.borrow().contains_key(&main_task) {
                    return Ok(());
                }
                if self.poll_count() > polls_max {
                    return Err(RunStalled::Spinning);
                }
            }
            let Some(((at, _), first)) = self.timers.borrow_mut().pop_first() else {
                return Err(RunStalled::Deadlock);
            };
            self.now_ns.set(at.max(self.now_ns.get()));
            first.wake();
        }
    }

    fn poll(&self, id: u64) {
        let (owner, mut work, waker) = {
            let mut tasks = self.tasks.borrow_mut();
            let Some(task) = tasks.get_mut(&id) else {
                return;
            };
            if let Some(held) = self.stopped.borrow_mut().get_mut(&task.owner) {
                held.push(id);
                return;
            }
            task.waker.queued.store(false, Ordering::Relaxed);
            let Some(work) = task.work.take() else { return };
            (task.owner, work, task.waker.clone())
        };
        self.ready.polls.fetch_add(1, Ordering::Relaxed);
        let before = self.current.replace(owner);
        let polled = work
            .as_mut()
            .poll(&mut Context::from_waker(&Waker::from(waker)));
        self.current.set(before);
        let dead = self.dying.borrow_mut().remove(&owner);
        match polled {
            Poll::Pending if !dead => {
                if let Some(task) = self.tasks.borrow_mut().get_mut(&id) {
                    task.work = Some(work);
                }
            }
            _ => {
                self.tasks.borrow_mut().remove(&id);
                drop(work);
            }
        }
        if dead {
            self.drop_tasks_of(owner);
        }
    }

    fn drop_tasks_of(&self, owner: HostNodeId) {
        self.stopped.borrow_mut().remove(&owner);
        loop {
            let next = self
                .tasks
                .borrow()
                .iter()
                .find(|(_, t)| t.owner == owner)
                .map(|(id, _)| *id);
            let Some(id) = next else { return };
            let gone = self.tasks.borrow_mut().remove(&id);
            // Dropping a task can wake others or cancel timers, so no `RefCell`
            // may be borrowed here.
            drop(gone);
        }
    }
}

/// Returns the virtual time in nanoseconds, or 0 outside of a run.
#[must_use]
pub fn now_ns() -> u64 {
    current_executor().map_or(0, |e| e.now_ns.get())
}

/// Returns the milliseconds since the run began.
#[must_use]
pub fn elapsed_ms() -> u64 {
    now_ns().saturating_sub(VIRTUAL_START_NS) / 1_000_000
}

/// Returns how many times the executor has polled a task in this run.
#[must_use]
pub fn poll_count() -> u64 {
    current_executor().map_or(0, |e| e.poll_count())
}

/// Returns a random number generator for the code under test, seeded from the run's seed.
#[must_use]
pub fn seeded_rng() -> rand::rngs::SmallRng {
    let seed = current_executor().map_or(0, |e| e.draws.borrow_mut().random());
    rand::rngs::SmallRng::seed_from_u64(seed)
}

/// Returns the id of the node that the current task runs on.
#[must_use]
pub fn current_host_node() -> HostNodeId {
    current_executor().map_or(NO_HOST_NODE, |e| e.current.get())
}

/// Spawns a task. Outside of a run, the task is dropped at once.
pub fn spawn_on_node(owner: HostNodeId, work: impl Future<Output = ()> + Send + 'static) {
    if let Some(executor) = current_executor() {
        executor.spawn(owner, Box::pin(work));
    }
}

/// Pauses all tasks of a node, as SIGSTOP would.
pub fn pause_tasks(owner: HostNodeId) {
    if let Some(executor) = current_executor() {
        executor.stopped.borrow_mut().entry(owner).or_default();
    }
}

/// Resumes the tasks of a paused node. Returns how many became ready during the pause.
pub fn resume_tasks(owner: HostNodeId) -> usize {
    let Some(executor) = current_executor() else {
        return 0;
    };
    let held = executor
        .stopped
        .borrow_mut()
        .remove(&owner)
        .unwrap_or_default();
    held.iter().for_each(|task| executor.ready.push(*task));
    held.len()
}

/// Drops all tasks of a node. If one of them is running, it is dropped when it yields.
pub fn kill_tasks(owner: HostNodeId) {
    let Some(executor) = current_executor() else {
        return;
    };
    if executor.current.get() == owner {
        executor.dying.borrow_mut().insert(owner);
    } else {
        executor.drop_tasks_of(owner);
    }
}

/// Completes at a given virtual time.
#[derive(Debug)]
pub struct Sleep {
    at_ns: u64,
    timer: Option<(u64, u64)>,
}

/// Sleeps until `at_ns`, in virtual time.
#[must_use]
pub const fn sleep_until_ns(at_ns: u64) -> Sleep {
    Sleep { at_ns, timer: None }
}

/// Sleeps for milliseconds of virtual time.
pub fn sleep_ms(ms: u64) -> Sleep {
    sleep_until_ns(now_ns().saturating_add(ms.saturating_mul(1_000_000)))
}

/// Sleeps for microseconds of virtual time.
pub fn sleep_us(us: u64) -> Sleep {
    sleep_until_ns(now_ns().saturating_add(us.saturating_mul(1_000)))
}

impl Sleep {
    fn cancel_timer(&mut self) {
        if let (Some(timer), Some(executor)) = (self.timer.take(), current_executor()) {
            executor.timers.borrow_mut().remove(&timer);
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(executor) = current_executor() else {
            return Poll::Pending;
        };
        self.cancel_timer();
        if executor.now_ns.get() >= self.at_ns {
            return Poll::Ready(());
        }
        let timer = (self.at_ns, executor.next_timer.get());
        executor.next_timer.set(timer.1 + 1);
        executor
            .timers
            .borrow_mut()
            .insert(timer, cx.waker().clone());
        self.timer = Some(timer);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.cancel_timer();
    }
}
