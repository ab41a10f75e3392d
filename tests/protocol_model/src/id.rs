use crate::rules::{Rule, Rules};

/// The id of an entry, including the restore epoch in which it was created.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id {
    /// The number of restores from a backup before the entry was created.
    pub restore_epoch: u8,
    /// Its position in the ledger: an action, or the undo of one.
    pub slot: u8,
}

impl Id {
    /// Returns true if the processes cannot distinguish the two ids. Without [`Rule::M13Epochs`], a
    /// restored ledger issues an id twice.
    #[must_use]
    pub fn is_indistinguishable_from(self, other: Self, rules: Rules) -> bool {
        self.slot == other.slot
            && (!rules.has(Rule::M13Epochs) || self.restore_epoch == other.restore_epoch)
    }
}
