//! Errors for collections that are full. Every collection has a maximum size, and the error names
//! it.

use crate::reply::Reply;
use picket_core::limits::{LimitRule, Message, Violation};

pub(crate) fn capacity_violation(reason: Message) -> Violation {
    Violation::new(LimitRule::Capacity, None, reason)
}

pub(crate) fn capacity_refusal(reason: Message) -> Reply {
    Reply::refused(LimitRule::Capacity, reason)
}
