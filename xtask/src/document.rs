//! Inserts generated tables into handwritten documents.

use anyhow::Context as _;
use std::path::Path;

/// Replaces the text between `<!-- begin: NAME -->` and `<!-- end: NAME -->`.
///
/// # Errors
/// Returns an error if the document cannot be read or written, or if the marks are missing.
pub fn replace(file: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let at = || file.display().to_string();
    let document = std::fs::read_to_string(file).with_context(at)?;
    let replaced = replace_between_markers(&document, name, text).with_context(at)?;
    std::fs::write(file, replaced).with_context(at)
}

fn replace_between_markers(document: &str, name: &str, text: &str) -> anyhow::Result<String> {
    let (begin, end) = (
        format!("<!-- begin: {name} -->"),
        format!("<!-- end: {name} -->"),
    );
    let (before, rest) = document
        .split_once(&begin)
        .with_context(|| format!("there is no line `{begin}`"))?;
    let (_, after) = rest
        .split_once(&end)
        .with_context(|| format!("there is no line `{end}`"))?;
    Ok(format!("{before}{begin}\n{text}{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_only_text_between_markers() {
        let document = "a\n<!-- begin: x -->\nold\n<!-- end: x -->\n<!-- begin: y -->\nkept\n<!-- end: y -->\nb\n";
        let new = replace_between_markers(document, "x", "new\n").unwrap();
        assert_eq!(
            new,
            "a\n<!-- begin: x -->\nnew\n<!-- end: x -->\n<!-- begin: y -->\nkept\n<!-- end: y -->\nb\n"
        );
        assert!(replace_between_markers(document, "z", "").is_err());
    }
}
