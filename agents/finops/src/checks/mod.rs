//! The agent's checks, one file each.

pub mod usage;

picket_agent_runtime::checks! {
    mod missing_requests;
    mod spend_jump;
}
