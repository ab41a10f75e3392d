//! The causes that the SRE agent handles.

mod bad_deployment;
mod crash_loop;
mod disk_filling;
mod load_surge;
mod memory_leak;
mod memory_limit_too_low;
mod scaled_to_zero;
mod slow_dependency;
mod stuck_process;

use picket_agent_runtime::causes::CauseProfile;

pub(crate) const CAUSES: &[CauseProfile] = &[
    bad_deployment::CAUSE,
    crash_loop::CAUSE,
    disk_filling::CAUSE,
    load_surge::CAUSE,
    memory_leak::CAUSE,
    memory_limit_too_low::CAUSE,
    scaled_to_zero::CAUSE,
    slow_dependency::CAUSE,
    stuck_process::CAUSE,
];
