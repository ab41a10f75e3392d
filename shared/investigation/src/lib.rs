//! The tools with which a model looks for a cause and suggests an action. Investigations,
//! `picket ask` and `picket mcp` use the same tools.
//!
//! Architecture invariant: a tool shows only what its [`Scope`] may see, and changes no cluster.
//! `suggest` only asks people for an approval.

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

pub use catalogue::{Reach, TOOLS, Tool};
#[doc(hidden)]
pub use in_memory::MemorySources;
pub use investigate::{Investigator, investigate};
pub use output::{OUTPUT_CHARS_MAX, ToolError, ToolOutput};
pub use scope::Scope;
pub use search::{ToolCall, search};
pub use sources::{Ledger, Sources};
pub use task::Task;
pub use tools::call_tool;
pub use tools::review::hide_others;
pub use tools::suggesting::suggest_if_agreed;
