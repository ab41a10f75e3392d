//! Patterns of file names, with `*`, `?`, `[a-z]` and `{a,b}`.

use super::{Workspace, join};
use std::collections::BTreeSet;

/// Each group in braces multiplies the work. Further groups are plain text.
const GROUPS_MAX: usize = 3;

pub(super) fn is_pattern(path: &str) -> bool {
    path.contains(['*', '?', '['])
}

/// Here `*` also matches `/`, as in the `directory` options of Argo CD.
pub(super) fn matches_glob(pattern: &str, path: &str) -> bool {
    matches_choices(pattern, path, GROUPS_MAX)
}

fn matches_choices(pattern: &str, path: &str, groups_left: usize) -> bool {
    if groups_left > 0
        && let Some((head, rest)) = pattern.split_once('{')
        && let Some((choices, tail)) = rest.split_once('}')
    {
        return choices
            .split(',')
            .any(|one| matches_choices(&format!("{head}{one}{tail}"), path, groups_left - 1));
    }
    let path: Vec<char> = path.chars().collect();
    // The lengths of the beginnings of the path that match so far.
    let (mut ends, mut signs) = (vec![0], pattern.chars());
    while let (Some(sign), Some(shortest)) = (signs.next(), ends.first().copied()) {
        let class: Vec<char> = match sign {
            '*' => {
                ends = (shortest..=path.len()).collect();
                continue;
            }
            '[' => signs.by_ref().take_while(|c| *c != ']').collect(),
            _ => Vec::new(),
        };
        let fits = |c: &char| match (sign, class.as_slice()) {
            ('[', ['!' | '^', rest @ ..]) => !is_in_class(rest, *c),
            ('[', all) => is_in_class(all, *c),
            _ => sign == '?' || sign == *c,
        };
        let fitting = ends
            .into_iter()
            .filter(|end: &usize| path.get(*end).is_some_and(fits));
        ends = fitting.map(|end| end + 1).collect();
    }
    ends.contains(&path.len())
}

fn is_in_class(mut class: &[char], c: char) -> bool {
    loop {
        let (range, rest) = match class {
            [] => return false,
            [low, '-', high, rest @ ..] => (*low..=*high, rest),
            [one, rest @ ..] => (*one..=*one, rest),
        };
        if range.contains(&c) {
            return true;
        }
        class = rest;
    }
}

impl Workspace {
    /// Unlike [`Self::children`], this returns a link under its own name.
    fn entries_like(&self, folder: &str, pattern: &str) -> BTreeSet<String> {
        let listed = self
            .resolve(folder)
            .and_then(|real| self.root.join(real).read_dir().ok());
        listed
            .into_iter()
            .flatten()
            .filter_map(|one| one.ok()?.file_name().into_string().ok())
            .filter(|name| matches_glob(pattern, name))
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
            ("", "", "a"),
        ] {
            assert!(matches_glob(pattern, fitting), "{pattern}");
            assert!(!matches_glob(pattern, other), "{pattern}");
        }
    }
}
