//! `cargo xtask image`: builds Picket's image without a container daemon. Its files come from the
//! script that `deploy/Containerfile` runs, and its settings from that file.

use crate::cargo::{cargo, target_directory, workspace};
use crate::release::components::{self, Component};
use crate::release::{host, notices};
use crate::{dashboard, packages};
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

const CONTAINERFILE: &str = include_str!("../../deploy/Containerfile");
/// The features of the released program.
pub const FEATURES: &str = "--features=picket/etcd-client";

#[derive(clap::Args)]
pub struct ImageOptions {
    /// Name of the image in the archive.
    #[arg(long, default_value = concat!("picket:", env!("CARGO_PKG_VERSION")))]
    tag: String,
    /// Use this `picket` program instead of building one.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Write the image's files into this new folder instead of an archive.
    #[arg(long, value_name = "DIR", conflicts_with = "tag")]
    unpacked: Option<PathBuf>,
}

pub fn run(options: &ImageOptions) -> Result<()> {
    let picket = options
        .binary
        .clone()
        .map_or_else(|| build_picket(None, &[]), Ok)?;
    if let Some(root) = &options.unpacked {
        ensure!(
            !root.exists(),
            "{} exists; name a new folder",
            root.display()
        );
        return fill(&picket, &std::path::absolute(root)?).map(drop);
    }
    let archive = write(&picket, &options.tag)?;
    println!(
        "the image {} is in {archive}; push it with\n    skopeo copy docker-archive:{archive} \
         docker://REGISTRY/picket:{}",
        options.tag,
        env!("CARGO_PKG_VERSION"),
        archive = archive.display()
    );
    Ok(())
}

/// Builds the program for this machine, or for another target. `more` selects further packages.
pub fn build_picket(target: Option<&str>, more: &[&str]) -> Result<PathBuf> {
    packages::ensure(&[packages::PROTOC, packages::PROTO_FILES])?;
    dashboard::build()?;
    println!("building picket in the profile dist (the first time takes many minutes)");
    let mut build = cargo();
    build.args(["build", "--profile=dist", "--locked", "--package=picket"]);
    build.args(target.map(|target| format!("--target={target}")));
    succeed(build.args(more).arg(FEATURES))?;
    let folder = target_directory()?.join(target.unwrap_or_default());
    Ok(folder.join("dist/picket"))
}

/// Writes the image into cargo's target folder, and returns its file.
pub fn write(picket: &Path, tag: &str) -> Result<PathBuf> {
    let archive = target_directory()?.join("image/picket.tar");
    write_to(picket, tag, &archive)?;
    println!(
        "if the cluster has other nodes too, install with --set image.architecture={}",
        architecture()
    );
    Ok(archive)
}

/// Writes the image to `archive`, and returns what it is made of.
pub fn write_to(picket: &Path, tag: &str, archive: &Path) -> Result<Vec<Component>> {
    let name = tag.rsplit('/').next().unwrap_or_default();
    ensure!(name.contains(':'), "the tag `{tag}` is not NAME:VERSION");
    let parts = target_directory()?.join("image/parts");
    if parts.exists() {
        fs::remove_dir_all(&parts)?;
    }
    let components = fill(picket, &parts.join("root"))?;
    pack(&parts, tag, archive)?;
    fs::remove_dir_all(&parts)?;
    Ok(components)
}

fn fill(picket: &Path, root: &Path) -> Result<Vec<Component>> {
    ensure!(
        packages::is_installed("apt-get"),
        "the image's packages come from apt, which this machine lacks; run `docker build --file \
         deploy/Containerfile .` instead"
    );
    ensure!(picket.is_file(), "{} is not a file", picket.display());
    let renderers = packages::ensure_renderers()?;
    let mut script = Command::new("sh");
    script.arg(workspace().join("deploy/image-root.sh"));
    script
        .envs(renderers.clone())
        .arg(std::path::absolute(picket)?);
    succeed(script.arg(root).arg(target_directory()?.join("image/apt")))?;
    let mut all = components::of_program(&host()?)?;
    all.extend(components::of_image(root, &renderers)?);
    let folder = root.join("usr/share/doc/picket");
    notices::write(&all, notices::SOURCE_OFFER, &folder)?;
    // The builder's umask must not hide the notices from the image's user.
    succeed(Command::new("chmod").args(["-R", "a+rX"]).arg(folder))?;
    Ok(all)
}

/// Packs the folder `root` in `parts` as an OCI archive. With `manifest.json`, the same file is also
/// in the older format of `docker save`.
fn pack(parts: &Path, tag: &str, archive: &Path) -> Result<()> {
    fs::create_dir_all(parts.join("blobs/sha256"))?;
    let blob = parts.join("blob");
    let keep_blob = |kind: &str| -> Result<(Value, String)> {
        let (sum, size) = (sha256_of(&blob)?, blob.metadata()?.len());
        let path = format!("blobs/sha256/{sum}");
        fs::rename(&blob, parts.join(&path))?;
        let descriptor = json!({"mediaType": format!("application/vnd.oci.image.{kind}"),
            "digest": format!("sha256:{sum}"), "size": size});
        Ok((descriptor, path))
    };
    succeed(tar(&blob, &parts.join("root")).arg("."))?;
    let (layer, layer_path) = keep_blob("layer.v1.tar")?;
    let config = json!({"architecture": architecture(), "os": "linux", "config": settings()?,
        "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}});
    fs::write(&blob, config.to_string())?;
    let (config, config_path) = keep_blob("config.v1+json")?;
    let manifest = json!({"schemaVersion": 2, "config": config, "layers": [layer],
        "mediaType": "application/vnd.oci.image.manifest.v1+json"});
    fs::write(&blob, manifest.to_string())?;
    let (mut manifest, _) = keep_blob("manifest.v1+json")?;
    manifest["platform"] = json!({"architecture": architecture(), "os": "linux"});
    manifest["annotations"] = json!({"io.containerd.image.name": with_registry(tag),
        "org.opencontainers.image.ref.name": tag.rsplit(':').next()});
    let docker = json!([{"Config": config_path, "RepoTags": [tag], "Layers": [layer_path]}]);
    let files = [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        (
            "index.json",
            json!({"schemaVersion": 2, "manifests": [manifest]}),
        ),
        ("manifest.json", docker),
    ];
    for (name, content) in &files {
        fs::write(parts.join(name), content.to_string())?;
    }
    succeed(
        tar(archive, parts)
            .args(files.map(|(name, _)| name))
            .arg("blobs"),
    )
}

/// Returns the name under which a kubelet looks for the image. containerd does not complete it when
/// it imports an OCI archive.
fn with_registry(tag: &str) -> String {
    match tag.split_once('/') {
        None => format!("docker.io/library/{tag}"),
        Some((host, _)) if host == "localhost" || host.contains(['.', ':']) => tag.to_owned(),
        Some(_) => format!("docker.io/{tag}"),
    }
}

/// Returns this machine's architecture as images name it.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

pub fn sha256_of(file: &Path) -> Result<String> {
    let mut reader = BufReader::with_capacity(1 << 20, fs::File::open(file)?);
    let mut sum = Sha256::new();
    while !reader.fill_buf()?.is_empty() {
        sum.update(reader.buffer());
        reader.consume(reader.buffer().len());
    }
    Ok(hex::encode(sum.finalize()))
}

/// Returns what the last stage of the Containerfile sets.
fn settings() -> Result<Value> {
    let stage = CONTAINERFILE.rsplit("\nFROM ").next().unwrap_or_default();
    let all = |word: &'static str| {
        stage
            .lines()
            .filter_map(move |line| line.strip_prefix(word))
    };
    let (variables, user) = (Vec::from_iter(all("ENV ")), all("USER ").next());
    let entrypoint: Value = serde_json::from_str(all("ENTRYPOINT ").next().unwrap_or_default())
        .context("deploy/Containerfile has no ENTRYPOINT in JSON")?;
    Ok(json!({"Env": variables, "User": user, "Entrypoint": entrypoint}))
}

fn tar(archive: &Path, folder: &Path) -> Command {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--sort=name", "--mtime=@0"]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--file"]);
    tar.arg(archive).arg("--directory").arg(folder);
    tar
}

pub fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status();
    let status = status.with_context(|| format!("cannot run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_get_the_default_registry() {
        assert_eq!(with_registry("picket:1.0"), "docker.io/library/picket:1.0");
        assert_eq!(with_registry("team/picket:1"), "docker.io/team/picket:1");
        for whole in ["localhost/picket:1", "registry.example/picket:1"] {
            assert_eq!(with_registry(whole), whole);
        }
    }

    #[test]
    fn image_runs_picket_as_a_numeric_user() {
        let settings = settings().unwrap();
        assert_eq!(settings["User"], "10001:10001");
        assert_eq!(settings["Entrypoint"][3], "picket");
        assert_eq!(settings["Env"][0], "PATH=/usr/local/bin:/usr/bin");
    }
}
