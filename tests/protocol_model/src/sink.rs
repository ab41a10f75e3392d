//! The target of a write: a Kubernetes object with a version, an action id annotation and a fencing
//! token. Other writers change it too.

use crate::id::Id;
use crate::rules::{Rule, Rules};

/// An object in a cluster.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct TargetObject {
    /// `resourceVersion`: changes with every write.
    pub version: u8,
    /// `generation`: changes only when the content changes.
    pub generation: u8,
    /// `picket.dev/fencing-token`.
    pub token: u8,
    /// `picket.dev/action-id`.
    pub stamp: Option<Id>,
    pub content: u8,
}

/// The state of a target when it was read.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ObservedTargetState {
    /// The version, which a write can require.
    pub version: u8,
    pub generation: u8,
    /// The content, which an undo restores.
    pub content: u8,
}

impl TargetObject {
    #[must_use]
    pub const fn read(&self) -> ObservedTargetState {
        ObservedTargetState {
            version: self.version,
            generation: self.generation,
            content: self.content,
        }
    }

    /// Returns true if the target accepts a write: the version must match (compare-and-set), and
    /// the admission rule refuses lower tokens.
    #[must_use]
    pub const fn accepts(&self, rules: Rules, token: u8, precondition: u8) -> bool {
        self.version == precondition && (!rules.has(Rule::SinkToken) || token >= self.token)
    }

    /// Changes the content as another writer would. The action id and the fencing token stay
    /// unchanged.
    pub const fn overwrite_content(&mut self, content: u8) {
        self.version += 1;
        self.generation += 1;
        self.content = content;
    }
}
