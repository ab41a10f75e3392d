//! The types that Picket's components exchange, and pure rules over them.
//!
//! Architecture invariant: this crate reads no clock, draws no random number and does no I/O. Time
//! is an argument.

pub mod action;
pub mod alert;
pub mod anomaly;
pub mod audit;
pub mod calibration;
pub mod cause;
pub mod claim;
pub mod cluster_problem;
pub mod config;
pub mod coordination;
pub mod diagnosis;
pub mod episodes;
pub mod evidence;
pub mod facts;
pub mod foreign;
pub mod freeze;
pub mod graph;
pub mod guard;
pub mod ids;
pub mod incident;
pub mod incident_record;
pub mod invariants;
pub mod knowledge;
pub mod ledger;
mod ledger_entry;
pub mod limits;
pub mod membership;
pub mod opinion;
pub mod oscillation;
pub mod outcome;
pub mod pages;
pub mod parts;
pub mod pattern;
pub mod permit;
pub mod phase;
pub mod planted;
pub mod policy;
pub mod ports;
pub mod post_mortem;
pub mod precondition;
pub mod proposal;
pub mod quantity;
pub mod quarantine;
pub mod restore;
pub mod retry;
pub mod rules;
pub mod scope;
pub mod secret;
pub mod severity;
pub mod signal;
pub mod time;
pub mod token_vectors;
pub mod topics;
pub mod workload_names;
