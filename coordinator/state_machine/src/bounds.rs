//! Errors for collections that are full. Every collection has a maximum size, and the error names
//! it.

use crate::reply::Reply;
use picket_core::limits::{LimitRule, Violation};

pub(crate) fn capacity_violation(reason: String) -> Violation {
    Violation::new(LimitRule::Capacity, None, reason)
}

pub(crate) fn capacity_refusal(reason: String) -> Reply {
    Reply::refused(LimitRule::Capacity, reason)
}
