//! Provides the programs that Debian 12 lacks or has only in an old version. None needs root.

use super::{find, pgvector::stdout_of};
use crate::cached_packages::{cache_dir, install_once};
use crate::image::sha256_of;
use anyhow::{Context as _, ensure};
use std::env::consts::{ARCH, OS};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The sums of the makers' archives, as `sha256sum` prints them.
const SUMS: &str = include_str!("downloads.sha256");

/// A program in a pinned version.
pub struct Download {
    program: &'static str,
    conda_package: &'static str,
    version: &'static str,
    /// The address of its makers' archive. [`Self::address`] fills in the braces.
    url: &'static str,
}

const HELM: Download = Download {
    program: "helm",
    conda_package: "kubernetes-helm",
    version: "4.2.0",
    url: "https://get.helm.sh/helm-v{version}-{os}-{go_arch}.tar.gz",
};
const KUSTOMIZE: Download = Download {
    program: "kustomize",
    conda_package: "kustomize",
    version: "5.8.1",
    url: "https://github.com/kubernetes-sigs/kustomize/releases/download/kustomize%2Fv{version}/kustomize_v{version}_{os}_{go_arch}.tar.gz",
};
pub const CARGO_DENY: Download = Download {
    program: "cargo-deny",
    conda_package: "cargo-deny",
    version: "0.19.0",
    url: "https://github.com/EmbarkStudios/cargo-deny/releases/download/{version}/cargo-deny-{version}-{arch}-{target}.tar.gz",
};
pub const NEXTEST: Download = Download {
    program: "cargo-nextest",
    conda_package: "cargo-nextest",
    version: "0.9.132",
    url: "https://github.com/nextest-rs/nextest/releases/download/cargo-nextest-{version}/cargo-nextest-{version}-{universal_arch}-{target}.tar.gz",
};
pub const SHELLCHECK: Download = Download {
    program: "shellcheck",
    conda_package: "shellcheck",
    version: "0.11.0",
    url: "https://github.com/koalaman/shellcheck/releases/download/v{version}/shellcheck-v{version}.{os}.{arch}.tar.gz",
};
pub const ACTIONLINT: Download = Download {
    program: "actionlint",
    conda_package: "actionlint",
    version: "1.7.12",
    url: "https://github.com/rhysd/actionlint/releases/download/v{version}/actionlint_{version}_{os}_{go_arch}.tar.gz",
};

/// Returns the variables that name `helm` and `kustomize`.
///
/// # Errors
/// Returns an error if the installation fails.
pub fn ensure_renderers() -> anyhow::Result<Vec<(&'static str, PathBuf)>> {
    Ok(vec![
        ("PICKET_HELM", HELM.ensure()?),
        ("PICKET_KUSTOMIZE", KUSTOMIZE.ensure()?),
    ])
}

impl Download {
    /// Returns the path of the program. One that is not on the PATH comes from conda-forge if
    /// `micromamba` is installed, and else from its makers.
    ///
    /// # Errors
    /// Returns an error if the installation fails.
    pub fn ensure(&self) -> anyhow::Result<PathBuf> {
        let program = self.program;
        if let Some(found) = find(program) {
            return Ok(found);
        }
        let prefix = cache_dir()?.join(program);
        install_once(&prefix, self.version, || match find("micromamba") {
            Some(micromamba) => self.install_from_conda_forge(&micromamba, &prefix),
            None => install_from_archive(&self.address(OS, ARCH), SUMS, program, &prefix),
        })
        .with_context(|| format!("the tests need `{program}`: please install it"))?;
        Ok(prefix.join("bin").join(program))
    }

    fn address(&self, os: &str, arch: &str) -> String {
        let go_arch = arch.replace("x86_64", "amd64").replace("aarch64", "arm64");
        let (os, target, universal_arch) = match os {
            "macos" => ("darwin", "apple-darwin", "universal"),
            _ => (os, "unknown-linux-musl", arch),
        };
        (self.url.replace("{version}", self.version))
            .replace("{os}", os)
            .replace("{target}", target)
            .replace("{arch}", arch)
            .replace("{universal_arch}", universal_arch)
            .replace("{go_arch}", &go_arch)
    }

    fn install_from_conda_forge(&self, micromamba: &Path, prefix: &Path) -> anyhow::Result<()> {
        let mut create = Command::new(micromamba);
        create.args(["create", "--yes", "--override-channels"]);
        create.args(["-c", "conda-forge"]);
        create.arg(format!("{}={}", self.conda_package, self.version));
        stdout_of(create.arg("--prefix").arg(prefix)).map(drop)
    }
}

fn pinned_sum<'a>(url: &str, sums: &'a str) -> anyhow::Result<&'a str> {
    (sums.lines().filter_map(|line| line.split_once("  ")))
        .find_map(|(sum, name)| (url.rsplit('/').next() == Some(name)).then_some(sum))
        .with_context(|| format!("xtask/src/packages/downloads.sha256 has no sum for {url}"))
}

fn install_from_archive(url: &str, sums: &str, program: &str, prefix: &Path) -> anyhow::Result<()> {
    let pinned = pinned_sum(url, sums)?;
    let (folder, archive) = (prefix.join("bin"), prefix.join("program.tar.gz"));
    std::fs::create_dir_all(&folder)?;
    stdout_of(
        Command::new("curl")
            .args(["-fsSL", "--max-time", "600", url, "-o"])
            .arg(&archive),
    )?;
    let found = sha256_of(&archive)?;
    ensure!(
        found == pinned,
        "{url} has the SHA-256 {found}, but {pinned} is pinned"
    );
    let files = stdout_of(Command::new("tar").arg("-tzf").arg(&archive))?;
    let file = (files.lines())
        .find(|file| file.rsplit('/').next() == Some(program))
        .with_context(|| format!("{url} does not contain {program}"))?;
    let mut unpack = Command::new("tar");
    unpack.arg(format!("--strip-components={}", file.matches('/').count()));
    stdout_of(
        unpack
            .arg("-xzf")
            .arg(archive)
            .arg(file)
            .current_dir(folder),
    )
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unpacks_an_archive_only_if_it_has_the_pinned_sum() {
        let folder = tempfile::tempdir().unwrap();
        let prefix = folder.path();
        std::fs::write(prefix.join("tool"), "content").unwrap();
        let pack = ["-czf", "tool.tar.gz", "tool"];
        stdout_of(Command::new("tar").args(pack).current_dir(prefix)).unwrap();
        let (archive, installed) = (prefix.join("tool.tar.gz"), prefix.join("bin/tool"));
        let url = format!("file://{}", archive.display());
        let install = |sums: &str| install_from_archive(&url, sums, "tool", prefix);
        for (sums, message) in [(SUMS, "has no sum"), ("00  tool.tar.gz", "00 is pinned")] {
            let error = install(sums).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
            assert!(!installed.exists());
        }
        install(&format!("{}  tool.tar.gz", sha256_of(&archive).unwrap())).unwrap();
        assert_eq!(std::fs::read_to_string(installed).unwrap(), "content");
    }

    #[test]
    fn each_program_has_a_sum_for_each_platform() {
        for download in [HELM, KUSTOMIZE, CARGO_DENY, NEXTEST, SHELLCHECK, ACTIONLINT] {
            for os in ["linux", "macos"] {
                for arch in ["x86_64", "aarch64"] {
                    let url = download.address(os, arch);
                    assert_eq!(pinned_sum(&url, SUMS).unwrap().len(), 64, "{url}");
                }
            }
        }
    }
}
