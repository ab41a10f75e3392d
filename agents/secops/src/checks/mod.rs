//! The agent's checks, one file each.

picket_agent_runtime::checks! {
    mod missing_hardening;
    mod privileged_container;
}
