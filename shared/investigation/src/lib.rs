//! The loop in which a model looks for a cause, and its tools. Investigations, `picket ask` and
//! `picket mcp` use the same tools.
//!
//! Architecture invariant: a tool shows only what its [`Scope`] may see, and changes no cluster.
//! `suggest` only asks people for an approval.

mod answer;
mod brief;
mod cache;
mod catalogue;
mod desk;
mod health;
mod in_memory;
mod inquiry;
mod investigate;
mod output;
mod period;
mod retries;
mod scope;
mod search;
mod sources;
mod task;
mod tools;

pub use brief::{Brief, FindPassages};
pub use catalogue::{Reach, TOOLS, Tool};
pub use desk::Investigations;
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
