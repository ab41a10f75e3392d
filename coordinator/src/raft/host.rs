//! The environment of a node: runtime, disk and network.

use super::{ApplyOutcome, Entry, LogCommand, Membership, TypeConfig, Vote};
use crate::api::peer_calls::PeerCalls;
use crate::disk::{Disk, RealDisk};
use openraft::impls::leader_id_std::LeaderId;
use openraft::{BasicNode, ChangeMembers, EntryPayload, RaftTypeConfig};
use picket_state_machine::State;

/// Lets the same log, state machine and API run in production and in a deterministic simulation.
/// The entries are the same; the runtime, disk and network differ.
pub trait NodeEnvironment:
    RaftTypeConfig<
        D = LogCommand,
        R = ApplyOutcome,
        NodeId = u64,
        Node = BasicNode,
        Term = u64,
        LeaderId = LeaderId<u64, u64>,
        Vote = Vote,
        Membership = Membership,
        MembershipEdit = ChangeMembers<u64, BasicNode>,
        Payload = EntryPayload<LogCommand, Membership>,
        Entry = Entry,
    >
{
    /// Storage for the log and the snapshots.
    type Disk: Disk;
    /// Calls to other nodes.
    type Peers: PeerCalls;

    /// Hook that runs after each applied entry. Only the simulation overrides it.
    fn applied(_entry: &Entry, _effect: &ApplyOutcome, _state: &State) {}
}

impl NodeEnvironment for TypeConfig {
    type Disk = RealDisk;
    type Peers = super::network::PeerConnections;
}
