//! The causes that the FinOps agent handles.

mod idle_service;
mod over_requested;

use picket_agent_runtime::causes::CauseProfile;

pub(crate) const CAUSES: &[CauseProfile] = &[idle_service::CAUSE, over_requested::CAUSE];
