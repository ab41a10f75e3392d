//! What the exporter of a database, a cache or a broker says about it now.

use crate::time::Timestamp;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreState {
    /// The last time at which the exporter got an answer from it.
    pub answered_at: Option<Timestamp>,
    /// What the newest report shows and is not usual for it, each with its start.
    pub troubles: Vec<(StoreTrouble, Timestamp)>,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreTrouble {
    /// The exporter cannot connect or log in.
    Unreachable,
    /// It took writes before, and none of its pods does now.
    ReadOnly,
    /// Another of its pods takes the writes now.
    FailedOver,
    /// A session holds a lock for long, or sessions wait for one.
    Locked,
    /// It has reached its connection limit.
    OutOfConnections,
    /// It has reached its own limit for memory or disk, and refuses writes.
    Full,
}
