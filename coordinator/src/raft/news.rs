//! Decides which idle roles a command wakes.

use super::LogId;
use picket_core::any_proposal;
use picket_core::coordination::{AttributedRequest, Command};
use picket_core::ids::ClusterName;
use picket_state_machine::{Response, State};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Clusters that share a slot wake for each other's news, which does no harm.
const CLUSTER_SLOTS: usize = 256;

/// What the waits for news follow. Each number is the index of a log entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The last news of any kind, and the last that concerns every cluster.
    any: u64,
    general: u64,
    /// In a fleet, some action is nearly always under way. It must not keep all clusters awake.
    of_cluster: [u64; CLUSTER_SLOTS],
    tick: u64,
}

impl Progress {
    /// A snapshot does not say which of its entries were news, so the last one counts.
    pub(super) fn after_snapshot(last: Option<LogId>) -> Self {
        let index = last.map_or(0, |last| last.index);
        Self {
            any: index,
            general: index,
            of_cluster: [0; CLUSTER_SLOTS],
            tick: index,
        }
    }

    /// Returns the last entry that a role of this cluster, or of the hub, should wake for.
    pub(crate) fn news_for(&self, cluster: Option<&ClusterName>) -> u64 {
        cluster.map_or(self.any, |own| self.general.max(self.of_cluster[slot(own)]))
    }

    /// Takes note of an applied command. `stop_epoch` is the one before it.
    pub(super) fn follow(
        &mut self,
        index: u64,
        sent: &AttributedRequest,
        response: &Response,
        state: &State,
        stop_epoch: u64,
    ) {
        let command = &sent.request.command;
        if matches!(command, Command::Tick) {
            self.tick = index;
        }
        let mut is_general = state.stop_epoch() != stop_epoch;
        if !is_routine(command) {
            self.any = index;
            match sent.principal.cluster() {
                Some(own) => self.of_cluster[slot(own)] = index,
                None => is_general |= !is_about_one_incident(command),
            }
        }
        for entry in response.changed.iter().filter_map(|id| state.entry(id)) {
            self.any = index;
            self.of_cluster[slot(&entry.work.action().service.cluster)] = index;
        }
        if is_general {
            (self.any, self.general) = (index, index);
        }
    }
}

fn slot(cluster: &ClusterName) -> usize {
    let mut hasher = DefaultHasher::new();
    cluster.hash(&mut hasher);
    hasher.finish() as usize % CLUSTER_SLOTS
}

const fn is_about_one_incident(command: &Command) -> bool {
    matches!(
        command,
        any_proposal!(_)
            | Command::Refresh { .. }
            | Command::Withdraw { .. }
            | Command::Approve { .. }
            | Command::Deny { .. }
            | Command::Steer { .. }
            | Command::RequestAction { .. }
            | Command::Suggest { .. }
            | Command::Adjudicate { .. }
    )
}

/// Returns true for the commands that an idle mesh keeps sending, and those about leases.
const fn is_routine(command: &Command) -> bool {
    matches!(
        command,
        Command::Tick
            | Command::PostFacts { .. }
            | Command::PostChanges { .. }
            | Command::AcquireLease { .. }
            | Command::QueueLease { .. }
            | Command::RenewLease { .. }
            | Command::ReleaseLease { .. }
            | Command::ShareClusters { .. }
            | Command::ForgetAnswers { .. }
    )
}
