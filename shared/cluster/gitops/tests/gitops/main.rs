//! Tests the executor with real git, over files and ssh. Forges and delivery
//! controllers are mock servers.

mod acts;
mod checks;
mod claims;
mod conformance;
mod controllers;
mod delivery;
mod forges;
mod generators;
mod helm;
mod layouts;
mod local_patch;
mod repository;
mod restores;
mod reverts;
mod routes;
mod server;
mod ssh;
mod suggestions;
mod values;
