//! Checks that the published figures on public data sets do not fall.

mod grounding;
mod itbench;
mod nab;
mod retrieval;
mod root_cause;

use std::path::PathBuf;

fn data(set: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set")).join(set)
}
