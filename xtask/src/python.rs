//! Lints, type-checks and tests the Python code in `tests/real_cluster`.

use crate::cached_packages::Packages;
use crate::cargo::workspace;
use anyhow::{Context as _, Result, ensure};
use std::process::Command;

pub const CHECKERS: Packages = Packages::Python("venv-checkers", "ruff==0.17.8\nmypy==2.5.0\n");
/// Files outside `tests/real_cluster` that follow its settings.
const OTHER_FILES: &str = "../python/mcp_client.py ../../xtask/src/packages/smollm_to_gguf.py \
    ../../loadtest/nodes_benchmark.py ../../loadtest/history_benchmark.py ../stress";

/// Runs ruff, mypy and the unit tests. They need no cluster.
///
/// # Errors
/// Returns an error that names the check that failed.
pub fn check() -> Result<()> {
    let venv = CHECKERS.install()?;
    let commands = [
        format!("ruff format --check --config pyproject.toml . {OTHER_FILES}"),
        format!("ruff check --config pyproject.toml . {OTHER_FILES}"),
        format!("mypy . {OTHER_FILES}"),
        "unittest".to_owned(),
    ];
    for arguments in commands {
        run(Command::new(venv.join("bin/python"))
            .arg("-m")
            .args(arguments.split(' '))
            .current_dir(workspace().join("tests/real_cluster"))
            .env("RUFF_NO_CACHE", "true")
            .env("MYPY_CACHE_DIR", venv.join("mypy-cache")))?;
    }
    Ok(())
}

fn run(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}
