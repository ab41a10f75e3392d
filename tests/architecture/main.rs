//! Checks the architecture: dependencies of crates, lengths of files, forbidden names, unused files.

mod agents;
mod allowed;
mod layout;
mod links;
mod modules;

use allowed::{ALLOWED_DEPENDENCIES, PURE_CRATES, PURE_EXTERNAL_DEPENDENCIES};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

const FILE_LINES_MAX: usize = 600;
const BANNED_NAMES: &[&str] = &["utils", "util", "common", "helpers", "helper", "misc"];

fn workspace_root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn cargo_metadata() -> serde_json::Value {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let out = Command::new(cargo)
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(workspace_root())
        .output()
        .expect("cargo runs");
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    serde_json::from_slice(&out.stdout).expect("cargo metadata is JSON")
}

/// Returns the normal dependencies of every crate in the workspace.
fn dependencies_by_crate() -> BTreeMap<String, BTreeSet<String>> {
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let list = |value: &serde_json::Value| value.as_array().cloned().unwrap_or_default();
    list(&cargo_metadata()["packages"])
        .iter()
        .map(|package| {
            let normal = list(&package["dependencies"])
                .iter()
                .filter(|d| d["kind"].is_null())
                .map(|d| text(&d["name"]))
                .collect();
            (text(&package["name"]), normal)
        })
        .collect()
}

/// Returns the crate and everything that it depends on, directly or not.
fn linked_crates(name: &str) -> BTreeSet<String> {
    let dependencies = dependencies_by_crate();
    let (mut linked, mut open) = (BTreeSet::new(), vec![name.to_owned()]);
    while let Some(name) = open.pop() {
        if linked.insert(name.clone()) {
            open.extend(dependencies.get(&name).into_iter().flatten().cloned());
        }
    }
    linked
}

#[test]
fn crates_depend_only_on_what_the_architecture_allows() {
    let allowed: BTreeMap<_, BTreeSet<_>> = ALLOWED_DEPENDENCIES
        .iter()
        .map(|(name, list)| (*name, list.iter().copied().collect()))
        .collect();
    for (name, dependencies) in dependencies_by_crate() {
        // These two binaries wire all other crates together, so they may depend on any of them.
        if name == "picket" || name == "picket-lab" {
            continue;
        }
        let allowed = allowed
            .get(name.as_str())
            .unwrap_or_else(|| panic!("{name} is missing from ALLOWED_DEPENDENCIES"));
        for own in dependencies.iter().filter(|d| d.starts_with("picket")) {
            assert!(
                allowed.contains(own.as_str()),
                "{name} may not depend on {own}"
            );
        }
    }
}

/// The product must not contain code that simulates clusters or injects faults.
#[test]
fn product_links_no_test_crates() {
    let folders = ["loadtest", "tests"].map(|name| workspace_root().join(name));
    let packages = cargo_metadata()["packages"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let text = |package: &serde_json::Value, key: &str| {
        package[key].as_str().unwrap_or_default().to_owned()
    };
    let is_outside = |package: &&serde_json::Value| {
        folders
            .iter()
            .any(|folder| Path::new(&text(package, "manifest_path")).starts_with(folder))
    };
    let outside: BTreeSet<String> = packages
        .iter()
        .filter(is_outside)
        .map(|package| text(package, "name"))
        .collect();
    assert!(
        outside.contains("picket-lab") && outside.contains("picket-loadtest"),
        "{outside:?}"
    );
    let linked = linked_crates("picket");
    assert!(linked.contains("picket-core"), "{linked:?}");
    let wrong: Vec<_> = linked.intersection(&outside).collect();
    assert!(wrong.is_empty(), "`picket` links {wrong:?}");
}

/// The model only checks the protocol and must not be part of a release.
#[test]
fn nothing_depends_on_the_protocol_model() {
    for (name, dependencies) in dependencies_by_crate() {
        assert!(
            !dependencies.contains("picket-protocol-model"),
            "{name} may not depend on the model"
        );
    }
}

#[test]
fn pure_crates_have_only_pure_dependencies() {
    let all = dependencies_by_crate();
    for name in PURE_CRATES {
        for outside in all[*name].iter().filter(|d| !d.starts_with("picket")) {
            assert!(
                PURE_EXTERNAL_DEPENDENCIES.contains(&outside.as_str()),
                "{name} is pure and may not depend on {outside}"
            );
        }
    }
}

/// Planted faults are deliberate bugs that test the checks. They must not be in any release: no
/// default feature and no dependency may enable them.
#[test]
fn no_crate_turns_planted_faults_on() {
    let is_planted = |feature: &serde_json::Value| {
        feature
            .as_str()
            .is_some_and(|f| f.contains("planted-faults"))
    };
    let list = |value: &serde_json::Value| value.as_array().cloned().unwrap_or_default();
    let mut declared = 0;
    for package in list(&cargo_metadata()["packages"]) {
        let features = package["features"].as_object().cloned().unwrap_or_default();
        declared += features
            .keys()
            .filter(|name| *name == "planted-faults")
            .count();
        assert!(
            !features
                .get("default")
                .is_some_and(|on| list(on).iter().any(is_planted)),
            "{} enables `planted-faults` by default",
            package["name"]
        );
        for dependency in list(&package["dependencies"])
            .iter()
            .filter(|d| d["kind"].is_null())
        {
            assert!(
                !list(&dependency["features"]).iter().any(is_planted),
                "{} enables `planted-faults` in its dependency {}",
                package["name"],
                dependency["name"]
            );
        }
    }
    assert!(
        declared > 0,
        "no crate declares `planted-faults`; if it was renamed, update this test"
    );
}

/// Returns every Rust file of the repository without build output.
fn rust_files() -> Vec<PathBuf> {
    fn collect_rust_files(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in std::fs::read_dir(folder)
            .expect("readable")
            .filter_map(Result::ok)
        {
            let (path, name) = (
                entry.path(),
                entry.file_name().to_string_lossy().into_owned(),
            );
            if path.is_dir() {
                if !name.starts_with('.')
                    && name != "target"
                    && name != "node_modules"
                    && name != "dist"
                {
                    collect_rust_files(&path, found);
                }
            } else if name.ends_with(".rs") {
                found.push(path);
            }
        }
    }
    let mut found = Vec::new();
    collect_rust_files(&workspace_root(), &mut found);
    assert!(
        found.len() > 100,
        "the walk found only {} files",
        found.len()
    );
    found
}

#[test]
fn files_respect_line_limit() {
    for path in rust_files() {
        let text = std::fs::read_to_string(&path).expect("UTF-8");
        let lines = text.lines().count();
        let reason_given = text
            .lines()
            .next()
            .is_some_and(|first| first.contains("Long because"));
        assert!(
            lines <= FILE_LINES_MAX || reason_given,
            "{} has {lines} lines",
            path.display()
        );
    }
}

#[test]
fn no_banned_names() {
    for path in rust_files() {
        let stem = path
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let folder = path
            .parent()
            .and_then(Path::file_name)
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        for name in [&stem, &folder] {
            assert!(
                !BANNED_NAMES.contains(&name.as_str()),
                "{}: `{name}` says nothing",
                path.display()
            );
        }
        let text = std::fs::read_to_string(&path).expect("UTF-8");
        let manager = text
            .lines()
            .find(|l| l.trim_start().starts_with("pub struct ") && l.contains("Manager"));
        assert!(manager.is_none(), "{}: {manager:?}", path.display());
    }
}

#[test]
fn cluster_write_clients_are_confined_to_the_shared_cluster_folder() {
    let dependencies = dependencies_by_crate();
    let mut writers = 0;
    for package in cargo_metadata()["packages"].as_array().expect("a list") {
        let name = package["name"].as_str().expect("a name");
        if ["kube", "aws-sigv4"]
            .iter()
            .any(|client| dependencies[name].contains(*client))
        {
            let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
            assert!(
                manifest.starts_with(workspace_root().join("shared/cluster")),
                "{name} depends on a Kubernetes or cloud client but is outside shared/cluster"
            );
            writers += 1;
        }
    }
    assert_eq!(writers, 2, "only two crates should have such a client");
}

/// A crate's own `clippy.toml` replaces the workspace's, so each pure crate needs the bans.
#[test]
fn pure_crates_ban_clocks() {
    let metadata = cargo_metadata();
    for name in PURE_CRATES {
        let package = metadata["packages"]
            .as_array()
            .expect("a list")
            .iter()
            .find(|package| package["name"] == *name)
            .expect("a member");
        let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
        let bans = std::fs::read_to_string(manifest.with_file_name("clippy.toml")).expect(name);
        for clock in ["SystemTime::now", "Instant::now"] {
            assert!(bans.contains(clock), "{name} allows {clock}");
        }
    }
}
