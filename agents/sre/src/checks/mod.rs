//! The agent's checks, one file each.

picket_agent_runtime::checks! {
    mod resize_pending;
    mod single_replica;
}
