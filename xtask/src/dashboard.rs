//! Builds the dashboard page: cargo compiles it to WebAssembly, the wasm-bindgen library generates
//! the bindings, and the static files are copied.
//!
//! The result is committed in `dashboard/page/dist`.

mod step;
mod toolchain;

use crate::cargo::{cargo, workspace};
use anyhow::{Context as _, Result, ensure};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use step::BuildStep;

const UI_PACKAGE: &str = "picket-dashboard-ui";
const WASM_FILE_STEM: &str = "picket_dashboard_ui";
const WASM_TARGET: &str = "wasm32-unknown-unknown";
/// The sources whose digest decides whether the page is rebuilt. `Cargo.lock` is left out, because
/// most of its changes do not affect the page.
const UI_SOURCE_PATHS: [&str; 5] = [
    "dashboard/ui/src",
    "dashboard/ui/page",
    "dashboard/ui/Cargo.toml",
    "dashboard/api/src",
    "dashboard/presentation/src",
];
/// A file with the digest of the sources that `dist` was built from. It is written last.
const SOURCE_DIGEST_FILE: &str = "sources.sha256";

/// Builds the page unless it is up to date, and returns its folder.
///
/// # Errors
/// Returns an error if there is no toolchain or a step fails; it contains the step's output.
pub fn build() -> Result<PathBuf> {
    let root = workspace();
    let dist = root.join("dashboard/page/dist");
    let wanted = digest_of_sources(&root)?;
    if fs::read_to_string(dist.join(SOURCE_DIGEST_FILE)).is_ok_and(|made_from| made_from == wanted)
        && dist.join(format!("{WASM_FILE_STEM}_bg.wasm")).exists()
    {
        BuildStep::begin("dashboard page").done("up to date");
        return Ok(dist);
    }
    let target_dir = target_dir(
        &root,
        std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from),
    );
    compile(&root, &target_dir)?;
    let module = target_dir
        .join(WASM_TARGET)
        .join("wasm")
        .join(format!("{WASM_FILE_STEM}.wasm"));
    ensure!(
        module.exists(),
        "cargo built {UI_PACKAGE}, but {} is missing",
        module.display()
    );

    // The page is built in another folder and then moved. A server that is compiled meanwhile sees
    // the old page or the new one, never a part of it.
    let fresh = root.join("dashboard/page/dist.new");
    reset_folder(&fresh)?;
    generate_bindings(&module, &fresh)?;
    shrink_wasm_module(&fresh.join(format!("{WASM_FILE_STEM}_bg.wasm")))?;
    for file in read_dir(&root.join("dashboard/ui/page"))? {
        let name = file.file_name().context("a file of the page has no name")?;
        fs::copy(&file, fresh.join(name))
            .with_context(|| format!("cannot copy {}", file.display()))?;
    }
    fs::write(fresh.join(SOURCE_DIGEST_FILE), wanted)?;
    if dist.exists() {
        fs::remove_dir_all(&dist).with_context(|| format!("cannot replace {}", dist.display()))?;
    }
    fs::rename(&fresh, &dist)
        .with_context(|| format!("cannot move the page to {}", dist.display()))?;
    Ok(dist)
}

/// Returns the page's own target folder. The page is built with other flags and features than the
/// workspace, so in a common folder each build would discard the other's results.
fn target_dir(root: &Path, given: Option<PathBuf>) -> PathBuf {
    match given {
        Some(mut given) => {
            let name = given
                .file_name()
                .map(|name| format!("{}-ui", name.to_string_lossy()))
                .unwrap_or_else(|| "target-ui".to_owned());
            given.set_file_name(name);
            if given.is_absolute() {
                given
            } else {
                root.join(given)
            }
        }
        None => root.join("target/ui"),
    }
}

fn compile(root: &Path, target_dir: &Path) -> Result<()> {
    let step = BuildStep::begin("compile the page to WebAssembly");
    let mut cargo = toolchain::cargo_for_page()?;
    cargo
        .current_dir(root)
        .args([
            "build",
            "--profile",
            "wasm",
            "--target",
            WASM_TARGET,
            "-p",
            UI_PACKAGE,
        ])
        .arg("--target-dir")
        .arg(target_dir);
    step.run(
        cargo,
        "the first build takes minutes, because all dependencies are optimised for size",
    )
}

fn generate_bindings(module: &Path, out: &Path) -> Result<()> {
    let step = BuildStep::begin("generate JavaScript bindings");
    let mut command = cargo();
    command
        .args(["run", "--locked", "--package", "xtask"])
        .args(["--features", "bindgen", "--bin", "generate-bindings", "--"])
        .args([module, out]);
    step.run(command, "the first run compiles wasm-bindgen")
}

/// Shrinks the module with `wasm-opt` if it is installed; the page also works without this step.
fn shrink_wasm_module(module: &Path) -> Result<()> {
    let step = BuildStep::begin("shrink the page");
    if Command::new("wasm-opt")
        .arg("--version")
        .output()
        .is_ok_and(|out| out.status.success())
    {
        let smaller = module.with_extension("opt");
        let mut command = Command::new("wasm-opt");
        command.args([
            "-Oz",
            "--enable-bulk-memory",
            "--enable-nontrapping-float-to-int",
            "--enable-sign-ext",
            "--enable-mutable-globals",
        ]);
        command
            .args(["--enable-reference-types", "--enable-multivalue"])
            .arg(module)
            .arg("-o")
            .arg(&smaller);
        step.run(command, "")?;
        fs::rename(smaller, module)?;
    } else {
        let bytes = fs::metadata(module)?.len();
        step.done(&format!(
            "wasm-opt is not on the PATH; {} kB as compiled",
            bytes / 1000
        ));
    }
    Ok(())
}

/// Returns a digest of the page's sources.
fn digest_of_sources(root: &Path) -> Result<String> {
    let (mut files, mut pending) = (
        Vec::new(),
        Vec::from(UI_SOURCE_PATHS.map(|source| root.join(source))),
    );
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        } else {
            files.push(path);
        }
    }
    files.sort();
    let mut hash = Sha256::new();
    for file in files {
        let content = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        hash.update(
            file.strip_prefix(root)
                .unwrap_or(&file)
                .to_string_lossy()
                .as_bytes(),
        );
        hash.update((content.len() as u64).to_le_bytes());
        hash.update(&content);
    }
    Ok(hex::encode(hash.finalize()))
}

/// Returns the files of a folder, sorted.
fn read_dir(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in
        fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?
    {
        let path = entry?.path();
        if path.is_file() {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn reset_folder(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("cannot empty {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_separate_target_folder() {
        let root = Path::new("/w");
        assert_eq!(target_dir(root, None), Path::new("/w/target/ui"));
        assert_eq!(
            target_dir(root, Some("/cache/target".into())),
            Path::new("/cache/target-ui")
        );
        assert_eq!(target_dir(root, Some("out".into())), Path::new("/w/out-ui"));
    }

    #[test]
    fn committed_page_has_no_paths_of_the_machine_that_built_it() {
        let module = format!("dashboard/page/dist/{WASM_FILE_STEM}_bg.wasm");
        let module = fs::read(workspace().join(module)).unwrap();
        assert!(!String::from_utf8_lossy(&module).contains("/registry/src/"));
    }

    #[test]
    fn committed_page_is_built_from_the_current_sources() {
        let root = workspace();
        let built_from =
            fs::read_to_string(root.join("dashboard/page/dist").join(SOURCE_DIGEST_FILE)).unwrap();
        assert_eq!(
            built_from,
            digest_of_sources(&root).unwrap(),
            "run `cargo xtask dashboard` and commit the result"
        );
    }
}
