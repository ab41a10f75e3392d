//! Wraps the compiler when cargo builds the tests.
//!
//! A profile applies to a package's library and to its programs alike. Simulations need optimised
//! libraries, but most programs take far longer to optimise than to run.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Test programs that spend their time in their own code, by crate name.
const OPTIMISED_TEST_CRATES: &[&str] = &[
    "fuzz_requests",
    "gate",
    "many_leases",
    "mesh_seeds",
    "planted_faults",
    "protocol",
    "seeds",
];
/// Large test programs for which level 1 gives the shortest sum of build time and run time.
const LIGHTLY_OPTIMISED_TEST_CRATES: &[&str] = &[
    "diagnosis",
    "picket_detection",
    "picket_diagnosis",
    "picket_knowledge",
    "picket_loadtest",
    "random",
];

/// Returns the program for `RUSTC_WORKSPACE_WRAPPER`.
pub fn wrapper() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| clippy_driver())
}

/// Replaces this process with clippy's driver if cargo started it as the wrapper.
///
/// # Errors
/// Returns an error if the driver cannot be started.
pub fn run_if_wrapper() -> std::io::Result<()> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let compiler = arguments.first().map(Path::new);
    if !compiler.is_some_and(|path| path.ends_with("rustc")) {
        return Ok(());
    }
    let mut command = Command::new(clippy_driver());
    command.args(&arguments);
    command.args(optimisation_options(&arguments));
    Err(command.exec())
}

fn optimisation_options(arguments: &[OsString]) -> &'static [&'static str] {
    let name = arguments.iter().skip_while(|a| *a != "--crate-name").nth(1);
    let name = name.and_then(|name| name.to_str()).unwrap_or_default();
    let is_program = arguments.iter().any(|a| a == "--test")
        || arguments.windows(2).any(|a| a == ["--crate-type", "bin"]);
    if !is_program || OPTIMISED_TEST_CRATES.contains(&name) {
        &[]
    } else if LIGHTLY_OPTIMISED_TEST_CRATES.contains(&name) {
        &["-Copt-level=1", "-Ccodegen-units=16"]
    } else {
        // Level 0 alone would turn debug assertions on.
        &["-Copt-level=0", "-Cdebug-assertions=off"]
    }
}

/// Returns the driver beside cargo, where rustup installs it, or else its name
/// for a search on the PATH.
fn clippy_driver() -> PathBuf {
    const DRIVER_NAME: &str = "clippy-driver";
    let beside =
        std::env::var_os("CARGO").map(|cargo| Path::new(&cargo).with_file_name(DRIVER_NAME));
    beside
        .filter(|path| path.exists())
        .unwrap_or_else(|| PathBuf::from(DRIVER_NAME))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_and_listed_tests_keep_their_profile() {
        let skips = |line: &str| {
            let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
            !optimisation_options(&arguments).is_empty()
        };
        assert!(skips("rustc --crate-name picket_core --test"));
        assert!(!skips("rustc --crate-name picket_core --crate-type lib"));
        assert!(skips("rustc --crate-name picket_lab --crate-type bin"));
        assert!(!skips("rustc --crate-name mesh_seeds --test"));
    }
}
