//! Adapters that need no server, and the code and conformance suites that the other adapters share.

pub mod clock;
pub mod conformance;
pub mod in_memory;
pub mod journal;
pub mod outer_lock;
pub mod work_report;
