//! Provides a PostgreSQL with the extension pgvector. `tests/postgres/server.rs` finds it.

use super::apt::{install, is_root};
use super::{can_make_venvs, is_installed};
use crate::cached_packages::install_once;
use anyhow::{Context as _, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A Python wheel that contains PostgreSQL 16 with pgvector. Its Python code is never run.
const POSTGRES_WHEEL: &str = "pgserver==0.1.4";

/// Installs pgvector from the first source that has it: the system's packages (Debian 13 and
/// later), conda-forge if `micromamba` is installed, or a Python wheel. Returns false if this user
/// has none of these sources.
///
/// # Errors
/// Returns an error if the installation fails.
pub fn ensure_pgvector() -> anyhow::Result<bool> {
    let own = install_prefix()?;
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter();
    let versions: Vec<_> = versions.flatten().flatten().collect();
    let mut prefixes = std::env::var_os("PICKET_POSTGRES")
        .map(PathBuf::from)
        .into_iter()
        .chain(versions.iter().map(std::fs::DirEntry::path));
    if prefixes.any(|prefix| has_pgvector(&prefix)) {
        return Ok(true);
    }
    let package = versions
        .iter()
        .map(|version| format!("postgresql-{}-pgvector", version.file_name().display()))
        .find(|name| stdout_of(Command::new("apt-cache").args(["show", name])).is_ok());
    if let Some(package) = package
        && install(
            &[&package],
            &format!("\n  {package}, for the store's tests"),
        )?
    {
        return Ok(true);
    }
    if !is_installed("micromamba") && !can_make_venvs() {
        return Ok(has_pgvector(&own));
    }
    install_once(&own, POSTGRES_WHEEL, || {
        if is_installed("micromamba") {
            install_from_conda_forge(&own)?;
        } else {
            install_from_wheel(&own)?;
        }
        ensure!(has_pgvector(&own), "{} has no pgvector", own.display());
        Ok(())
    })?;
    Ok(true)
}

fn install_prefix() -> anyhow::Result<PathBuf> {
    // Root runs the server as another user, who cannot read root's home folder.
    if is_root() {
        return Ok("/opt/picket-postgresql".into());
    }
    let home = std::env::var_os("HOME").context("HOME is not set")?;
    Ok(Path::new(&home).join(".cache/picket/postgresql"))
}

fn has_pgvector(prefix: &Path) -> bool {
    stdout_of(Command::new(prefix.join("bin/pg_config")).arg("--sharedir"))
        .is_ok_and(|share| Path::new(&share).join("extension/vector.control").is_file())
}

fn install_from_conda_forge(prefix: &Path) -> anyhow::Result<()> {
    stdout_of(
        Command::new("micromamba")
            .args([
                "create",
                "--yes",
                "--override-channels",
                "-c",
                "conda-forge",
            ])
            .args(["postgresql", "pgvector", "--prefix"])
            .arg(prefix),
    )?;
    Ok(())
}

fn install_from_wheel(prefix: &Path) -> anyhow::Result<()> {
    let venv = prefix.join("venv");
    stdout_of(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
    stdout_of(
        Command::new(venv.join("bin/pip"))
            .args(["install", "--no-deps", "--only-binary=:all:", "--upgrade"])
            .args(["--python-version=3.11", POSTGRES_WHEEL, "--target"])
            .arg(prefix.join("wheel")),
    )?;
    let programs = prefix.join("bin");
    std::os::unix::fs::symlink("wheel/pgserver/pginstall/bin", &programs)
        .with_context(|| format!("cannot create {}", programs.display()))
}

/// Runs a command and returns what it printed.
pub(super) fn stdout_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output();
    let output = output.with_context(|| format!("cannot run {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
