//! Checks that the published figures on public data sets do not fall.
//!
//! The tests are ignored without `PICKET_DATA`, and fail if it is set and the data is missing.

mod grounding;
mod itbench;
mod nab;
mod retrieval;
mod root_cause;

use std::path::PathBuf;

fn dataset_path(set: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set")).join(set)
}
