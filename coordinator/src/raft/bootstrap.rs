//! Writes the initial files of a node whose group starts from a restored state.

use super::machine::load_or_store_settings;
use super::snapshot_file::SnapshotFile;
use super::{LogId, Membership, SnapshotMeta, StoredMembership};
use crate::disk::Disk;
use crate::log::LogError;
use openraft::BasicNode;
use picket_state_machine::{Settings, State, snapshot};
use std::collections::BTreeMap;
use std::path::Path;

/// Writes the settings and a snapshot with `state` and one voter. The snapshot takes the place of
/// the first log entry of a new group, which holds the membership. The node then elects itself, and
/// its log continues after the snapshot.
pub async fn write_initial_files(
    disk: &impl Disk,
    dir: &Path,
    settings: &Settings,
    state: &State,
    id: u64,
    address: &str,
) -> Result<(), LogError> {
    load_or_store_settings(disk, dir, settings).await?;
    let voter = BTreeMap::from([(id, BasicNode::new(address))]);
    let membership = Membership::new(vec![[id].into()], voter)
        .map_err(|e| LogError::io(dir)(std::io::Error::other(e.to_string())))?;
    let first = LogId::new_term_index(0, 0);
    let meta = SnapshotMeta {
        last_log_id: Some(first),
        last_membership: StoredMembership::new(Some(first), membership),
    };
    let json =
        snapshot::write(state, state.rule_level()).map_err(|e| LogError::io(dir)(e.into()))?;
    SnapshotFile::in_dir(disk.clone(), dir)
        .write(&meta, &json)
        .await
        .map_err(LogError::io(dir))
}
