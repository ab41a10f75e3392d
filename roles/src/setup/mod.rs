//! Reads the configuration, and builds the adapters that it names.

pub mod exploit_files;
pub mod in_cluster;
pub mod model_choice;
pub mod models;
pub mod placement;
pub mod price_files;
pub mod prometheus;
pub mod prometheus_search;
pub mod sandbox;
pub mod search_models;
pub mod session;
pub mod team_library;
pub mod wiring;

pub use picket_config_files::{config_file, side_files, variables, yaml_file};
