//! Follows the ledger and sends each necessary message once per channel.

pub mod changes;
pub mod conclusion_update;
pub mod conclusions;
pub mod decide;
pub mod entry_cache;
pub mod follow;
pub mod health;
mod model_outage;
pub mod notice;
pub mod parts;
pub mod pending;
pub mod problems;
pub mod queue;
pub mod sent_log;
pub mod stop;
mod suspensions;
pub mod worker;
