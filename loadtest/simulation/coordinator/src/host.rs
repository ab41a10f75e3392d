//! Runs the coordinator's node on the simulated runtime, disk and network.

use crate::disk::SimDisk;
use crate::network::SimPeers;
use crate::runtime::SimRuntime;
use crate::world;
use openraft::impls::leader_id_std;
use picket_coordinator::raft::{ApplyOutcome, Entry, LogCommand, NodeEnvironment};
use picket_state_machine::State;

openraft::declare_raft_types!(
    /// The same types as in production, on the simulated runtime.
    pub SimConfig:
        D = LogCommand,
        R = ApplyOutcome,
        NodeId = u64,
        Node = openraft::BasicNode,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = SimRuntime,
);

impl NodeEnvironment for SimConfig {
    type Disk = SimDisk;
    type Peers = SimPeers;

    fn applied(entry: &Entry, effect: &ApplyOutcome, state: &State) {
        world::record_applied_entry(entry, effect, state);
    }
}

pub type Node = picket_coordinator::api::Node<SimConfig>;
pub type DiskLog = picket_coordinator::log::DiskLog<SimConfig>;
pub type Machine = picket_coordinator::raft::machine::ReplicatedStateMachine<SimConfig>;
