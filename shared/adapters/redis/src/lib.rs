//! A distributed lock on one Redis server, which Picket can take in addition to its own leases.

mod connection;
mod lock;
#[cfg(test)]
mod tests;

pub use connection::RedisError;
pub use lock::RedisLock;

/// The warning that a Picket process logs at startup if it uses the Redis lock.
pub const WEAK_GUARANTEE_WARNING: &str = "the outer lock on Redis gives weaker guarantees than etcd: it uses one server with \
     asynchronous replication, so after a failover or a restart without its data two holders may \
     have the same lock; safety still depends only on the Raft ledger";
