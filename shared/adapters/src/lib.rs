//! Implementations of the ports of `picket_core`, with one module per external system.

pub mod clock;
pub mod conformance;
pub mod etcd;
pub mod in_memory;
pub mod journal;
pub mod model;
pub mod nats;
pub mod otlp;
pub mod outer_lock;
pub mod prometheus;
#[cfg(feature = "redis")]
pub mod redis;
pub mod replay;
pub mod sqlite;
pub mod work_report;
