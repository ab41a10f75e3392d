//! Installs packages for tests once, in the user's cache folder.

use std::path::PathBuf;
use std::process::Command;

pub const PYTHON_TESTS_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/python");

/// Returns Picket's folder in the user's cache.
pub fn cache_dir() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    cache
        .or_else(|| std::env::home_dir().map(|home| home.join(".cache")))
        .expect("a home directory")
        .join("picket")
}

/// Returns the Python interpreter of a virtual environment with the pinned packages. The
/// environment is created once in the user's cache directory.
pub fn venv_python() -> PathBuf {
    let venv = cache_dir().join("venv-otlp");
    let python = venv.join("bin").join("python");
    let requirements = format!("{PYTHON_TESTS_DIR}/requirements.txt");
    let wanted = std::fs::read(&requirements).expect("tests/python/requirements.txt");
    // This file is written last, so it is missing if the installation was interrupted.
    let stamp = venv.join("requirements.installed");
    if std::fs::read(&stamp).is_ok_and(|installed| installed == wanted) {
        return python;
    }
    run_or_panic(
        Command::new("python3")
            .args(["-m", "venv", "--clear"])
            .arg(&venv),
        "install Python 3 with venv (Debian, Ubuntu: `apt-get install python3-venv`)",
    );
    run_or_panic(
        Command::new(&python).args([
            "-m",
            "pip",
            "install",
            "--quiet",
            "--disable-pip-version-check",
            "-r",
            &requirements,
        ]),
        "pip needs a package index that it can reach",
    );
    std::fs::write(stamp, wanted).expect("the virtual environment can be written to");
    python
}

/// Runs a command. If it fails, panics with the advice in `otherwise`.
pub fn run_or_panic(command: &mut Command, otherwise: &str) {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}: {otherwise}"));
    assert!(
        output.status.success(),
        "{command:?}: {}{}: {otherwise}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}
