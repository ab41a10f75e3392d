//! Reads the configuration and the YAML files that it names.
//!
//! The parsers that serde generates for them are large and run once, so releases do not optimise
//! this crate.

pub mod config_file;
pub mod side_files;
pub mod variables;
pub mod yaml_file;
