//! Backups of the state, and new groups restored from them.
//!
//! A backup is the state at one committed revision (`file`). `restore` creates a group of
//! one node from it, in a new restore epoch. Further nodes join that group in the usual way, so a
//! restore never has to agree on anything between machines.

mod file;
mod restore;

pub use file::{Backup, BackupError, BackupHeader, BackupMetadata, read, save};
pub use restore::{NewGroupOptions, RestoreGroupError, RestoredGroup, restore};
