//! The audit log on SQLite. It is append-only and hash-chained, and each append is durable before
//! it returns (invariant I8 in `docs/internals/protocol.md`).

mod audit;
#[cfg(test)]
mod tests;

pub use audit::SqliteAuditLog;
