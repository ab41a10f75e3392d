//! Checks that the agents' knowledge stays in their crates.

use super::{is_in, list, packages, rust_files, workspace_root};

/// Their tests may not do so either.
#[test]
fn shared_crates_and_the_coordinator_import_nothing_from_agents() {
    let mut checked = 0;
    for package in packages() {
        let manifest = &package["manifest_path"];
        if is_in(manifest, "shared") || is_in(manifest, "coordinator") {
            for dependency in list(&package["dependencies"]) {
                let (user, used) = (&package["name"], &dependency["name"]);
                assert!(
                    !is_in(&dependency["path"], "agents"),
                    "{user} may not depend on {used}"
                );
                checked += usize::from(is_in(&dependency["path"], "shared"));
            }
        }
    }
    assert!(checked > 10, "only {checked} dependencies have a path");
}

/// Each cause belongs to an agent. Tests may name one.
#[test]
fn diagnosis_names_no_cause() {
    let folder = workspace_root().join("agents/diagnosis/src");
    for path in rust_files() {
        if path.starts_with(&folder) && !path.ends_with("tests.rs") {
            let text = std::fs::read_to_string(&path).expect("UTF-8");
            let code = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap_or_default();
            let mut words = code.split(|c: char| !c.is_alphanumeric() && c != ':');
            let named =
                words.find(|word| word.starts_with("Cause::") || word.contains("::Cause::"));
            assert_eq!(named, None, "{}", path.display());
        }
    }
}
