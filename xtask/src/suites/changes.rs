//! Finds the packages that a change touches.

use crate::cargo::{cargo, workspace};
use anyhow::{Context as _, Result, bail, ensure};
use std::path::Path;
use std::process::Command;

/// Returns the files that differ from `base`, whether committed, changed or new, one on each line.
/// The default is the commit where this branch left its upstream branch, or else the last commit.
pub fn changed_files(base: Option<&str>) -> Result<String> {
    let base = match base {
        Some(given) => given.to_owned(),
        None => git(&["merge-base", "HEAD", "@{upstream}"]).unwrap_or_else(|_| "HEAD".to_owned()),
    };
    let tracked = git(&["diff", "--name-only", "--relative", base.trim()])?;
    let new = git(&["ls-files", "--others", "--exclude-standard"])?;
    Ok(format!("{tracked}\n{new}"))
}

/// Returns the names of the packages with [`changed_files`].
pub fn changed_packages(base: Option<&str>) -> Result<Vec<String>> {
    let files = changed_files(base)?;
    let metadata = cargo()
        .args(["metadata", "--locked", "--no-deps", "--format-version", "1"])
        .output()
        .context("cargo cannot be run")?;
    ensure!(
        metadata.status.success(),
        "cargo metadata failed: {}",
        String::from_utf8_lossy(&metadata.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&metadata.stdout)?;
    let root = workspace();
    let mut packages = Vec::new();
    for package in metadata["packages"]
        .as_array()
        .context("cargo metadata lists no packages")?
    {
        let (name, manifest) = (package["name"].as_str(), package["manifest_path"].as_str());
        let folder = manifest
            .and_then(|path| Path::new(path).parent())
            .context("a package has no manifest")?;
        let folder = folder
            .strip_prefix(&root)
            .context("a package is outside the workspace")?;
        packages.push((
            folder.to_string_lossy().into_owned(),
            name.context("a package has no name")?.to_owned(),
        ));
    }
    Ok(owning_packages(files.lines(), &packages))
}

/// Returns the packages that the files belong to; `packages` contains folders and names. If folders
/// are nested, the innermost one counts.
fn owning_packages<'a>(
    files: impl Iterator<Item = &'a str>,
    packages: &[(String, String)],
) -> Vec<String> {
    // The page can only be compiled for browsers.
    const BROWSER_ONLY_PACKAGE: &str = "picket-dashboard-ui";
    let mut found: Vec<String> = files
        .filter(|file| {
            file.ends_with(".rs")
                || file.ends_with(".toml")
                || file.ends_with(".yaml")
                || file.ends_with(".cedar")
        })
        .filter_map(|file| {
            let holds = |folder: &&(String, String)| Path::new(file).starts_with(&folder.0);
            packages
                .iter()
                .filter(holds)
                .max_by_key(|(folder, _)| folder.len())
                .map(|(_, name)| name.clone())
        })
        .filter(|name| name != BROWSER_ONLY_PACKAGE)
        .collect();
    found.sort();
    found.dedup();
    found
}

pub fn git(arguments: &[&str]) -> Result<String> {
    let output = Command::new("git")
        .args(arguments)
        .current_dir(workspace())
        .output()
        .context("git cannot be run")?;
    if !output.status.success() {
        bail!(
            "git {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_belongs_to_innermost_package() {
        let packages = [
            ("", "picket"),
            ("coordinator", "picket-coordinator"),
            ("coordinator/client", "picket-coordinator-client"),
        ]
        .map(|(folder, name)| (folder.to_owned(), name.to_owned()));
        let files = [
            "coordinator/client/src/lib.rs",
            "coordinator/src/api.rs",
            "coordinator/src/node.rs",
            "README.md",
        ];
        assert_eq!(
            owning_packages(files.into_iter(), &packages),
            ["picket-coordinator", "picket-coordinator-client"]
        );
        assert_eq!(
            owning_packages(["src/main.rs"].into_iter(), &packages),
            ["picket"]
        );
    }
}
