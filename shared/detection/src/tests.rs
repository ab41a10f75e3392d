//! The detector as a whole, on synthetic services.

mod attribution;
mod bad_input;
mod clues;
mod containers;
mod default_sdk;
mod direct;
pub(crate) mod emitter;
mod faults;
mod gauges;
mod idle;
mod intervals;
mod large;
mod late;
mod quiet;
mod restart;
mod rollouts;
mod security;
