//! Edits YAML in place, so that formatting and comments are preserved.

mod append;
mod edit;
mod emit;
mod lines;
mod resolve;
mod scalar;
mod splice;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use append::append_list_item;
pub(crate) use edit::set_field;
pub(crate) use emit::to_block_yaml;
pub(crate) use resolve::node_to_json;
pub(crate) use splice::splice_entry;
pub(crate) use tree::{Node, parse};

/// A result whose error tells the user why a YAML text cannot be parsed or edited in place.
pub(crate) type EditResult<T> = Result<T, String>;
