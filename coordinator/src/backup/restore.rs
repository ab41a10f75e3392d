//! Restores a backup into a new group of one node.

use super::Backup;
use crate::disk::RealDisk;
use crate::log::LogError;
use crate::pki::{self, PkiError};
use crate::raft::addresses::Address;
use crate::raft::bootstrap;
use futures::executor::block_on;
use picket_core::ids::Principal;
use picket_core::time::Timestamp;
use picket_state_machine::{RestoreError, RestoreParams, Settings, State, snapshot};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;

/// Describes the single-node Raft group that a backup is restored into.
#[derive(Clone, Debug)]
pub struct NewGroupOptions {
    /// Id of the new group's first node.
    pub id: u64,
    /// `host:port` at which other nodes will reach the first node.
    pub address: String,
    /// Data directory of the first node. It must be empty or missing.
    pub data_dir: PathBuf,
    /// Directory with the certificates. If it holds the permit-signing key of the group that was
    /// backed up, the restore replaces that key, unless `keeps_permit_key` is set.
    pub pki_dir: PathBuf,
    /// Settings from the configuration. Nodes that join later must have the same. The limits in
    /// force come from the backup.
    pub settings: Settings,
    /// The operator who requested the restore.
    pub by: Principal,
    /// The new restore epoch. Defaults to the backup's epoch plus one. It must be higher than every
    /// epoch this coordinator has had.
    pub restore_epoch: Option<u64>,
    /// The cluster id of the backup. Required when the CA in `pki_dir` is not that of the backup,
    /// as a confirmation.
    pub from_cluster: Option<String>,
    /// True if the permit-signing key stays, so that actuators need no new file. They still refuse
    /// the lost group once they have seen the higher restore epoch.
    pub keeps_permit_key: bool,
    pub at: Timestamp,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct RestoredGroup {
    /// Id of the first node.
    pub node: u64,
    /// The new restore epoch.
    pub restore_epoch: u64,
    /// Revision of the backup. Later changes are lost.
    pub backup_revision: u64,
    /// Ids of the nodes of the group that was backed up. They must not be reused.
    pub lost_nodes: Vec<u64>,
    /// True if a new permit-signing key was created. Then every actuator needs the new
    /// `permit-verify.pub` before it starts again.
    pub is_permit_key_new: bool,
}

/// Why the restore failed. Nothing was created, except possibly a new permit-signing key.
#[derive(Debug, thiserror::Error)]
pub enum RestoreGroupError {
    #[error("cannot read the state in the backup ({0}): use the release of picket that wrote it")]
    UnreadableState(String),
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Files(#[from] LogError),
    /// The options contradict the backup or existing files.
    #[error("{0}")]
    InvalidOptions(String),
}

/// Creates the new group's files. The node is then started like any other.
pub fn restore(
    backup: Backup,
    group: &NewGroupOptions,
) -> Result<RestoredGroup, RestoreGroupError> {
    let wrong = |why: String| Err(RestoreGroupError::InvalidOptions(why));
    let Backup { head, state } = backup;
    group
        .address
        .parse::<Address>()
        .map_err(|why| RestoreGroupError::InvalidOptions(format!("node {}: {why}", group.id)))?;
    if dir_has_entries(&group.data_dir)? {
        let dir = group.data_dir.display();
        return wrong(format!(
            "{dir} is not empty: a node's data is never overwritten; use an empty folder, or \
             move it away"
        ));
    }
    let ca = read_ca(group)?;
    let cluster_id = pki::cluster_id(&ca)?;
    let is_same_ca = cluster_id == head.cluster_id;
    if !is_same_ca && group.from_cluster.as_deref() != Some(&head.cluster_id) {
        return wrong(format!(
            "the backup belongs to cluster {}, but the CA in {} belongs to cluster {cluster_id}: \
             to restore it here anyway, name the backup's cluster",
            head.cluster_id,
            group.pki_dir.display()
        ));
    }
    let state = snapshot::read(&state)
        .map_err(|error| RestoreGroupError::UnreadableState(error.to_string()))?;
    if state.settings().demonstration != pki::is_demonstration_ca(&ca)? {
        return wrong(
            "the backup and the CA do not match: only one of them is for demonstrations".to_owned(),
        );
    }
    let lost_nodes = state.current_and_former_members();
    if is_same_ca && lost_nodes.contains(&group.id) {
        let highest = lost_nodes.last().copied().unwrap_or_default();
        return wrong(format!(
            "node {} was a member of the lost group and may return with its old log: choose an id \
             that was never used (above {highest}; `picket pki issue`), or create a new CA",
            group.id
        ));
    }
    let restore_epoch = group.restore_epoch.unwrap_or(head.restore_epoch + 1);
    let mut state = state.restore(&RestoreParams {
        by: group.by.clone(),
        restore_epoch,
        at: group.at,
    })?;
    state.set_members(BTreeMap::from([(group.id, group.address.clone())]));
    let is_permit_key_new = !group.keeps_permit_key
        && hex::encode(pki::read_verifying_key(&group.pki_dir)?.to_bytes()) == head.permit_key;
    if is_permit_key_new {
        // Replace the signing key, so that no permit of the group that was backed up is valid in
        // the new group, including permits issued after the backup.
        pki::replace_signing_key(&group.pki_dir, &format!("of-epoch-{}", head.restore_epoch))?;
    }
    write_data_dir(group, &state)?;
    Ok(RestoredGroup {
        node: group.id,
        restore_epoch,
        backup_revision: head.revision,
        lost_nodes,
        is_permit_key_new,
    })
}

fn read_ca(group: &NewGroupOptions) -> Result<String, PkiError> {
    let path = group.pki_dir.join("ca.pem");
    picket_files::read_text(&path).map_err(|error| PkiError::Io { path, error })
}

fn dir_has_entries(dir: &std::path::Path) -> Result<bool, LogError> {
    match fs::read_dir(dir) {
        Ok(mut entries) => Ok(entries.next().is_some()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(LogError::Io {
            path: dir.to_owned(),
            error,
        }),
    }
}

/// Writes to a temporary directory and renames it, so that a node never starts with incomplete
/// files.
fn write_data_dir(group: &NewGroupOptions, state: &State) -> Result<(), LogError> {
    let dir = &group.data_dir;
    let mut temporary = dir.as_os_str().to_owned();
    temporary.push(".restoring");
    let temporary = PathBuf::from(temporary);
    let failed = |error| LogError::Io {
        path: temporary.clone(),
        error,
    };
    match fs::remove_dir_all(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    fs::create_dir_all(&temporary).map_err(failed)?;
    block_on(bootstrap::write_initial_files(
        &RealDisk,
        &temporary,
        &group.settings,
        state,
        group.id,
        &group.address,
    ))?;
    fs::rename(&temporary, dir).map_err(LogError::io(dir))?;
    let parent = dir
        .parent()
        .filter(|p| !p.as_os_str().is_empty())
        .unwrap_or_else(|| std::path::Path::new("."));
    block_on(crate::log::durable::sync_dir(&RealDisk, parent))
}
