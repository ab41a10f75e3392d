//! The agent's checks, one file each.

picket_agent_runtime::checks! {}
