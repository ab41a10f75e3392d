//! Patterns of file names, with `*`, `?`, `[a-z]` and `{a,b}`.

use super::{Workspace, join};
use globset::{GlobBuilder, GlobSet};
use std::collections::BTreeSet;

pub(super) fn is_pattern(path: &str) -> bool {
    path.contains(['*', '?', '['])
}

/// Compiles a pattern into a test of paths. Here `*` also matches `/`, as in the `directory` options
/// of Argo CD. A malformed pattern matches nothing.
pub(super) fn glob(pattern: &str) -> impl Fn(&str) -> bool + use<> {
    // globset lets `**/` match no folder at all. For Argo CD, it is `*/`.
    let pattern = pattern.replace("**", "*");
    let glob = GlobBuilder::new(&pattern).empty_alternates(true).build();
    // A set reports a pattern that is too large to compile, where a single matcher would panic.
    let set = glob
        .and_then(|glob| GlobSet::new([glob]))
        .unwrap_or_default();
    move |path| set.is_match(path)
}

impl Workspace {
    /// Unlike [`Self::children`], this returns a link under its own name.
    fn entries_like(&self, folder: &str, pattern: &str) -> BTreeSet<String> {
        let matches = glob(pattern);
        let listed = self
            .resolve(folder)
            .and_then(|real| self.root.join(real).read_dir().ok());
        listed
            .into_iter()
            .flatten()
            .filter_map(|one| one.ok()?.file_name().into_string().ok())
            .filter(|name| matches(name))
            .map(|name| join(folder, &name))
            .collect()
    }

    fn with_subfolders(&self, folder: &str) -> Vec<String> {
        let below = self
            .entries_like(folder, "*")
            .into_iter()
            .filter(|path| self.is_folder(path) && !self.root.join(path).is_symlink())
            .flat_map(|path| self.with_subfolders(&path));
        std::iter::once(folder.to_owned()).chain(below).collect()
    }

    /// Returns the paths that match, by name, with those of a folder before those below it. Only `**`
    /// crosses folders.
    pub(super) fn expand(&self, pattern: &str) -> Vec<String> {
        let mut steps = pattern
            .split('/')
            .chain(pattern.ends_with("/**").then_some("*"));
        let mut paths = Vec::from_iter(steps.next().map(str::to_owned));
        for step in steps {
            let mut seen = BTreeSet::new();
            let next = paths.into_iter().flat_map(|folder| match step {
                "**" => self.with_subfolders(&folder),
                _ => Vec::from_iter(self.entries_like(&folder, step)),
            });
            paths = next.filter(|path| seen.insert(path.clone())).collect();
        }
        // Argo CD visits files and folders in one order then.
        if pattern.ends_with("/**") {
            paths.sort_by(|one, other| one.split('/').cmp(other.split('/')));
        }
        paths
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_each_kind_of_wildcard() {
        for (pattern, fitting, other) in [
            ("*.yaml", "a/b.yaml", "a.yaml.old"),
            ("{a,b}-?.{yml,yaml}", "b-1.yml", "b-12.yml"),
            ("[0-9][!a]*", "1b", "1a"),
            ("**/a{,b}", "c/d/a", "a"),
            ("", "", "a"),
        ] {
            assert!(glob(pattern)(fitting), "{pattern}");
            assert!(!glob(pattern)(other), "{pattern}");
        }
    }
}
