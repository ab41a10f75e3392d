//! The causes that the SRE agent handles.

picket_agent_runtime::causes! {
    mod bad_change;
    mod bad_deployment;
    mod crash_loop;
    mod disk_filling;
    mod load_surge;
    mod memory_leak;
    mod memory_limit_too_low;
    mod scaled_to_zero;
    mod slow_dependency;
    mod stuck_process;
}
