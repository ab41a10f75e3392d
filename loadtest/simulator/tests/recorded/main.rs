//! Compares the simulator with recordings of the programs that it imitates.

mod api;
mod emitters;
mod requests;
