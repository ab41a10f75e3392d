//! Reads the messages in a program's log.

mod crash;
mod line;
mod messages;

pub use crash::{last_messages, termination_message};
pub use line::{Level, head};
pub use messages::{Message, join_messages, stamped_lines};
