//! The causes that the SecOps agent handles.

picket_agent_runtime::causes! {
    mod certificate_expiring;
    mod missing_hardening;
    mod suspicious_workload;
}
