//! Prepares the compiler for WebAssembly.

use super::WASM_TARGET;
use super::step::BuildStep;
use crate::cargo::cargo;
use anyhow::{Context as _, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Environment variables that are meant for a build for this machine.
const CONFLICTING_ENV: [&str; 5] = [
    "RUSTC_WRAPPER",
    "RUSTC_WORKSPACE_WRAPPER",
    "RUSTFLAGS",
    "CARGO_BUILD_TARGET",
    "CARGO_TARGET_DIR",
];

/// Returns a cargo command for the page, and lets rustup fetch the target if it is missing.
///
/// # Errors
/// Returns an error that says what to install.
pub fn cargo_for_page() -> Result<Command> {
    if !target_is_installed() {
        let step = BuildStep::begin("fetch the WebAssembly target");
        let mut add = Command::new("rustup");
        add.args(["target", "add", WASM_TARGET]);
        step.run(add, "rustup")
            .with_context(|| format!("install Rust's target {WASM_TARGET}, then try again"))?;
    }
    let mut cargo = cargo();
    for name in CONFLICTING_ENV {
        cargo.env_remove(name);
    }
    cargo.env("CARGO_ENCODED_RUSTFLAGS", remap_local_paths());
    Ok(cargo)
}

fn target_is_installed() -> bool {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc)
        .args(["--print", "target-libdir", "--target", WASM_TARGET])
        .output();
    output.is_ok_and(|out| Path::new(String::from_utf8_lossy(&out.stdout).trim()).is_dir())
}

/// Returns the compiler flags that remove local paths from the WebAssembly module, whose panic
/// messages contain source paths.
fn remap_local_paths() -> String {
    let usual = || std::env::home_dir().unwrap_or_default().join(".cargo");
    let cargo_home = std::env::var_os("CARGO_HOME").map_or_else(usual, PathBuf::from);
    let registries = fs::read_dir(cargo_home.join("registry/src"));
    let flags: Vec<_> = (registries.into_iter().flatten().flatten())
        .map(|registry| format!("--remap-path-prefix={}=", registry.path().display()))
        .collect();
    flags.join("\x1f")
}
