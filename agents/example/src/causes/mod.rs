//! The agent's causes, one file each.

picket_agent_runtime::causes! {
    mod too_little_redundancy;
}
