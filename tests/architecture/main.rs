//! Checks the architecture: dependencies of crates, lengths of files, forbidden names, unused files.

mod agents;
mod allowed;
mod layout;
mod links;
mod modules;

use allowed::{ALLOWED_DEPENDENCIES, PURE_CRATES, PURE_EXTERNAL_DEPENDENCIES};
use picket_test_kit::{Run as _, command};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

const FILE_LINES_MAX: usize = 600;
const BANNED_NAMES: &[&str] = &["utils", "util", "common", "helpers", "helper", "misc"];

fn workspace_root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Returns what `cargo metadata` says about each crate of the workspace.
fn packages() -> &'static [Value] {
    static METADATA: LazyLock<Value> = LazyLock::new(|| {
        let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
        let mut command = command(cargo, "metadata --no-deps --format-version 1");
        command.current_dir(workspace_root()).json()
    });
    list(&METADATA["packages"])
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns true if `path` is in this folder of the workspace.
fn is_in(path: &Value, folder: &str) -> bool {
    Path::new(text(path)).starts_with(workspace_root().join(folder))
}

fn normal_dependencies(package: &Value) -> impl Iterator<Item = &Value> {
    let all = list(&package["dependencies"]).iter();
    all.filter(|dependency| dependency["kind"].is_null())
}

/// Returns the normal dependencies of every crate in the workspace.
fn dependencies_by_crate() -> BTreeMap<String, BTreeSet<String>> {
    let name = |package: &Value| text(&package["name"]).to_owned();
    let entry = |package| {
        (
            name(package),
            normal_dependencies(package).map(name).collect(),
        )
    };
    packages().iter().map(entry).collect()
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
        // These wire all other crates together, so they may depend on any of them.
        if ["picket", "picket-roles", "picket-lab"].contains(&name.as_str()) {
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
    let mut outside = BTreeSet::new();
    for package in packages() {
        let manifest = &package["manifest_path"];
        if is_in(manifest, "loadtest") || is_in(manifest, "tests") {
            outside.insert(text(&package["name"]).to_owned());
        }
    }
    assert!(outside.contains("picket-lab") && outside.contains("picket-loadtest"));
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
    let plants = |features: &Value| features.to_string().contains("planted-faults");
    for package in packages() {
        let name = &package["name"];
        let by_default = plants(&package["features"]["default"]);
        assert!(!by_default, "{name} enables `planted-faults` by default");
        for dependency in normal_dependencies(package) {
            let used = &dependency["name"];
            assert!(
                !plants(&dependency["features"]),
                "{name} enables `planted-faults` in its dependency {used}"
            );
        }
    }
    let declares = |package: &Value| package["features"]["planted-faults"].is_array();
    assert!(
        packages().iter().any(declares),
        "no crate declares `planted-faults`; if it was renamed, update this test"
    );
}

/// Returns every Rust file of the repository without build output.
fn rust_files() -> Vec<PathBuf> {
    fn collect_rust_files(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in std::fs::read_dir(folder).expect("readable").flatten() {
            let (path, name) = (entry.path(), entry.file_name());
            let name = name.to_string_lossy();
            let is_generated = ["target", "node_modules", "dist"].contains(&&*name);
            if path.is_dir() && !name.starts_with('.') && !is_generated {
                collect_rust_files(&path, found);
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
        let folder = path.parent().and_then(Path::file_name);
        for name in path.file_stem().into_iter().chain(folder) {
            let is_banned = BANNED_NAMES.iter().any(|banned| name == *banned);
            assert!(!is_banned, "{}: {name:?} says nothing", path.display());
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
    for package in packages() {
        let name = text(&package["name"]);
        if dependencies[name].contains("kube") || dependencies[name].contains("aws-sigv4") {
            assert!(
                is_in(&package["manifest_path"], "shared/cluster"),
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
    for name in PURE_CRATES {
        let package = packages().iter().find(|package| package["name"] == *name);
        let manifest = Path::new(text(&package.expect("a member")["manifest_path"]));
        let bans = std::fs::read_to_string(manifest.with_file_name("clippy.toml")).expect(name);
        for clock in ["SystemTime::now", "Instant::now"] {
            assert!(bans.contains(clock), "{name} allows {clock}");
        }
    }
}
