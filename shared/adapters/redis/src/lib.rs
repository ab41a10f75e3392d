//! The outer lock on one Redis server.

mod connection;
mod lock;
#[cfg(test)]
mod tests;

pub use connection::RedisError;
pub use lock::RedisLock;

/// The warning that a role logs when it starts with this lock.
pub const WEAK_GUARANTEE_WARNING: &str = "the outer lock on Redis gives weaker guarantees than etcd: it uses one server with \
     asynchronous replication, so after a failover or a restart without its data two holders may \
     have the same lock; safety still depends only on the Raft ledger";
