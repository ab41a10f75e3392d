//! Errors for collections that are full. Every collection has a maximum size, and the error names
//! it.

use crate::reply::Reply;
use picket_core::limits::{LimitRule, Violation};

/// Returns the violation. `name` is the setting or constant that was reached, and `what` describes
/// the items.
pub(crate) fn full(name: &str, have: usize, max: usize, what: &str) -> Violation {
    Violation::new(
        LimitRule::Capacity,
        None,
        format!("{name}: {have} {what}, {max} may be"),
    )
}

/// Same as [`full`], as a reply.
pub(crate) fn refuse(name: &str, have: usize, max: usize, what: &str) -> Reply {
    Reply::Refused {
        violations: vec![full(name, have, max, what)],
    }
}
