//! Checks that no file is unused.

use super::{list, packages, rust_files, text};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Returns the files that `file` declares as modules or includes. The modules of a crate's root and
/// of `mod.rs` lie beside it, those of `a/b.rs` in `a/b`.
fn modules_of(file: &Path, is_root: bool) -> Vec<PathBuf> {
    let text = std::fs::read_to_string(file).expect("UTF-8");
    let folder = file.parent().expect("a file has a folder");
    let inside = if is_root || file.ends_with("mod.rs") {
        folder.to_path_buf()
    } else {
        file.with_extension("")
    };
    let mut named = None;
    let mut found = Vec::new();
    for line in text.lines().map(str::trim) {
        if let Some(path) = line
            .split_once("#[path = \"")
            .and_then(|(_, rest)| rest.split('"').next())
        {
            named = Some(folder.join(path));
        }
        if let Some(path) = line
            .split_once("include!(\"")
            .and_then(|(_, rest)| rest.split('"').next())
        {
            found.push(folder.join(path));
        }
        let declaration = line
            .strip_prefix("pub ")
            .or_else(|| line.strip_prefix("pub(crate) "))
            .or_else(|| line.strip_prefix("pub(super) "));
        let Some(name) = declaration
            .unwrap_or(line)
            .strip_prefix("mod ")
            .and_then(|rest| rest.strip_suffix(';'))
        else {
            continue;
        };
        found.extend(named.take().map_or_else(
            || {
                vec![
                    inside.join(format!("{name}.rs")),
                    inside.join(name).join("mod.rs"),
                ]
            },
            |path| vec![path],
        ));
    }
    found
}

/// A file that no crate declares as a module is never compiled.
#[test]
fn every_file_belongs_to_a_module() {
    let targets = packages()
        .iter()
        .flat_map(|package| list(&package["targets"]));
    let roots = targets.map(|target| (PathBuf::from(text(&target["src_path"])), true));
    let mut open: Vec<_> = roots.collect();
    let mut reached = BTreeSet::new();
    while let Some((file, is_root)) = open.pop() {
        // A module is in one of two places, so some of these paths do not exist.
        let Ok(file) = file.canonicalize() else {
            continue;
        };
        if reached.insert(file.clone()) {
            let modules = modules_of(&file, is_root).into_iter();
            open.extend(modules.map(|module| (module, false)));
        }
    }
    let mut dead = rust_files();
    dead.retain(|file| {
        file.canonicalize()
            .is_ok_and(|file| !reached.contains(&file))
    });
    assert!(dead.is_empty(), "no crate compiles these files: {dead:?}");
}
