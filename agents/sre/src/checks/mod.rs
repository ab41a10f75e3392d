//! The agent's checks, one file each.

picket_agent_runtime::checks! {
    mod duplicate_variable;
    mod recurring_repair;
    mod resize_pending;
    mod service_dns;
    mod single_replica;
}

/// Describes the settings that many healthy workloads have, but that may explain a failure.
pub fn suspected_settings(workload: &picket_inventory::Object) -> impl Iterator<Item = String> {
    let found = duplicate_variable::find(workload).into_iter();
    found
        .chain(service_dns::find(workload))
        .map(|one| one.summary)
}
