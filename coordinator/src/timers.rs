use openraft::{Config, ConfigError, SnapshotPolicy};

/// Timers and limits of Raft. Durations are wall-clock time, even when a demo speeds up the
/// replicated clock.
#[derive(Clone, Debug)]
pub struct RaftTimers {
    /// Interval of the leader's heartbeats.
    pub heartbeat_ms: u64,
    /// Minimum time that a follower waits, after the leader's lease of `election_max_ms` has
    /// expired, before it starts an election. During the lease it votes for no other node.
    pub election_min_ms: u64,
    /// Maximum time that a follower waits before it starts an election. Also the length of the
    /// leader's lease.
    pub election_max_ms: u64,
    /// Interval at which the leader proposes clock ticks.
    pub tick_ms: u64,
    /// Deadline for sending a snapshot.
    pub snapshot_timeout_ms: u64,
    /// A snapshot is built after this many entries.
    pub snapshot_every: u64,
    /// Entries kept after a snapshot, for followers that are slightly behind.
    pub entries_kept: u64,
}

impl Default for RaftTimers {
    fn default() -> Self {
        Self {
            heartbeat_ms: 50,
            election_min_ms: 110,
            election_max_ms: 220,
            tick_ms: 250,
            snapshot_timeout_ms: 10_000,
            snapshot_every: 200_000,
            entries_kept: 10_000,
        }
    }
}

impl RaftTimers {
    /// Returns the timers for node `id`. Each node gets a different snapshot interval, so that
    /// nodes rarely build snapshots at the same time.
    #[must_use]
    pub fn for_node(&self, id: u64) -> Self {
        Self {
            snapshot_every: self.snapshot_every + self.snapshot_every / 8 * (id % 4),
            ..self.clone()
        }
    }

    /// Converts the timers into openraft's configuration.
    ///
    /// # Errors
    /// Returns an error if the timers contradict each other.
    pub fn raft_config(&self) -> Result<Config, ConfigError> {
        let config = Config {
            cluster_name: "picket".to_owned(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            install_snapshot_timeout: self.snapshot_timeout_ms,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.entries_kept,
            // This limit can be high, because `DiskLog` also limits the size of a batch in bytes.
            max_payload_entries: 4096,
            // At least as many as the calls that a node accepts at once, so that entries from the
            // leader never wait behind them.
            api_channel_size: Some(4096),
            // A node that returns from a partition must not depose a healthy leader.
            enable_pre_vote: Some(true),
            // Otherwise a restarted leader calls an election at once, which may depose its successor.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        config.validate()
    }
}
