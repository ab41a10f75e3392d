//! Parses YAML into a tree that keeps the position of each node.

use super::EditResult;
use granit_parser::{Event, Options, Parser, ScalarStyle, StructureStyle};
use picket_files::spaces::SuspectLines;

/// Maximum nesting. Manifests need less.
const NESTING_MAX: usize = 64;
/// Maximum number of nodes in a file. The index of a large chart repository has millions.
pub(super) const NODES_MAX: usize = 4_000_000;

/// A document of a file. An empty one has no root.
#[derive(Clone, Debug)]
pub(crate) struct Document {
    pub root: Option<Node>,
}

/// The type of a node.
#[derive(Clone, Debug)]
pub(crate) enum NodeKind {
    /// A scalar with its escapes resolved.
    Scalar(String, ScalarStyle),
    List(Vec<Node>),
    /// A mapping, in the original order.
    Map(Vec<(Node, Node)>),
    /// A reference to an anchor.
    Alias(usize),
}

/// A node and its position.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub kind: NodeKind,
    /// Offset of the node's first byte.
    pub start: usize,
    /// Offset after the node's last byte. A node in block style extends to the next token; see
    /// [`Node::content_end`].
    pub end: usize,
    /// True if the node is written in flow style, with `[]` or `{}`.
    pub is_flow: bool,
    /// The number by which aliases refer to the node; 0 without an anchor.
    pub anchor: usize,
}

impl Node {
    /// Returns the text of a scalar.
    pub(crate) fn text(&self) -> Option<&str> {
        match &self.kind {
            NodeKind::Scalar(text, _) => Some(text),
            _ => None,
        }
    }

    /// Returns the entries of a mapping.
    pub(crate) fn entries(&self) -> &[(Self, Self)] {
        match &self.kind {
            NodeKind::Map(entries) => entries,
            _ => &[],
        }
    }

    /// Returns the entry with this key. Of two, Kubernetes uses the last.
    pub(crate) fn entry(&self, key: &str) -> Option<&(Self, Self)> {
        (self.entries().iter()).rfind(|(name, _)| name.text() == Some(key))
    }

    /// Returns true if the node has no source text, like the missing value in `key:`.
    pub(crate) const fn has_no_source_text(&self) -> bool {
        matches!(self.kind, NodeKind::Scalar(..)) && self.start == self.end
    }

    /// Returns the offset at which the node's content ends, before trailing comments and white
    /// space.
    pub(crate) fn content_end(&self, source: &str) -> usize {
        match &self.kind {
            NodeKind::List(items) if !self.is_flow => items
                .last()
                .map_or(self.start, |item| item.content_end(source)),
            NodeKind::Map(entries) if !self.is_flow => {
                entries.last().map_or(self.start, |(key, value)| {
                    if value.has_no_source_text() {
                        key.content_end(source)
                    } else {
                        value.content_end(source)
                    }
                })
            }
            NodeKind::Scalar(_, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }) => {
                self.start
                    + source
                        .get(self.start..self.end)
                        .unwrap_or_default()
                        .trim_end()
                        .len()
            }
            _ => self.end,
        }
    }
}

/// A collection that is being parsed.
struct OpenCollection {
    node: Node,
    key: Option<Node>,
}

/// Parses all documents of a text.
pub(crate) fn parse(source: &str) -> EditResult<Vec<Document>> {
    let mut options = Options::default();
    options.flow_nesting_limit = NESTING_MAX;
    options.block_nesting_limit = NESTING_MAX;
    options.emit_comments = false;
    let (mut documents, mut open, mut nodes) = (Vec::new(), Vec::<OpenCollection>::new(), 0_usize);
    for event in Parser::new_from_str_with_options(source, options) {
        let (event, span) = event.map_err(|error| {
            let cause = SuspectLines::find(source).explain(error.marker().line());
            cause.map_or_else(|| error.to_string(), |cause| format!("{error}; {cause}"))
        })?;
        let range = span.byte_range().ok_or("the parser reported no position")?;
        nodes += 1;
        if nodes > NODES_MAX {
            return Err(format!("it has more than {NODES_MAX} nodes"));
        }
        let node = |kind, is_flow, anchor| Node {
            kind,
            start: range.start,
            end: range.end,
            is_flow,
            anchor,
        };
        let begun = |kind, style, anchor| OpenCollection {
            node: node(kind, style == StructureStyle::Flow, anchor),
            key: None,
        };
        match event {
            Event::DocumentStart { .. } => documents.push(Document { root: None }),
            Event::SequenceStart {
                style,
                anchor_id: anchor,
                ..
            } => open.push(begun(NodeKind::List(Vec::new()), style, anchor)),
            Event::MappingStart {
                style,
                anchor_id: anchor,
                ..
            } => open.push(begun(NodeKind::Map(Vec::new()), style, anchor)),
            Event::Scalar {
                value: text,
                style,
                anchor_id: anchor,
                ..
            } => {
                // A key without a value has an empty scalar.
                let kind = NodeKind::Scalar(
                    if range.is_empty() {
                        String::new()
                    } else {
                        text.into_owned()
                    },
                    style,
                );
                attach_node(&mut documents, &mut open, node(kind, false, anchor))?;
            }
            Event::Alias {
                anchor_id: anchor, ..
            } => attach_node(
                &mut documents,
                &mut open,
                node(NodeKind::Alias(anchor), false, 0),
            )?,
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let mut done = open.pop().ok_or("unexpected end of a collection")?.node;
                done.end = range.end;
                attach_node(&mut documents, &mut open, done)?;
            }
            _ => {}
        }
    }
    Ok(documents)
}

fn attach_node(
    documents: &mut [Document],
    open: &mut [OpenCollection],
    node: Node,
) -> EditResult<()> {
    let Some(parent) = open.last_mut() else {
        let document = documents
            .last_mut()
            .ok_or("unexpected content before the first document")?;
        document.root = Some(node);
        return Ok(());
    };
    match (&mut parent.node.kind, parent.key.take()) {
        (NodeKind::List(items), _) => items.push(node),
        (NodeKind::Map(entries), Some(key)) => entries.push((key, node)),
        (NodeKind::Map(_), None) => parent.key = Some(node),
        _ => return Err("a scalar cannot contain other nodes".to_owned()),
    }
    Ok(())
}
