//! A distributed lock on etcd, which Picket can take in addition to its own leases.
//!
//! The lock is compatible with that of etcd's own clients (`concurrency.Mutex`, `etcdctl lock`), so
//! each excludes the other. The gRPC client is a cargo feature, because its build needs `protoc`.

#[cfg(feature = "etcd-client")]
mod grpc;
mod json;
mod lock;
mod members;
mod request;
#[cfg(test)]
mod tests;

pub use lock::EtcdLock;
pub use members::EtcdError;
