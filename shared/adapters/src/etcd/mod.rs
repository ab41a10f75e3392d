//! The outer lock on an etcd cluster, through its JSON gateway.
//!
//! The `etcd-client` crate would need `protoc` on every machine that builds Picket. The lock uses the protocol of etcd's own clients (`concurrency.Mutex`, `etcdctl lock`), so they exclude each other.

mod gateway;
mod lock;
#[cfg(test)]
mod tests;

pub use gateway::EtcdError;
pub use lock::EtcdLock;
