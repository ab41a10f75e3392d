//! A configuration to check: the possible actions, how often each fault may
//! happen, and the active rules.

use crate::plan::Plan;
use crate::rules::Rules;
use crate::witness::Witness;

/// Maximum number of actions.
pub const ACTIONS_MAX: usize = 3;
/// Number of entries: the actions, followed by the undo of each.
pub const LEDGER_SLOTS: usize = 2 * ACTIONS_MAX;
pub const SCOPES: usize = 2;
pub const TARGET_COUNT: usize = 2;
/// Number of processes that can be the cluster's actuator. One is current.
pub const ACTUATORS: usize = 2;
/// Number of processes that can be the cluster's observer. One is current.
pub const OBSERVERS: usize = 2;
pub const AGENTS: usize = 2;
/// Number of restore epochs: before and after a restore.
pub const RESTORE_EPOCHS: usize = 2;

/// An agent's autonomy phase, which decides whether its actions are only recorded, need approval or
/// run unattended.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "docs/internals/protocol.md names them")]
pub enum AutonomyPhase {
    Observe,
    Assist,
    Autonomous,
}

/// How an action in a playbook's name relates to the standing approval.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PlaybookUse {
    AsApproved,
    /// It has another workload or another value.
    Different,
}

/// An action that an agent can propose once per restore epoch.
#[derive(Copy, Clone, Debug)]
pub struct ActionSpec {
    /// The proposing agent.
    pub agent: u8,
    /// Bitmask of the scopes on which the action needs a lease.
    pub scopes: u8,
    /// The target of each write, in order. One or two writes.
    pub writes: &'static [u8],
    /// Number of pods that it takes down.
    pub cost: u8,
    /// True if it starts new pods first. It then reserves its cost, but takes no ready pod away.
    pub surges: bool,
    /// True if the incident has severity 1 or 2 from the start.
    pub severe: bool,
    /// 0 is the highest priority.
    pub priority: u8,
    /// Identifies the kind of action and the service. Actions of one group share a cooldown.
    pub group: u8,
    /// True if the action can be undone.
    pub reversible: bool,
    /// True if the action only saves costs and does not fix a fault.
    pub saving: bool,
    /// True if the action takes back the change that left the target's initial content.
    pub reverts: bool,
    /// True if the action is for harm whose cause is not known.
    pub mitigates: bool,
    /// True if a language model suggests the action.
    pub suggested: bool,
    /// Set if the agent proposes it in a playbook's name.
    pub playbook: Option<PlaybookUse>,
    /// The restore epochs in which it can be proposed, as bits.
    pub restore_epochs: u8,
}

impl ActionSpec {
    /// An action with one write to target 0 under scope 0. It takes no pods down.
    pub const SINGLE_WRITE: Self = Self {
        agent: 0,
        scopes: 1,
        writes: &[0],
        cost: 0,
        surges: false,
        severe: false,
        priority: 2,
        group: 0,
        reversible: true,
        saving: false,
        reverts: false,
        mitigates: false,
        suggested: false,
        playbook: None,
        restore_epochs: 3,
    };
}

/// How often each event may happen. With 0 or `false`, it does not happen in this configuration.
#[derive(Copy, Clone, Debug, Default)]
pub struct Bounds {
    /// Crashes of actuators. They lose their memory but keep their journal.
    pub crashes: u8,
    /// Registrations of actuators after the first one.
    pub registrations: u8,
    /// Content changes of targets by other writers.
    pub foreign_writes: u8,
    /// True if other writers may also write exactly the content that the first action would write.
    pub foreign_equal: bool,
    /// Updates that change only a target's version.
    pub status_writes: u8,
    /// How often other writers may remove a target's fencing token without changing anything else.
    pub fence_removals: u8,
    /// True if an actuator may send a refused write again. Needs `generation`.
    pub retries: bool,
    /// True if `act_deadline` can pass, after which the coordinator stops waiting.
    pub deadlines: bool,
    /// True if permits, queue places and approvals can expire.
    pub expiry: bool,
    /// How often a user may resolve an action whose outcome is unknown.
    pub resolves: u8,
    /// True if the observer grades actions.
    pub grades: bool,
    /// True if the observer may grade an action as a regression.
    pub regressions: bool,
    /// Undos requested by a user.
    pub undos: u8,
    /// True if actions that finished with a good grade can still be found harmful and be undone.
    pub late: bool,
    /// Withdrawals sent by agents and actuators.
    pub withdrawals: u8,
    /// STOPs by a user.
    pub stops: u8,
    /// True if STOP may also be set with permission for undos.
    pub keeping_stops: bool,
    /// How often a user may request the release of STOP.
    pub releases: u8,
    /// Promotions sent by a user.
    pub promotions: u8,
    /// True if incidents can rise to severity 1 or 2.
    pub severity_rises: bool,
    /// True if workloads can become protected, and the observer can lose the rights to see that.
    pub guards: bool,
    /// True if a playbook's trigger and its standing approval can end at any time.
    pub playbook_ends: bool,
    /// Ticks of the replicated clock. Agents' evidence and observer reports are valid for one tick.
    pub ticks: u8,
    /// How often observers may read the cluster and report. With 0, the coordinator's view is
    /// always up to date.
    pub readings: u8,
    /// Registrations of observers after the first one.
    pub observer_registrations: u8,
    /// Grades sent as messages. With 0, grades arrive at once.
    pub grade_messages: u8,
    /// Pods taken down by others.
    pub foreign_disruptions: u8,
    /// True if pods that an action took down can recover.
    pub heals: bool,
    /// True if observers report complete rollouts, which return their share of the budget.
    pub rollouts: bool,
    /// True if cooldowns apply.
    pub cooldowns: bool,
    /// Restores from a backup. The model supports one backup and one restore.
    pub restores: u8,
    /// True if journals can be lost, so that a user must let the restore finish without them.
    pub waivers: bool,
    /// Leases taken by other automation.
    pub other_leases: u8,
    /// True if leases can expire.
    pub lease_expiry: bool,
    /// True if an unchanged generation also proves that a write did not take effect.
    pub generation: bool,
}

/// One configuration for the model checker: its actions, bounds and active rules.
#[derive(Copy, Clone, Debug)]
pub struct Setup {
    pub name: &'static str,
    /// Actions that agents can propose.
    pub acts: &'static [ActionSpec],
    /// A plan to search instead of the actions. It has witnesses of its own.
    pub plan: Option<Plan>,
    /// The initial autonomy phase of each agent.
    pub phases: [AutonomyPhase; AGENTS],
    /// Number of pods that may be down at once.
    pub budget: u8,
    pub bounds: Bounds,
    pub rules: Rules,
    /// States that must be reachable; otherwise the configuration proves nothing.
    pub witnesses: &'static [Witness],
    /// Minimum number of states. A smaller number means that the configuration no
    /// longer covers what it should.
    pub states_min: usize,
}

impl Setup {
    /// The defaults for other configurations.
    pub const DEFAULTS: Self = Self {
        name: "",
        acts: &[ActionSpec::SINGLE_WRITE],
        plan: None,
        phases: [AutonomyPhase::Autonomous; AGENTS],
        budget: 1,
        bounds: Bounds {
            crashes: 0,
            registrations: 0,
            foreign_writes: 0,
            foreign_equal: false,
            status_writes: 0,
            fence_removals: 0,
            retries: false,
            deadlines: false,
            expiry: false,
            resolves: 0,
            grades: false,
            regressions: false,
            undos: 0,
            late: false,
            withdrawals: 0,
            stops: 0,
            keeping_stops: false,
            releases: 0,
            promotions: 0,
            severity_rises: false,
            guards: false,
            playbook_ends: false,
            ticks: 0,
            readings: 0,
            observer_registrations: 0,
            grade_messages: 0,
            foreign_disruptions: 0,
            heals: false,
            rollouts: false,
            cooldowns: false,
            restores: 0,
            waivers: false,
            other_leases: 0,
            lease_expiry: false,
            generation: false,
        },
        rules: Rules::all(),
        witnesses: &[],
        states_min: 1,
    };

    /// Returns the action of an entry, also for its undo.
    #[must_use]
    pub fn action_spec(&self, slot: u8) -> &ActionSpec {
        &self.acts[slot as usize % ACTIONS_MAX]
    }
}

/// Returns true if the entry is an undo.
#[must_use]
pub const fn is_undo(slot: u8) -> bool {
    slot as usize >= ACTIONS_MAX
}

/// Returns the slot of an action's undo.
#[must_use]
pub const fn undo_of(slot: u8) -> u8 {
    slot + ACTIONS_MAX as u8
}

/// Returns the slot of the action that an undo reverts.
#[must_use]
pub const fn parent_of(slot: u8) -> u8 {
    slot - ACTIONS_MAX as u8
}

/// Returns the content that an action's write leaves in its target. Each
/// write has a distinct value.
#[must_use]
pub const fn content_left_by_write(slot: u8, write: u8) -> u8 {
    1 + 2 * (slot % ACTIONS_MAX as u8) + write
}

/// The content that other writers leave.
pub const FOREIGN_CONTENT: u8 = 100;
