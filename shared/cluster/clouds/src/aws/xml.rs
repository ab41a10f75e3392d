//! Parses responses of the Query protocol.

use roxmltree::{Document, Node, ParsingOptions};

/// Maximum number of XML nodes. Responses about a single group or role have far fewer.
const NODES_MAX: u32 = 200_000;

/// Parses a document. Documents with a DTD are refused.
pub(super) fn parse_document(text: &str) -> Result<Document<'_>, String> {
    let options = ParsingOptions {
        allow_dtd: false,
        nodes_limit: NODES_MAX,
        ..ParsingOptions::default()
    };
    Document::parse_with_options(text, options)
        .map_err(|e| format!("the response is not valid XML: {e}"))
}

/// Returns the first child with this name.
pub(super) fn child<'a, 'd>(node: Node<'a, 'd>, name: &str) -> Option<Node<'a, 'd>> {
    node.children()
        .find(|child| child.tag_name().name() == name)
}

/// Returns the first element with this name at any depth.
pub(super) fn find_descendant<'a, 'd>(
    document: &'a Document<'d>,
    name: &str,
) -> Option<Node<'a, 'd>> {
    document
        .descendants()
        .find(|node| node.tag_name().name() == name)
}

/// Returns the text of a child.
pub(super) fn child_text<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    child(node, name)?.text().map(str::trim)
}

/// Returns a child's text as an integer.
pub(super) fn child_number(node: Node<'_, '_>, name: &str) -> Option<u32> {
    child_text(node, name)?.parse().ok()
}

/// Returns the members of a list.
pub(super) fn list_members<'a, 'd: 'a>(
    node: Node<'a, 'd>,
    name: &str,
) -> impl Iterator<Item = Node<'a, 'd>> {
    child(node, name)
        .into_iter()
        .flat_map(|list| list.children())
        .filter(|node| node.tag_name().name() == "member")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_lists_and_rejects_entities() {
        let text =
            r#"<A xmlns="x"><B><member><C>1</C></member><member><C> 2 </C></member></B></A>"#;
        let document = parse_document(text).unwrap();
        let numbers: Vec<_> = list_members(document.root_element(), "B")
            .filter_map(|member| child_number(member, "C"))
            .collect();
        assert_eq!(numbers, [1, 2]);
        assert!(find_descendant(&document, "C").is_some());
        assert!(super::parse_document(r#"<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>"#).is_err());
        assert!(super::parse_document("<a>").is_err());
    }
}
