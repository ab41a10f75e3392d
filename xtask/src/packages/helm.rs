//! Provides Helm, which Debian does not package.

use super::{find, pgvector::stdout_of};
use crate::cached_packages::{cache_dir, install_once};
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = "4.2.0";

/// Returns the path of `helm`. If it is not on the PATH, it comes from conda-forge if `micromamba`
/// is installed, and else from its makers.
///
/// # Errors
/// Returns an error if the installation fails.
pub fn ensure_helm() -> anyhow::Result<PathBuf> {
    if let Some(helm) = find("helm") {
        return Ok(helm);
    }
    let prefix = cache_dir()?.join("helm");
    install_once(&prefix, VERSION, || install(&prefix).map(drop))
        .context("the chart's tests need `helm`: please install it")?;
    Ok(prefix.join("bin/helm"))
}

fn install(prefix: &Path) -> anyhow::Result<String> {
    if let Some(micromamba) = find("micromamba") {
        let mut create = Command::new(micromamba);
        create.args([
            "create",
            "--yes",
            "--override-channels",
            "-c",
            "conda-forge",
        ]);
        create.arg(format!("kubernetes-helm={VERSION}"));
        return stdout_of(create.arg("--prefix").arg(prefix));
    }
    let machine = std::env::consts::ARCH
        .replace("x86_64", "amd64")
        .replace("aarch64", "arm64");
    let url = format!("https://get.helm.sh/helm-v{VERSION}-linux-{machine}.tar.gz");
    let (folder, archive) = (prefix.join("bin"), prefix.join("helm.tar.gz"));
    std::fs::create_dir_all(&folder)?;
    stdout_of(
        Command::new("curl")
            .args(["-fsSL", "--max-time", "600", &url, "-o"])
            .arg(&archive),
    )?;
    let mut unpack = Command::new("tar");
    unpack.args(["--strip-components=1", "-xzf"]).arg(archive);
    stdout_of(unpack.current_dir(folder))
}
