//! Checks the links of the manual, and the pages that source files name.

use super::workspace_root;
use regex::Regex;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Returns the path and the text of each text file that git does not ignore.
fn text_files() -> Vec<(String, String)> {
    let listed = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(workspace_root())
        .output()
        .expect("git runs");
    let paths = String::from_utf8(listed.stdout).expect("UTF-8");
    let read = |path: &str| std::fs::read_to_string(workspace_root().join(path)).ok();
    let files: Vec<_> = (paths.lines())
        .filter_map(|path| Some((path.to_owned(), read(path)?)))
        .collect();
    assert!(files.len() > 100, "git lists only {} files", files.len());
    files
}

fn without_fenced_code(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// Returns the anchor that GitHub gives a heading.
fn anchor_of(heading: &str) -> String {
    let anchor = heading.trim().to_lowercase().replace(' ', "-");
    anchor.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
}

fn leads_somewhere(file: &Path, anchor: Option<&str>) -> bool {
    let Some(anchor) = anchor else {
        return file.exists();
    };
    let page = without_fenced_code(&std::fs::read_to_string(file).unwrap_or_default());
    let mut headings = page.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| anchor_of(line.trim_start_matches('#')) == anchor)
}

/// Returns the file and the anchor of each link of a page to something in the repository.
fn links_of(path: &str, page: &str) -> Vec<(std::path::PathBuf, Option<String>)> {
    let (file, text) = (workspace_root().join(path), without_fenced_code(page));
    let link = Regex::new(r"\]\(([^()#:\s]*)(?:#([^()\s]+))?\)").expect("valid");
    let resolve = |found: regex::Captures| {
        let target = match &found[1] {
            "" => file.clone(),
            relative => file.with_file_name(relative),
        };
        (target, found.get(2).map(|anchor| anchor.as_str().into()))
    };
    link.captures_iter(&text).map(resolve).collect()
}

#[test]
#[ignore = "needs git"]
fn links_and_named_pages_exist() {
    // A comment names a section as `page.md#anchor` or as `page.md, "Heading"`.
    let named = Regex::new(r#"(?:^|[^/\w])(docs/[\w/-]+\.md)(?:#([\w-]+)|, "([^"]+)")?"#).unwrap();
    let mut broken = Vec::new();
    for (path, text) in text_files() {
        let mut links = match path.ends_with(".md") && !path.starts_with("tests/fixtures/") {
            true => links_of(&path, &text),
            false => Vec::new(),
        };
        links.extend(named.captures_iter(&text).map(|found| {
            let section = found.get(2).or(found.get(3));
            let anchor = section.map(|section| anchor_of(section.as_str()));
            (workspace_root().join(&found[1]), anchor)
        }));
        links.retain(|(file, anchor)| !leads_somewhere(file, anchor.as_deref()));
        broken.extend(links.iter().map(|link| format!("{path}: {link:?}")));
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
#[ignore = "needs git"]
fn index_lists_every_page() {
    let index = std::fs::read_to_string(workspace_root().join("docs/README.md")).unwrap();
    let links = links_of("docs/README.md", &index).into_iter();
    let listed: BTreeSet<_> = links.map(|(file, _)| file).collect();
    for (path, _) in text_files() {
        let is_page = path.starts_with("docs/") && path.ends_with(".md");
        let is_listed = path == "docs/README.md" || listed.contains(&workspace_root().join(&path));
        assert!(!is_page || is_listed, "add {path} to docs/README.md");
    }
}

#[test]
fn missing_heading_is_a_broken_link() {
    let page =
        "[a](#licence) [b](CONTRIBUTING.md#contributing) [c](https://example.com/#x) [d](no.md)";
    let links = links_of("LICENSE", page).into_iter();
    let found: Vec<_> = links
        .map(|(file, anchor)| leads_somewhere(&file, anchor.as_deref()))
        .collect();
    assert_eq!(found, [false, true, false]);
}
