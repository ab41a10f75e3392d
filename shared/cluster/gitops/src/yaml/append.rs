//! Appends an item to a list of strings.

use super::tree::{NodeKind, parse};
use super::{EditResult, lines, scalar};

/// Appends `text` to the list at the top-level `key`. The file must contain exactly one document.
///
/// # Errors
/// Returns an error if there is no such list or it is empty.
pub(crate) fn append_list_item(source: &str, key: &str, text: &str) -> EditResult<String> {
    let documents = parse(source)?;
    let [document] = documents.as_slice() else {
        return Err("the file must contain exactly one document".to_owned());
    };
    let list = document
        .root
        .as_ref()
        .and_then(|root| root.get(key))
        .ok_or_else(|| format!("it has no `{key}`"))?;
    let (NodeKind::List(items), false) = (&list.kind, list.has_anchor_or_tag) else {
        return Err(format!("`{key}` is not a plain list"));
    };
    let last = items.last().ok_or_else(|| format!("`{key}` is empty"))?;
    let (at, added) = if list.is_flow {
        (
            last.content_end(source),
            format!(", {}", scalar::format_key(text)),
        )
    } else {
        let at = lines::line_end(source, last.content_end(source));
        let newline = lines::line_break(source);
        // Find the `-` that introduces the last item.
        let dash = source[..last.start]
            .rfind('-')
            .ok_or("the list's last item has no leading dash")?;
        let indent = " ".repeat(lines::column(source, dash));
        let lead = if source[..at].ends_with('\n') {
            ""
        } else {
            newline
        };
        (
            at,
            format!("{lead}{indent}- {}{newline}", scalar::format_key(text)),
        )
    };
    let mut edited = source.to_owned();
    edited.insert_str(at, &added);
    Ok(edited)
}
