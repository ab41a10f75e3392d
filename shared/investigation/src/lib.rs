//! Read-only tools over what Picket has recorded. Investigations, `picket ask` and `picket mcp` use
//! the same tools.
//!
//! Architecture invariant: a tool shows only what its [`Scope`] may see, and changes nothing.

mod catalogue;
mod output;
mod scope;
mod sources;

pub use catalogue::{TOOLS, Tool};
pub use output::{OUTPUT_CHARS_MAX, ToolError, ToolOutput};
pub use scope::Scope;
pub use sources::Sources;
