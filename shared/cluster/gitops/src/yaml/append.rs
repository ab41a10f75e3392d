//! Appends an item to a list.

use super::edit::insertion;
use super::tree::{NodeKind, parse};
use super::{EditResult, emit, lines, set_field};
use serde_json::{Value, json};

/// Appends an item to the list at a top-level key of the first document, or starts that list.
pub(crate) fn append_list_item(source: &str, key: &str, item: &Value) -> EditResult<String> {
    append_list_item_at(source, 0, &[key], item)
}

/// The same for the list to which these keys lead in document `index`.
pub(crate) fn append_list_item_at(
    source: &str,
    index: usize,
    keys: &[&str],
    item: &Value,
) -> EditResult<String> {
    let root = parse(source)?.into_iter().nth(index).and_then(|d| d.root);
    let list = root.as_ref().and_then(|root| {
        keys.iter()
            .try_fold(root, |at, key| at.entry(key).map(|(_, part)| part))
    });
    let last = list.and_then(|list| match &list.kind {
        NodeKind::List(items) => Some((list, items.last()?)),
        _ => None,
    });
    let Some((list, last)) = last else {
        return set_field(
            source,
            index,
            &format!("/{}", keys.join("/")),
            &json!([item]),
        );
    };
    let end = last.content_end(source);
    let (range, added) = if list.is_flow {
        (end..end, format!(", {}", emit::format_inline(item)))
    } else {
        let dash = source[..last.start]
            .rfind('-')
            .ok_or("the last item has no dash")?;
        let mut text = String::new();
        emit::write_list_item(&mut text, item, lines::column(source, dash));
        insertion(source, lines::line_end(source, end), &text)
    };
    let mut edited = source.to_owned();
    edited.replace_range(range, &added);
    Ok(edited)
}
