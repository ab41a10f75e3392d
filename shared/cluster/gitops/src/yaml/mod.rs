//! Edits YAML in place, so that formatting and comments are preserved.

mod append;
mod edit;
mod emit;
mod lines;
mod resolve;
mod scalar;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use append::{append_list_item, append_list_item_at};
pub(crate) use edit::set_field;
pub(crate) use emit::to_block_yaml;
pub(crate) use resolve::documents;

/// A result whose error tells the user why a YAML text cannot be parsed or edited in place.
pub(crate) type EditResult<T> = Result<T, String>;
