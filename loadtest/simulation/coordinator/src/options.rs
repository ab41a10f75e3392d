//! Options of a simulation run. Timeouts and intervals are shortened, so that many events fit into
//! a minute of virtual time.

use crate::actors::playbooks;
use picket_coordinator::RaftTimers;
use picket_core::ids::AgentKind;
use picket_core::limits::LimitRules;
use picket_state_machine::Settings;

#[derive(Clone, Debug)]
pub struct Options {
    /// Number of machines.
    pub nodes: u64,
    /// Number of machines that are voters when the Raft group is created.
    pub voters: u64,
    pub settings: Settings,
    pub timers: RaftTimers,
    /// A new log segment starts after this many bytes.
    pub segment_bytes: u64,
    /// How long faults are injected, in virtual time.
    pub chaos_ms: u64,
    /// Minimum pause between two faults, in virtual time.
    pub fault_gap_ms: u64,
    /// Time that callers have to finish after the faults are healed, in virtual milliseconds.
    pub heal_ms: u64,
    /// True if the callers ask for general changes.
    pub has_plans: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: 3,
            voters: 3,
            settings: state_machine_settings(),
            timers: RaftTimers {
                snapshot_timeout_ms: 1_000,
                snapshot_every: 60,
                entries_kept: 20,
                ..RaftTimers::default()
            },
            segment_bytes: 8 << 10,
            chaos_ms: 25_000,
            fault_gap_ms: 0,
            heal_ms: 30_000,
            has_plans: false,
        }
    }
}

impl Options {
    /// Adds a playbook, which the SRE agent then proposes instead of its own repairs.
    #[must_use]
    pub fn with_playbook(mut self) -> Self {
        let own = self.settings.agents.entry(AgentKind::Sre).or_default();
        own.playbooks = vec![playbooks::playbook()];
        self
    }

    /// Adds a model that suggests actions.
    #[must_use]
    pub const fn with_suggestions(mut self) -> Self {
        self.settings.allow_suggestions = true;
        self
    }

    /// Returns a run in which the SRE agent and a person ask for restores of several objects. Its
    /// faults leave gaps, because a plan needs many commands. In even seeds, the disruption limit
    /// allows only one service at a time.
    #[must_use]
    pub fn with_plans(seed: u64) -> Self {
        let mut options = Self::for_seed(seed).mostly_with_one_node(seed);
        options.has_plans = true;
        options.fault_gap_ms = 4_000;
        if seed.is_multiple_of(2) {
            options.settings.limits.max_fleet_restart_ratio = 0.15;
        }
        options
    }

    /// Replication takes most of a run's time, so only every tenth seed keeps its nodes and its
    /// frequent snapshots.
    #[must_use]
    pub const fn mostly_with_one_node(mut self, seed: u64) -> Self {
        if !seed.is_multiple_of(10) {
            self.nodes = 1;
            self.voters = 1;
            self.timers.snapshot_every = 300;
        }
        self
    }

    /// Varies the set-up by seed: most runs have three nodes, some have five or two spare ones, and
    /// snapshots are frequent or rare.
    #[must_use]
    pub fn for_seed(seed: u64) -> Self {
        let (nodes, voters) = match seed % 5 {
            3 => (5, 3),
            4 => (5, 5),
            _ => (3, 3),
        };
        let snapshot_every = [40, 80, 160, 5_000][(seed / 5 % 4) as usize];
        let options = Self::default();
        let timers = RaftTimers {
            snapshot_every,
            entries_kept: snapshot_every / 4,
            ..options.timers
        };
        Self {
            nodes,
            voters,
            timers,
            ..options
        }
    }
}

fn state_machine_settings() -> Settings {
    Settings {
        limits: LimitRules {
            max_fleet_restart_ratio: 0.25,
            cooldown_ms: 4_000,
            evidence_ttl_ms: 8_000,
            facts_ttl_ms: 4_000,
            breaker_failures: 3,
            ..LimitRules::default()
        },
        demonstration: true,
        allow_requests: true,
        permit_ttl_ms: 4_000,
        act_deadline_ms: 4_000,
        report_grace_ms: 3_000,
        approval_ttl_ms: 8_000,
        queue_ttl_ms: 6_000,
        sync_ttl_ms: 1_000,
        monitor_window_ms: 3_000,
        lease_ttl_ms: 8_000,
        refresh_ttl_ms: 3_000,
        preempt_grace_ms: 1_000,
        hour_ms: 6_000,
        entries_ended_max: 64,
        changes_max: 128,
        ..Settings::default()
    }
}
