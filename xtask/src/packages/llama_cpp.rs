//! Provides llama.cpp and a small language model.

use super::{find, pgvector::stdout_of};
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
    let home = std::env::var_os("HOME").context("HOME is not set")?;
    let prefix = Path::new(&home).join(".cache/picket/llama.cpp");
    if !prefix.join("bin/llama-server").is_file() {
        let micromamba = find("micromamba")
            .context("llama.cpp comes from conda-forge: please install micromamba")?;
        println!("installing llama.cpp in {}", prefix.display());
        let mut create = Command::new(micromamba);
        create.args([
            "create",
            "--yes",
            "--override-channels",
            "-c",
            "conda-forge",
        ]);
        stdout_of(create.args([CONDA_PACKAGE, "--prefix"]).arg(&prefix))?;
    }
    let model = prefix.join("smollm2-135m-instruct.gguf");
    if !model.is_file() {
        println!("converting SmolLM2 to {}", model.display());
        let venv = prefix.join("converter");
        stdout_of(
            Command::new("python3")
                .args(["-m", "venv", "--clear"])
                .arg(&venv),
        )?;
        let python = || Command::new(venv.join("bin/python"));
        stdout_of(
            python()
                .args(["-m", "pip", "install"])
                .args(CONVERTER_PACKAGES),
        )?;
        stdout_of(
            python()
                .args(["-c", include_str!("smollm_to_gguf.py")])
                .arg(model),
        )?;
    }
    Ok(prefix)
}
