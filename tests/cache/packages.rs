//! Installs what tests need in the user's cache. `cargo xtask test` does so before the tests start.
//! A test that runs alone calls the same code.

#![allow(dead_code, reason = "each program that includes this file uses a part")]

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Error};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Lists what a folder was installed from, and its files. It is written last.
const RECEIPT_FILE: &str = "picket-receipt";

/// Pinned packages, with the name of their folder in the cache.
#[derive(Copy, Clone)]
pub enum Packages {
    /// With the text of a `package.json`. The folder gets `node_modules`.
    Node(&'static str, &'static str),
    /// With the text of a `requirements.txt`. The folder is a virtual environment.
    Python(&'static str, &'static str),
}

/// `tests/browser/browser.mjs` knows this folder too.
pub const BROWSER: Packages =
    Packages::Node("node-browser", include_str!("../browser/package.json"));
pub const OIDC_PROVIDER: Packages =
    Packages::Node("node-oidc", include_str!("../oidc/package.json"));
pub const NODE_SDK: Packages = Packages::Node("node-otlp", include_str!("../node/package.json"));
pub const PYTHON_SDK: Packages =
    Packages::Python("venv-otlp", include_str!("../python/requirements.txt"));
pub const MOTO: Packages = Packages::Python(
    "venv-moto",
    include_str!("../../shared/cluster/clouds/tests/python/requirements.txt"),
);
pub const OF_ALL_TESTS: [Packages; 5] = [BROWSER, OIDC_PROVIDER, NODE_SDK, PYTHON_SDK, MOTO];

impl Packages {
    /// Returns the folder of the packages, which are installed if necessary.
    pub fn install(self) -> io::Result<PathBuf> {
        let (Self::Node(name, pins) | Self::Python(name, pins)) = self;
        let folder = cache_dir()?.join(name);
        install_once(&folder, pins, || match self {
            Self::Node(..) => {
                fs::create_dir(&folder)?;
                fs::write(folder.join("package.json"), pins)?;
                let mut npm = Command::new("npm");
                npm.args(["install", "--no-audit", "--no-fund", "--ignore-scripts"]);
                run(npm.current_dir(&folder))
            }
            Self::Python(..) => {
                run(Command::new("python3").args(["-m", "venv"]).arg(&folder))?;
                fs::write(folder.join("requirements.txt"), pins)?;
                let mut pip = Command::new(folder.join("bin/python"));
                pip.args(["-m", "pip", "install", "--disable-pip-version-check"]);
                run(pip.args(["-r", "requirements.txt"]).current_dir(&folder))
            }
        })?;
        Ok(folder)
    }
}

/// Returns Picket's folder in the user's cache.
pub fn cache_dir() -> io::Result<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").filter(|path| !path.is_empty());
    let cache = (cache.map(PathBuf::from))
        .or_else(|| Some(std::env::home_dir()?.join(".cache")))
        .ok_or_else(|| Error::other("neither XDG_CACHE_HOME nor HOME is set"))?;
    std::path::absolute(cache.join("picket"))
}

/// Lets `create` make `folder` anew, unless it has every file of a finished installation of `pins`.
/// Other threads and processes wait meanwhile.
///
/// It installs in place, because the environments of Python and conda cannot be moved.
pub fn install_once<E: From<Error>>(
    folder: &Path,
    pins: &str,
    create: impl FnOnce() -> Result<(), E>,
) -> Result<(), E> {
    fs::create_dir_all(folder.parent().unwrap_or(folder))?;
    let lock = fs::File::create(folder.with_added_extension("lock"))?;
    lock.lock()?;
    let mut receipt = format!("{pins:?}\n");
    if is_intact(folder, &receipt) {
        return Ok(());
    }
    eprintln!("installing {}", folder.display());
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    create().inspect_err(|_| drop(fs::remove_dir_all(folder)))?;
    list_files(folder, Path::new(""), &mut receipt)?;
    Ok(fs::write(folder.join(RECEIPT_FILE), receipt)?)
}

fn is_intact(folder: &Path, heading: &str) -> bool {
    let receipt = fs::read_to_string(folder.join(RECEIPT_FILE)).unwrap_or_default();
    let is_whole = |(size, file): (&str, &str)| {
        fs::metadata(folder.join(file)).is_ok_and(|found| size.parse() == Ok(found.len()))
    };
    let is_there = |line: &str| line.split_once(' ').is_some_and(is_whole);
    (receipt.strip_prefix(heading)).is_some_and(|files| files.lines().all(is_there))
}

/// Appends a line with the size and the path of each file.
fn list_files(root: &Path, below: &Path, list: &mut String) -> io::Result<()> {
    for entry in fs::read_dir(root.join(below))? {
        let entry = entry?;
        let path = below.join(entry.file_name());
        // Python rewrites these files.
        if path.ends_with("__pycache__") {
            continue;
        }
        if entry.file_type()?.is_dir() {
            list_files(root, &path, list)?;
        } else if let Some(file) = entry.path().metadata().ok().filter(fs::Metadata::is_file) {
            _ = writeln!(list, "{} {}", file.len(), path.display());
        }
    }
    Ok(())
}

fn run(command: &mut Command) -> io::Result<()> {
    let why = match command.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => {
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        }
        Err(error) => error.to_string(),
    };
    Err(Error::other(format!(
        "{command:?} failed: {why}\nIt needs npm or Python with venv, which `cargo xtask set-up` \
         installs, and a package registry that it can reach."
    )))
}
