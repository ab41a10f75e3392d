//! The examples that the policy's forms show. The server's tests evaluate each of them.

pub const RULES: &str = r#"// For example: no action on a tier-1
// service from 06:00 to 18:00 UTC.
// What no rule permits is forbidden.
@id("all-else")
permit (principal, action, resource);

@id("tier-1-by-day")
forbid (principal, action, resource)
when { resource.tier == 1
  && context.hour >= 6
  && context.hour < 18 };"#;

pub const CLUSTERS: &str = "prod-*";
pub const NAMESPACES: &str = "shop, pay-*";
pub const WORKLOADS: &str = "cart, StatefulSet/db";
pub const TIME_ZONES: [&str; 2] = ["UTC", "Europe/Berlin"];

/// Returns ways to write the end of a freeze that starts on so many days of the week.
#[must_use]
pub const fn freeze_ends(days: usize) -> [&'static str; 2] {
    match days {
        0 => ["8h", "2030-12-21 06:00"],
        1 => ["8h", "monday 06:00"],
        _ => ["8h", "06:00"],
    }
}
