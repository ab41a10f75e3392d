//! Calls cargo from a program that was itself started by cargo.

use anyhow::Context as _;
use std::path::PathBuf;
use std::process::Command;

/// Returns a cargo command without the environment variables about this package.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    remove_package_env(&mut command);
    command
}

/// Makes a command that runs cargo compile Picket's crates with Clippy's driver. That is the
/// compiler with more lints, so one build serves the demo, the tests and the lints.
pub fn with_clippy(mut command: Command) -> Command {
    remove_package_env(&mut command);
    command.env("RUSTC_WORKSPACE_WRAPPER", clippy_driver());
    // A lint of a newer Clippy must not stop the demo. The tests fail on a warning.
    command.env("CLIPPY_ARGS", "--cap-lints=warn");
    command
}

pub fn has_clippy() -> bool {
    let version = Command::new(clippy_driver()).arg("--version").output();
    version.is_ok_and(|output| output.status.success())
}

/// Returns the driver beside cargo, where rustup installs it, or else its name
/// for a search on the PATH.
fn clippy_driver() -> PathBuf {
    const NAME: &str = "clippy-driver";
    let beside = std::env::var_os("CARGO").map(|cargo| PathBuf::from(cargo).with_file_name(NAME));
    beside.filter(|path| path.exists()).unwrap_or(NAME.into())
}

/// Removes the variables with which cargo describes this program's package. Some build scripts, for
/// example ring's, depend on them. Cargo would then rebuild ring and everything that depends on it
/// whenever a command is typed by hand in between.
pub fn remove_package_env(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let about_this = name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        });
        if about_this {
            command.env_remove(name);
        }
    }
}

/// Returns the workspace's folder.
pub fn workspace() -> PathBuf {
    // Clones that share a build folder also share this program, so cargo's word comes first.
    let here = std::env::var_os("CARGO_MANIFEST_DIR");
    let here = PathBuf::from(here.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into()));
    here.parent().unwrap_or(&here).to_path_buf()
}

pub fn target_directory() -> anyhow::Result<PathBuf> {
    let output = cargo()
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .output()?;
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    Ok(metadata["target_directory"]
        .as_str()
        .context("cargo metadata has no target directory")?
        .into())
}
