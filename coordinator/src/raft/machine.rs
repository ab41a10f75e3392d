//! The state machine for openraft: the state in memory, the snapshots on disk.

use super::news::Progress;
use super::snapshot_file::SnapshotFile;
use super::{
    ApplyOutcome, Entry, LogId, Membership, NodeEnvironment, ParseError, Snapshot, SnapshotMeta,
    StoredMembership, TypeConfig,
};
use crate::disk::{Disk, RealDisk};
use crate::log::{LogError, durable};
use crate::planted::{Fault, is_planted, next_unreplicated_counter_value};
use futures::executor::block_on;
use futures::{Stream, StreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use picket_core::coordination::Command;
use picket_core::policy::Safeguards;
use picket_core::scope::FencingToken;
use picket_state_machine::{Reply, RuleLevel, Settings, State, snapshot};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use tokio::sync::watch;

/// Maximum number of entries applied before the lock is released for readers.
const APPLY_BATCH_ENTRIES_MAX: usize = 64;
/// Commands can be large, so with `snapshot_every` alone a restart might have to replay gigabytes.
const SNAPSHOT_THRESHOLD_BYTES: u64 = 64 << 20;

struct AppliedState {
    last: Option<LogId>,
    membership: StoredMembership,
    state: State,
    /// Bytes of commands applied since the last snapshot was started.
    bytes: u64,
    /// True if the rule level has risen since then.
    was_raised: bool,
    progress: Progress,
}

impl AppliedState {
    fn apply<C: NodeEnvironment>(&mut self, entry: &Entry) -> io::Result<ApplyOutcome> {
        let effect = match &entry.payload {
            EntryPayload::Blank => ApplyOutcome::Nothing,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                self.state.set_members(member_addresses(membership));
                ApplyOutcome::Nothing
            }
            EntryPayload::Normal(proposed) => {
                self.bytes += proposed.bytes().len() as u64;
                let unreadable = |e: ParseError| {
                    io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("entry {} is not a valid command: {e}", entry.log_id),
                    )
                };
                let (attributed, at) = proposed.take_parsed().map_err(unreadable)?;
                if let Command::RaiseRules { level } = attributed.request.command {
                    RuleLevel(level)
                        .check_supported()
                        .map_err(io::Error::other)?;
                }
                let stop_epoch = self.state.stop_epoch();
                let level = self.state.rule_level();
                let response = picket_state_machine::apply(&mut self.state, &attributed, at);
                self.was_raised |= self.state.rule_level() > level;
                let index = entry.log_id.index;
                self.progress
                    .follow(index, &attributed, &response, &self.state, stop_epoch);
                let mut reply = response.answer;
                if is_planted(Fault::TokenFromLocalCounter) {
                    corrupt_tokens(&mut reply);
                }
                ApplyOutcome::Replied(Box::new(reply))
            }
        };
        self.last = Some(entry.log_id);
        C::applied(entry, &effect, &self.state);
        Ok(effect)
    }
}

/// The replicated state of one node. Clones share it.
#[derive(Clone)]
pub struct ReplicatedStateMachine<C: NodeEnvironment = TypeConfig> {
    applied: Arc<RwLock<AppliedState>>,
    revision: watch::Sender<u64>,
    progress: watch::Sender<Progress>,
    file: SnapshotFile<C::Disk>,
    settings_json: Arc<str>,
    first_safeguards: Arc<Safeguards>,
}

/// Returns the settings that are stored with the group's data, and stores `settings` if there are
/// none. They are kept as text, so that every start parses the same. Replaying an old log with
/// other settings would produce a state that differs from the other nodes.
pub(super) async fn load_or_store_settings(
    disk: &impl Disk,
    dir: &Path,
    settings: &Settings,
) -> Result<String, LogError> {
    let path = dir.join("settings");
    let damaged = |why: String| LogError::Damaged {
        path: path.clone(),
        offset: 0,
        why,
    };
    let wanted = serde_json::to_string(settings).map_err(|e| damaged(e.to_string()))?;
    let Some(stored) = durable::read_verified(disk, &path)? else {
        durable::replace_file(disk, &path, &[wanted.as_bytes()]).await?;
        return Ok(wanted);
    };
    let stored = String::from_utf8(stored).map_err(|e| damaged(e.to_string()))?;
    if stored != wanted {
        tracing::warn!(file = %path.display(), "the configured settings differ from those that the group was created with; only safeguards that have become stricter apply (`picket policy history`)");
    }
    Ok(stored)
}

impl ReplicatedStateMachine {
    /// Opens the newest snapshot in `dir`, or starts with an empty state. Blocks on the disk.
    ///
    /// # Errors
    /// `Damaged` if there is a snapshot that cannot be read.
    pub fn open(dir: &Path, settings: Settings) -> Result<Self, LogError> {
        block_on(Self::open_on(RealDisk, dir, settings))
    }
}

impl<C: NodeEnvironment> ReplicatedStateMachine<C> {
    /// Same as [`ReplicatedStateMachine::open`], on a given disk.
    pub async fn open_on(disk: C::Disk, dir: &Path, settings: Settings) -> Result<Self, LogError> {
        let file = SnapshotFile::in_dir(disk.clone(), dir);
        let settings_json = load_or_store_settings(&disk, dir, &settings).await?;
        let settings: Settings = serde_json::from_slice(settings_json.as_bytes()).map_err(|e| {
            file.damage_error(0, &format!("the stored settings cannot be parsed: {e}"))
        })?;
        let first_safeguards = Arc::new(settings.safeguards());
        let applied = match file.read().await? {
            None => AppliedState {
                last: None,
                membership: StoredMembership::default(),
                state: State::new(settings),
                bytes: 0,
                was_raised: false,
                progress: Progress::after_snapshot(None),
            },
            Some((meta, json)) => {
                let state =
                    snapshot::read(&json).map_err(|e| file.damage_error(0, &e.to_string()))?;
                AppliedState {
                    last: meta.last_log_id,
                    membership: meta.last_membership,
                    state,
                    bytes: 0,
                    was_raised: false,
                    progress: Progress::after_snapshot(meta.last_log_id),
                }
            }
        };
        let revision = watch::Sender::new(applied.state.revision());
        Ok(Self {
            progress: watch::Sender::new(applied.progress),
            applied: Arc::new(RwLock::new(applied)),
            revision,
            file,
            settings_json: settings_json.into(),
            first_safeguards,
        })
    }

    pub(crate) fn first_safeguards(&self) -> &Safeguards {
        &self.first_safeguards
    }

    pub(crate) fn settings_json(&self) -> &str {
        &self.settings_json
    }

    /// Returns the digest of the settings in force. It is equal on all nodes of a group.
    #[must_use]
    pub fn settings_digest(&self) -> String {
        hex::encode(Sha256::digest(self.settings_json.as_bytes()))
    }

    /// Reads the state. Keep `reader` short, because it blocks the application of new entries.
    pub fn read<T>(&self, reader: impl FnOnce(&State) -> T) -> T {
        self.read_with_last_applied(|state, _| reader(state))
    }

    /// Reads the state together with the id of the last applied entry.
    pub fn read_with_last_applied<T>(&self, reader: impl FnOnce(&State, Option<LogId>) -> T) -> T {
        let applied = self.applied.read().unwrap_or_else(PoisonError::into_inner);
        reader(&applied.state, applied.last)
    }

    /// Returns true if a restart would apply too many bytes of commands again, or would need the
    /// rules of an earlier level for them.
    pub(crate) fn is_snapshot_due(&self) -> bool {
        let applied = self.applied.read().unwrap_or_else(PoisonError::into_inner);
        applied.was_raised || applied.bytes > SNAPSHOT_THRESHOLD_BYTES
    }

    /// Returns a receiver that is notified when the ledger's revision changes.
    #[must_use]
    pub fn subscribe_to_revisions(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Returns a receiver that is notified of news and of ticks.
    pub(crate) fn subscribe_to_progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    fn publish(&self, revision: u64, progress: Progress) {
        self.progress
            .send_if_modified(|now| std::mem::replace(now, progress) != progress);
        self.revision
            .send_if_modified(|now| std::mem::replace(now, revision) != revision);
    }

    async fn write_snapshot_file(&self, meta: SnapshotMeta, json: Vec<u8>) -> io::Result<Vec<u8>> {
        let file = self.file.clone();
        C::Disk::run_blocking(async move { file.write(&meta, &json).await.map(|()| json) }).await?
    }
}

impl<C: NodeEnvironment> RaftStateMachine<C> for ReplicatedStateMachine<C> {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.applied.read().unwrap_or_else(PoisonError::into_inner);
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<C>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.ready_chunks(APPLY_BATCH_ENTRIES_MAX);
        while let Some(chunk) = entries.next().await {
            let mut answered = Vec::with_capacity(chunk.len());
            let (revision, progress) = {
                let mut applied = self.applied.write().unwrap_or_else(PoisonError::into_inner);
                for item in chunk {
                    let (entry, responder) = item?;
                    let effect = applied.apply::<C>(&entry)?;
                    answered.extend(responder.map(|responder| (responder, effect)));
                }
                (applied.state.revision(), applied.progress)
            };
            for (responder, effect) in answered {
                responder.send(effect);
            }
            self.publish(revision, progress);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        text: Vec<u8>,
    ) -> Result<(), io::Error> {
        let state = snapshot::read(&text).map_err(io::Error::other)?;
        // Write the snapshot first: the log must never be purged beyond the snapshot on disk.
        self.write_snapshot_file(meta.clone(), text).await?;
        let (revision, progress) = (state.revision(), Progress::after_snapshot(meta.last_log_id));
        *self.applied.write().unwrap_or_else(PoisonError::into_inner) = AppliedState {
            last: meta.last_log_id,
            membership: meta.last_membership.clone(),
            state,
            bytes: 0,
            was_raised: false,
            progress,
        };
        self.publish(revision, progress);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let file = self.file.clone();
        let found = C::Disk::run_blocking(async move { file.read().await }).await??;
        Ok(found.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

impl<C: NodeEnvironment> RaftSnapshotBuilder<C> for ReplicatedStateMachine<C> {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (meta, level, frozen) = {
            let mut applied = self.applied.write().unwrap_or_else(PoisonError::into_inner);
            applied.bytes = 0;
            applied.was_raised = false;
            let meta = SnapshotMeta {
                last_log_id: applied.last,
                last_membership: applied.membership.clone(),
            };
            (
                meta,
                applied.state.rule_level(),
                applied.state.copy_for_snapshot(),
            )
        };
        // Serialise a copy of the state, so that commands can be applied in the meantime.
        let json = C::Disk::run_blocking(async move { snapshot::write(&frozen, level) }).await??;
        let json = if is_planted(Fault::SnapshotWithoutAnswers) {
            strip_cached_answers(&json)?
        } else {
            json
        };
        let snapshot = self.write_snapshot_file(meta.clone(), json).await?;
        Ok(Snapshot { meta, snapshot })
    }
}

/// Returns the members' addresses in the form that the state stores.
pub fn member_addresses(membership: &Membership) -> BTreeMap<u64, String> {
    membership
        .nodes()
        .map(|(id, node)| (*id, node.addr.clone()))
        .collect()
}

/// Removes the cached answers from a snapshot, to inject the test fault
/// `Fault::SnapshotWithoutAnswers`.
fn strip_cached_answers(json: &[u8]) -> Result<Vec<u8>, serde_json::Error> {
    // Skip the header line that snapshots of later rule levels begin with.
    let at = json
        .iter()
        .position(|byte| *byte == b'\n')
        .map_or(0, |end| end + 1);
    let mut state: serde_json::Value = serde_json::from_slice(&json[at..])?;
    if let Some(answers) = state.pointer_mut("/dedupe/by_principal") {
        *answers = serde_json::json!({});
    }
    let mut corrupted = json[..at].to_vec();
    serde_json::to_writer(&mut corrupted, &state)?;
    Ok(corrupted)
}

/// Replaces the fencing tokens in a reply, to inject the test fault `Fault::TokenFromLocalCounter`.
fn corrupt_tokens(reply: &mut Reply) {
    if let Reply::Leased { tokens, .. } = reply {
        tokens
            .values_mut()
            .for_each(|token| *token = FencingToken(next_unreplicated_counter_value()));
    }
}
