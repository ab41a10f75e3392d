//! Picket's two programs, and how each finds the other.

use anyhow::Context as _;
use std::path::{Path, PathBuf};

/// One of Picket's programs.
#[derive(Copy, Clone, Debug)]
pub struct Program {
    name: &'static str,
    /// Folder of its package in Picket's source folder.
    source: &'static str,
}

/// Runs the roles and has the commands for users.
pub const PICKET: Program = Program {
    name: "picket",
    source: ".",
};
/// Runs demonstrations, evaluations, benchmarks and simulations.
pub const PICKET_LAB: Program = Program {
    name: "picket-lab",
    source: "loadtest/lab",
};

impl Program {
    /// Looks for the program in the directory of the running program, then on the PATH.
    ///
    /// # Errors
    /// Returns an error that says how to get the program if it is missing.
    pub fn find(self) -> anyhow::Result<PathBuf> {
        let running = std::env::current_exe()?;
        let own_folder = running
            .parent()
            .context("cannot find the folder of this program")?;
        self.find_in(own_folder, &std::env::var_os("PATH").unwrap_or_default())
    }

    fn find_in(self, own_folder: &Path, path: &std::ffi::OsStr) -> anyhow::Result<PathBuf> {
        let folders = std::iter::once(own_folder.to_path_buf()).chain(std::env::split_paths(path));
        let Self { name, source } = self;
        folders
            .map(|folder| folder.join(name))
            .find(|file| file.is_file())
            .with_context(|| {
                format!(
                    "the program `{name}` is neither in {} nor on the PATH. A release has \
                     it: run the release's install.sh, or copy it from the archive into that \
                     folder. In Picket's source folder, `cargo install --path {source}` installs it",
                    own_folder.display()
                )
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_own_directory_to_path() {
        let (own, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let find = || PICKET_LAB.find_in(own.path(), other.path().as_os_str());
        let missing = find().unwrap_err().to_string();
        assert!(
            missing.contains("`picket-lab`")
                && missing.contains("cargo install --path loadtest/lab"),
            "{missing}"
        );
        for folder in [other.path(), own.path()] {
            std::fs::write(folder.join("picket-lab"), "").unwrap();
            assert_eq!(find().unwrap(), folder.join("picket-lab"));
        }
    }
}
