//! The causes that the SecOps agent handles.

mod certificate_expiring;
mod suspicious_workload;

use picket_agent_runtime::causes::CauseProfile;

pub(crate) const CAUSES: &[CauseProfile] =
    &[certificate_expiring::CAUSE, suspicious_workload::CAUSE];
