//! The audit log on SQLite. It is append-only and hash-chained, and each append is durable before
//! it returns (I8).

mod audit;
#[cfg(test)]
mod tests;

pub use audit::SqliteAuditLog;
