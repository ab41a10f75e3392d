//! Changes a cluster: plans each write, checks it, and sends it once.

pub(crate) mod certificate;
pub(crate) mod changer;
pub(crate) mod excerpt;
pub(crate) mod executor;
pub(crate) mod fences;
pub(crate) mod generation;
pub(crate) mod history;
pub(crate) mod inspection;
pub(crate) mod leftovers;
pub(crate) mod ownership;
pub(crate) mod patch;
pub(crate) mod plan;
pub(crate) mod preconditions;
pub(crate) mod quarantine;
pub(crate) mod rollback;
pub(crate) mod stamp;
pub(crate) mod step;
