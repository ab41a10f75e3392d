//! The modules of the `picket` binary. They connect the other crates, with one module for each role
//! and each command.

pub mod agent_program;
pub mod backup_series;
mod bus_marker;
pub mod cap_pages;
pub mod cluster_executor;
pub mod commands;
pub mod config_file;
pub mod counted;
pub mod election;
pub mod in_cluster;
pub mod lab;
pub mod local_mesh;
pub mod log_limit;
pub mod login;
pub mod metrics_endpoint;
pub mod models;
pub mod observer_reader;
pub mod outer_lock;
pub mod own_telemetry;
pub mod pages;
pub mod parts;
pub mod programs;
pub mod prometheus;
pub mod records;
pub mod relay;
pub mod roles;
pub mod sandbox;
pub mod scan;
pub mod side_files;
pub mod startup;
mod stop_report;
pub mod team_library;
pub mod unattributed;
pub mod up;
pub mod wiring;
pub mod yaml_file;
