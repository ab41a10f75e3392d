//! The checks that read measured usage.

mod idle;
mod over_requested;

pub const ALL: &[picket_agent_runtime::UsageCheck] = &[idle::CHECK, over_requested::CHECK];

#[cfg(test)]
mod tests;
