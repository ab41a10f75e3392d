//! Generates a random schedule of faults from the seed before the run begins.

use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::fmt;

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// The leader at that time.
    Leader,
    Node(u64),
}

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL, followed by a restart.
    KillNine,
    /// SIGSTOP, followed by SIGCONT.
    Pause,
    /// All links of the node are cut, including those to clients.
    Isolated,
    /// Packets from the node to other nodes are dropped. Clients are not affected.
    Unheard,
    /// Packets from other nodes to the node are dropped. Clients are not affected.
    Deaf,
    /// The links between the node and one other node are cut. The third node reaches both.
    Parted,
    /// Clients cannot reach the node; the other nodes can.
    Unreachable,
    /// All nodes are killed at the same time.
    Blackout,
}

impl Fault {
    pub const ALL: [Self; 8] = [
        Self::KillNine,
        Self::Pause,
        Self::Isolated,
        Self::Unheard,
        Self::Deaf,
        Self::Parted,
        Self::Unreachable,
        Self::Blackout,
    ];

    /// Returns true if the fault needs links that can be cut.
    #[must_use]
    pub const fn is_partition(self) -> bool {
        matches!(
            self,
            Self::Isolated | Self::Unheard | Self::Deaf | Self::Parted | Self::Unreachable
        )
    }
}

/// A scheduled fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledFault {
    /// Start, counted from the beginning of the run.
    pub at_ms: u64,
    pub lasts_ms: u64,
    pub fault: Fault,
    pub target: FaultTarget,
}

impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>6} ms: {:?} of {:?} for {} ms",
            self.at_ms, self.fault, self.target, self.lasts_ms
        )
    }
}

/// Generates a fault schedule that lasts `seconds`. Each round uses every kind of fault once in
/// random order, and crashes and pauses twice.
#[must_use]
pub fn generate_schedule(
    seed: u64,
    seconds: u64,
    nodes: &[u64],
    with_partitions: bool,
) -> Vec<ScheduledFault> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut deck: Vec<Fault> = Vec::new();
    let mut at_ms = 1_500;
    let mut drawn = Vec::new();
    // The last fault ends before the group is healed.
    while at_ms < seconds * 1_000 {
        if deck.is_empty() {
            let usual = Fault::ALL
                .into_iter()
                .filter(|fault| with_partitions || !fault.is_partition());
            // Crashes and pauses are the most common faults in practice, so they are
            // drawn twice as often.
            deck = usual.chain([Fault::KillNine, Fault::Pause]).collect();
            deck.shuffle(&mut rng);
        }
        let Some(fault) = deck.pop() else { break };
        let target = if rng.random_bool(0.6) {
            FaultTarget::Leader
        } else {
            FaultTarget::Node(nodes[rng.random_range(0..nodes.len())])
        };
        drawn.push(ScheduledFault {
            at_ms,
            lasts_ms: rng.random_range(300..4_000),
            fault,
            target,
        });
        at_ms += rng.random_range(600..3_500);
    }
    drawn
}
