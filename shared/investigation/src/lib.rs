//! Read-only tools over what Picket has recorded. Investigations, `picket ask` and `picket mcp` use
//! the same tools.
//!
//! Architecture invariant: a tool shows only what its [`Scope`] may see, and changes nothing.

mod catalogue;
mod in_memory;
mod investigate;
mod output;
mod period;
mod scope;
mod search;
mod sources;
mod task;
mod tools;

pub use catalogue::{TOOLS, Tool};
#[doc(hidden)]
pub use in_memory::MemorySources;
pub use investigate::{Investigator, investigate};
pub use output::{OUTPUT_CHARS_MAX, ToolError, ToolOutput};
pub use scope::Scope;
pub use search::{ToolCall, search};
pub use sources::Sources;
pub use task::Task;
pub use tools::call_tool;
