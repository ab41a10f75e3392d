//! A coordinator node: replicates the state machine of `picket-state-machine` by Raft and serves it
//! over mutual TLS.
//!
//! - `disk/`: file access, real or simulated
//! - `log/`: the Raft log
//! - `raft/`: connects openraft to the log, the state machine and the network
//!   (`picket-coordinator-transport`)
//! - `membership/`: adds and removes nodes
//! - `seat/`: lets a node without data found or join its group
//! - `backup/`: writes backups and restores them
//! - `api/`: the calls of clients and other nodes
//! - `pki`: creates certificates
//! - `statement`: signs statements with them
//! - `acceptance`: the statement that a user may accept a finding

pub mod acceptance;
pub mod api;
pub mod backup;
mod configured;
pub mod disk;
pub mod log;
pub mod membership;
pub mod node;
pub mod pki;
pub mod planted;
pub mod raft;
pub mod rule_level;
pub mod seat;
pub mod statement;
pub mod ticks;
pub mod timers;
pub mod tls;

pub use node::{NodeConfig, NodeError, NodeHandle, serve, serve_on};
pub use timers::RaftTimers;
