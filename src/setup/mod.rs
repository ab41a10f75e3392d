//! Reads the configuration, and builds the adapters that it names.

pub mod config_file;
pub(crate) mod exploit_files;
pub mod in_cluster;
pub mod model_choice;
pub mod models;
pub mod placement;
pub mod prometheus;
pub mod sandbox;
pub mod search_models;
pub mod side_files;
pub mod team_library;
pub mod variables;
pub mod wiring;
pub mod yaml_file;
