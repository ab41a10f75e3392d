//! Behaviour of the whole state machine. Every command of every test is followed by
//! [`crate::check`].

mod approvals;
mod bounds;
mod capacity;
mod claims;
mod denials;
mod fencing;
mod fleets;
mod foreign;
mod guards;
mod happy;
mod history_limits;
mod leaders;
mod lease_queue;
mod leases;
mod members;
mod phases;
mod policies;
mod protocol;
mod restoring;
mod stopping;
mod undoing;
mod withdrawing;
mod wording;
mod workload_kinds;
mod world;
