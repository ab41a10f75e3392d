//! The agent's checks, one file each.

pub mod usage;

pub use self::autoscaler_at_minimum::{minimum, target_of};
pub use self::unmounted_claim::capacity_bytes;
pub use self::unused_load_balancer::is_load_balancer;

picket_agent_runtime::checks! {
    mod autoscaler_at_minimum;
    mod missing_requests;
    mod requests_too_low;
    mod spare_nodes;
    mod spend_jump;
    mod unmounted_claim;
    mod unused_load_balancer;
}
