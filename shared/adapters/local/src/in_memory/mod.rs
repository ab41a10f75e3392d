//! In-memory adapters for tests and single-process runs. They pass the same conformance suites as
//! the real adapters.

mod audit;
mod bus;
mod lock;

pub use audit::InMemoryAuditLog;
pub use bus::InMemoryBus;
pub use lock::{InMemoryLockServer, InMemoryOuterLock};
