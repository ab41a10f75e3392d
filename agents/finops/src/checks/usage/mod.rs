//! The checks that read measured usage.

mod idle;
mod requests;

pub const ALL: &[picket_agent_runtime::UsageCheck] =
    &[idle::CHECK, requests::OVER, requests::UNDER];

#[cfg(test)]
mod tests;
