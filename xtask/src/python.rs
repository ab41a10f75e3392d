//! Lints, type-checks and tests the Python code in `tests/real_cluster`.

use crate::cargo::workspace;
use crate::packages;
use anyhow::{Context as _, Result, ensure};
use std::path::PathBuf;
use std::process::Command;

const CHECKERS: [&str; 2] = ["ruff==0.17.8", "mypy==2.5.0"];
/// Files outside `tests/real_cluster` that follow its settings.
const OTHER_FILES: &str = "../python/mcp_client.py ../../xtask/src/packages/smollm_to_gguf.py";

/// Runs ruff, mypy and the unit tests. They need no cluster.
///
/// # Errors
/// Returns an error that names the check that failed.
pub fn check() -> Result<()> {
    let venv = ensure_checkers()?;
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

/// Returns a virtual environment with the checkers, which is created once in the user's cache.
fn ensure_checkers() -> Result<PathBuf> {
    let venv = std::env::var_os("XDG_CACHE_HOME")
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
        .or_else(|| std::env::home_dir().map(|home| home.join(".cache")))
        .context("neither XDG_CACHE_HOME nor HOME names a folder for ruff and mypy")?
        .join("picket/venv-checkers");
    // This file is written last, so it is missing if the installation was interrupted.
    let (stamp, wanted) = (venv.join("installed"), CHECKERS.join(" "));
    if !std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted) {
        packages::ensure(&[packages::PYTHON])?;
        packages::ensure_venv()?;
        run(Command::new("python3")
            .args(["-m", "venv", "--clear"])
            .arg(&venv))?;
        run(Command::new(venv.join("bin/python"))
            .args(["-m", "pip", "install", "--quiet", "--no-compile"])
            .arg("--disable-pip-version-check")
            .args(CHECKERS))?;
        std::fs::write(stamp, wanted)?;
    }
    Ok(venv)
}

fn run(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}
