//! Checks the dependencies, the shell scripts and the workflows.

use crate::cargo::workspace;
use crate::packages::{ACTIONLINT, CARGO_DENY, SHELLCHECK};
use anyhow::{Context as _, Result, ensure};
use std::process::Command;

/// Advisories are left to a scheduled workflow, because a new one would fail an unrelated change.
const CARGO_DENY_ARGS: &str = "--locked --workspace check licenses bans sources";
const SHELL_SCRIPTS: &[&str] = &[
    "install.sh",
    ".ci/run",
    "tests/real_cluster/shelf/root.sh",
    "xtask/src/packages/without-services.sh",
    "xtask/src/packages/without-services-test.sh",
];

/// Runs cargo-deny, shellcheck and actionlint.
///
/// # Errors
/// Returns an error that names the first program with a finding.
pub fn check() -> Result<()> {
    run(Command::new(CARGO_DENY.ensure()?).args(CARGO_DENY_ARGS.split(' ')))?;
    let shellcheck = SHELLCHECK.ensure()?;
    run(Command::new(&shellcheck).args(SHELL_SCRIPTS))?;
    // Without the names of the files, actionlint works only in a clone.
    let workflows = std::fs::read_dir(workspace().join(".github/workflows"))
        .context("cannot list .github/workflows")?;
    run(Command::new(ACTIONLINT.ensure()?)
        .arg("-shellcheck")
        .arg(shellcheck)
        .args(workflows.flatten().map(|file| file.path())))
}

fn run(command: &mut Command) -> Result<()> {
    let status = (command.current_dir(workspace()).status())
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}
