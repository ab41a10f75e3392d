//! Names, times and quantities, on which all other modules build.

pub mod dates;
pub mod ids;
pub mod name;
pub mod numbers;
pub mod pattern;
pub mod planted;
pub mod quantity;
pub mod redact;
mod regexes;
pub mod retry;
pub mod secret;
pub mod shorten;
pub mod time;
pub mod visible;
