//! Provides the embedding model and the reranker with `picket model pull`.

use anyhow::{Context as _, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the folder of the embedding model. `picket` downloads what this machine lacks.
pub fn ensure(picket: &Path) -> anyhow::Result<PathBuf> {
    let output = Command::new(picket)
        .args(["model", "pull", "--json"])
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run {}", picket.display()))?;
    ensure!(output.status.success(), "`picket model pull` failed");
    let model: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    Ok(model["directory"]
        .as_str()
        .context("`picket model pull` printed no directory")?
        .into())
}
