//! The causes that the FinOps agent handles.

picket_agent_runtime::causes! {
    mod idle_service;
    mod over_requested;
    mod requests_too_low;
}
