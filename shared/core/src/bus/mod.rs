//! What the components tell each other on the bus.

pub mod parts;
pub mod topic;
pub mod topics;
