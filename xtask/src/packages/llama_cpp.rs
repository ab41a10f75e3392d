//! Provides llama.cpp and a small language model.

use super::{find, pgvector::stdout_of};
use crate::cached_packages::{cache_dir, install_once};
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const CONDA_PACKAGE: &str = "llama.cpp=9222=cpu*";
const CONVERTER_PACKAGES: [&str; 2] = ["gguf==0.19.0", "safetensors==0.8.0"];

/// Returns a folder with `bin/llama-server` and `smollm2-135m-instruct.gguf`.
///
/// # Errors
/// Returns an error if `micromamba` is missing, or if a download fails.
pub fn ensure_llama_cpp() -> anyhow::Result<PathBuf> {
    let prefix = cache_dir()?.join("llama.cpp");
    let pins = format!("{CONDA_PACKAGE} {CONVERTER_PACKAGES:?}");
    install_once(&prefix, &pins, || install(&prefix))?;
    Ok(prefix)
}

fn install(prefix: &Path) -> anyhow::Result<()> {
    let micromamba = find("micromamba")
        .context("llama.cpp comes from conda-forge: please install micromamba")?;
    let mut create = Command::new(micromamba);
    create.args([
        "create",
        "--yes",
        "--override-channels",
        "-c",
        "conda-forge",
    ]);
    stdout_of(create.args([CONDA_PACKAGE, "--prefix"]).arg(prefix))?;
    let venv = prefix.join("converter");
    stdout_of(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
    let python = || Command::new(venv.join("bin/python"));
    stdout_of(
        python()
            .args(["-m", "pip", "install"])
            .args(CONVERTER_PACKAGES),
    )?;
    let model = prefix.join("smollm2-135m-instruct.gguf");
    stdout_of(
        python()
            .args(["-c", include_str!("smollm_to_gguf.py")])
            .arg(model),
    )?;
    Ok(())
}
