//! The actuator claims signed permits and carries out exactly the action or undo that each permits
//! (docs/internals/protocol.md: Claim, Write, Proof).
//!
//! Architecture invariant: this crate reads no clock and never waits. The caller passes the time to
//! `step`.

mod claim;
mod cleanup;
mod fences;
mod outer_locks;
mod recovery;
mod retention;
#[cfg(test)]
mod tests;
mod write;
mod write_gate;

pub use outer_locks::OuterLockConfig;
pub use write_gate::WriteGate;

use cleanup::CleanupQueue;
use ed25519_dalek::VerifyingKey;
use outer_locks::{OuterLocks, needs_outer_lock};
use picket_core::action::Digest;
use picket_core::audit::AuditEntry;
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerChange, LedgerEntry};
use picket_core::ids::{ClusterName, EntryId};
use picket_core::ledger::EntryState;
use picket_core::permit::Permit;
use picket_core::ports::{
    AuditLog, Coordinator, Journal, JournalEntry, OuterLock, PortError, PortResult,
    RemediationExecutor,
};
use picket_core::preview::Preview;
use picket_core::proposal::Proposal;
use picket_core::time::Timestamp;
use picket_core::topics::StopReport;
use retention::RetainedEntries;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The settings of an actuator.
#[derive(Clone, Debug)]
pub struct ActuatorSettings {
    /// The cluster that the actuator changes.
    pub cluster: ClusterName,
    /// The key that verifies the coordinator's signatures.
    pub key: VerifyingKey,
    /// How long the actuator may take to write, counted from when it first sent the claim. This is
    /// `act_deadline` minus the clock drift and the timeout of one write.
    pub deadline_ms: i64,
    /// The timeout of one write. The actuator starts no write if less time is left.
    pub write_timeout_ms: i64,
    /// Whether permits of the demonstration CA are accepted. Only for simulated clusters.
    pub demonstration: bool,
    /// The maximum age of entries in the journal, by the coordinator's clock. Entries are removed
    /// earlier if a coordinator backup contains their result.
    pub journal_age_ms: i64,
    /// The maximum number of entries in the journal. The oldest are removed first.
    pub journal_entries_max: usize,
}

/// The external components that the actuator calls: the coordinator, the executor, the audit log
/// and the journal.
#[derive(Debug)]
pub struct ActuatorPorts<C, X, A, J> {
    /// A client that authenticates as this actuator.
    pub coordinator: C,
    pub executor: X,
    /// The audit log, which is written before every claim (I8).
    pub audit: A,
    /// The actuator's record of its claims on disk, which survives a crash.
    pub journal: J,
}

/// The actuator of one cluster.
#[derive(Debug)]
pub struct Actuator<C, X, A, J, L> {
    settings: ActuatorSettings,
    ports: ActuatorPorts<C, X, A, J>,
    registration: Option<Registration>,
    revision: u64,
    locks: OuterLocks<L>,
    /// Permits that are not processed yet.
    permits: BTreeMap<EntryId, PendingPermit>,
    /// Claims that the coordinator has not answered. The actuator resends the same request and does
    /// not read the target again [M3].
    sent: BTreeMap<EntryId, SentClaim>,
    /// Permits that could not be claimed in the last step.
    late: BTreeSet<EntryId>,
    /// Unclaimed actions for which `prepare` may have left something to clean up, such as a pull
    /// request.
    cleanup: CleanupQueue,
    /// Claims for which the executor must still determine whether the write landed.
    unproven: Vec<JournalEntry>,
    /// Reports that the coordinator has not accepted yet.
    unreported: Vec<JournalEntry>,
    /// Claims of this cluster whose writes may still land, according to the ledger.
    unfenced: BTreeMap<EntryId, LedgerEntry>,
    /// Finished claims that stay in the journal until a coordinator backup contains their result.
    retained: RetainedEntries,
    /// The plan of each open step, for its audit records. People see only the plan's entry.
    plans: BTreeMap<EntryId, EntryId>,
    stop_report: Option<StopReport>,
    /// The registration in which the cluster's fence was last restored.
    fence_restored_in: u64,
    gate: Arc<WriteGate>,
    is_displaced: bool,
    idle_wait_ms: u64,
}

/// The actuator's current registration with the coordinator, without which it cannot claim permits.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct Registration {
    epoch: u64,
    /// The coordinator's restore epoch at registration. It changes when the coordinator is restored
    /// from a backup.
    restore_epoch: u64,
    /// The epoch of the last STOP whose fences were raised and reported.
    fenced_stop: u64,
}

/// A permit, the proposal that led to it, and what its approver saw.
#[derive(Clone, Debug)]
struct PendingPermit {
    permit: Permit,
    proposal: Proposal,
    preview: Option<Box<Preview>>,
}

/// A claim request that was sent to the coordinator, kept so that it can be resent unchanged.
#[derive(Clone, Debug)]
struct SentClaim {
    journal: JournalEntry,
    sent_at: Timestamp,
}

/// The reason why a permit was not claimed.
#[derive(Debug)]
enum ClaimError {
    Void(String),
    /// The cluster would refuse the action, or the action would change nothing.
    NotPossible(String),
    Later(PortError),
    /// Another client holds the outer (etcd or Redis) lock, the actuator lost it, or the observer
    /// is inspecting the pod. The permit stays valid until it expires and does not delay others.
    Waiting,
}

impl From<PortError> for ClaimError {
    fn from(error: PortError) -> Self {
        match error {
            PortError::Refused { .. } | PortError::NotFound { .. } => Self::Void(error.to_string()),
            _ => Self::Later(error),
        }
    }
}

impl ClaimError {
    /// Classifies an error of the executor's `prepare`, which runs before the claim.
    fn from_prepare(error: PortError) -> Self {
        match error {
            PortError::Refused { what, why, .. } => Self::NotPossible(format!("{what}: {why}")),
            PortError::NotFound { .. } => Self::NotPossible(error.to_string()),
            _ => Self::Later(error),
        }
    }
}

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    /// Creates an actuator. The first step registers it. Without `outer_lock`, a claim needs only
    /// the ledger's own leases.
    #[must_use]
    pub fn new(
        settings: ActuatorSettings,
        ports: ActuatorPorts<C, X, A, J>,
        outer_lock: Option<OuterLockConfig<L>>,
    ) -> Self {
        Self {
            settings,
            ports,
            registration: None,
            revision: 0,
            locks: OuterLocks::new(outer_lock),
            permits: BTreeMap::new(),
            sent: BTreeMap::new(),
            late: BTreeSet::new(),
            cleanup: CleanupQueue::default(),
            unproven: Vec::new(),
            unreported: Vec::new(),
            unfenced: BTreeMap::new(),
            retained: RetainedEntries::new(),
            plans: BTreeMap::new(),
            stop_report: None,
            fence_restored_in: 0,
            gate: Arc::default(),
            is_displaced: false,
            idle_wait_ms: 0,
        }
    }

    /// Lets a step with nothing to do wait this long for a ledger change. The coordinator's port
    /// must then end the wait at a STOP, which need not change the ledger.
    #[must_use]
    pub const fn with_idle_wait(mut self, wait_ms: u64) -> Self {
        self.idle_wait_ms = wait_ms;
        self
    }

    pub const fn ports(&self) -> &ActuatorPorts<C, X, A, J> {
        &self.ports
    }

    pub fn write_gate(&self) -> Arc<WriteGate> {
        self.gate.clone()
    }

    /// Returns true once another actuator has registered for this cluster. The coordinator then
    /// refuses every claim of this one.
    pub const fn is_displaced(&self) -> bool {
        self.is_displaced
    }

    /// Runs one round: registers if needed, determines whether the writes of earlier claims landed,
    /// raises the fences of a STOP, reads ledger changes and carries out permits. `wait_ms` limits
    /// the wait for a ledger change, in real time.
    ///
    /// # Errors
    /// Returns an error if the coordinator, the cluster, the audit log or the journal is
    /// unavailable. The caller can call this again.
    pub async fn step(
        &mut self,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
        wait_ms: u64,
    ) -> PortResult<()> {
        let status = self.ports.coordinator.status().await?;
        self.check_registration(&status)?;
        self.cleanup.begin_step();
        self.remove_backed_up_journal_entries(&status).await?;
        let epoch = self.ensure_registered(&status, clock).await?;
        self.locks.renew_all().await;
        self.send_pending_reports(epoch).await?;
        // A claim with an unknown outcome blocks only actions in its own scopes, so an error here
        // does not end the step.
        let proven = self.determine_pending_claim_outcomes(epoch, clock).await;
        self.upload_after_restore(&status, epoch).await?;
        // A failure to raise the fences delays no permit, because the coordinator issues no permits
        // during a STOP.
        let fenced = self.raise_stop_fences(&status, epoch, clock).await;
        let wait_ms = match proven.is_ok() && fenced.is_ok() && self.is_idle(&status) {
            true => wait_ms.max(self.idle_wait_ms),
            false => wait_ms,
        };
        self.forget_ended_steps();
        self.follow_ledger(wait_ms).await?;
        let mut acted = Ok(());
        let mut permits: Vec<_> = std::mem::take(&mut self.permits).into_values().collect();
        // A permit that cannot be claimed yet, for example because checks are pending or its target
        // is unavailable, does not delay others. Permits that had to wait before come last.
        permits.sort_by_key(|pending| self.late.contains(&pending.permit.body.entry));
        let gate = self.write_gate();
        for pending in permits {
            let action = Box::pin(self.claim_and_execute(epoch, &pending, clock));
            acted = acted.and(gate.pass(action).await.unwrap_or(Ok(())));
        }
        self.late.retain(|entry| self.permits.contains_key(entry));
        let recovered = self.recover_claims(epoch, clock).await;
        self.clean_up_one_cancelled_action(&status, clock).await;
        proven.and(recovered).and(fenced).and(acted)
    }

    /// Returns true if only news from the coordinator can give the actuator work.
    fn is_idle(&self, status: &CoordinatorStatus) -> bool {
        !status.stop.set
            && status.restore.is_none()
            && !self.is_displaced
            && self.stop_report.is_none()
            && self.permits.is_empty()
            && self.sent.is_empty()
            && self.unproven.is_empty()
            && self.unreported.is_empty()
            && self.unfenced.is_empty()
            && self.locks.is_idle()
            && self.cleanup.is_idle()
    }

    /// Refuses a group that a restore has replaced, and notices a newer actuator.
    fn check_registration(&mut self, status: &CoordinatorStatus) -> PortResult<()> {
        let Some(own) = self.registration else {
            return Ok(());
        };
        if status.restore_epoch < own.restore_epoch {
            let why = format!(
                "a node with restore epoch {} answered, but the group has epoch {}: stop the nodes \
                 of the lost group",
                status.restore_epoch, own.restore_epoch
            );
            return Err(PortError::refused("the coordinator", why));
        }
        let newest = status.actuator_epochs.get(&self.settings.cluster);
        self.is_displaced = status.restore_epoch == own.restore_epoch
            && newest.is_some_and(|epoch| *epoch > own.epoch);
        Ok(())
    }

    /// Returns the actuator's epoch. Registers with the coordinator first if the actuator has not
    /// registered yet, or if the coordinator has been restored from a backup since [M13].
    async fn ensure_registered(
        &mut self,
        status: &CoordinatorStatus,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<u64> {
        if let Some(registration) = self
            .registration
            .filter(|registration| registration.restore_epoch == status.restore_epoch)
        {
            return Ok(registration.epoch);
        }
        let id = format!("register-{}-{}", self.settings.cluster, clock().0);
        match self
            .ports
            .coordinator
            .submit(id.into(), Command::Register)
            .await?
        {
            Answer::Epoch { epoch } => {
                self.rebuild_state_from_journal(status.restore.is_some())
                    .await?;
                self.registration = Some(Registration {
                    epoch,
                    restore_epoch: status.restore_epoch,
                    fenced_stop: 0,
                });
                Ok(epoch)
            }
            other => Err(PortError::refused("register", format!("{other:?}"))),
        }
    }

    async fn follow_ledger(&mut self, wait_ms: u64) -> PortResult<()> {
        let page = self.ports.coordinator.watch(self.revision, wait_ms).await?;
        if page.compacted {
            // The coordinator has compacted the changes that the actuator missed, so read the whole
            // ledger. Permits arrive only with the changes that are applied below.
            let ledger = self.ports.coordinator.entries(0).await?;
            self.locks
                .release_all_but(
                    &ledger
                        .iter()
                        .filter(|e| needs_outer_lock(e))
                        .map(|e| e.id.clone())
                        .collect(),
                )
                .await;
            self.unfenced.clear();
            for entry in ledger {
                self.apply_entry(entry, None);
            }
        }
        for LedgerChange { entry, permit, .. } in page.changes {
            if !needs_outer_lock(&entry) {
                self.locks.release(&entry.id).await;
            }
            self.apply_entry(entry, permit);
        }
        self.revision = page.revision;
        Ok(())
    }

    fn targets_own_cluster(&self, entry: &LedgerEntry) -> bool {
        entry.work.action().service.cluster == self.settings.cluster
    }

    fn note_plan_of(&mut self, entry: &LedgerEntry) {
        if let Some(plan) = &entry.step_of {
            self.plans.insert(entry.id.clone(), plan.clone());
        }
    }

    fn forget_ended_steps(&mut self) {
        let mut plans = std::mem::take(&mut self.plans);
        plans.retain(|step, _| {
            self.permits.contains_key(step)
                || self.unfenced.contains_key(step)
                || self.is_tracked(step)
        });
        self.plans = plans;
    }

    fn apply_entry(&mut self, entry: LedgerEntry, permit: Option<Permit>) {
        self.note_plan_of(&entry);
        // Ignore a permit for an entry that is already claimed. A second claim would overwrite the
        // first one's journal entry, which is needed to determine its outcome and to recover from a
        // restore.
        if permit.is_some() && (self.is_tracked(&entry.id) || self.unfenced.contains_key(&entry.id))
        {
            return;
        }
        if entry.waits_for_fence() && self.targets_own_cluster(&entry) {
            self.unfenced.insert(entry.id.clone(), entry.clone());
        } else {
            self.unfenced.remove(&entry.id);
        }
        match (entry.state, permit) {
            (EntryState::Permitted, Some(permit)) if self.targets_own_cluster(&entry) => {
                self.permits.insert(
                    entry.id,
                    PendingPermit {
                        permit,
                        proposal: entry.proposal,
                        preview: entry.preview,
                    },
                );
            }
            // The entry is still permitted, and this change contains no permit. The known permit
            // stays valid.
            (EntryState::Permitted, None) => {}
            // The unanswered claim may have caused this change. The actuator repeats the same
            // request to find out.
            _ if self.sent.contains_key(&entry.id) => {}
            _ => {
                self.permits.remove(&entry.id);
                self.schedule_cleanup(&entry);
            }
        }
    }

    async fn claim_and_execute(
        &mut self,
        epoch: u64,
        pending: &PendingPermit,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let permit = &pending.permit;
        match self.claim_permit(epoch, pending, clock).await {
            Ok(Some((claimed, sent))) => {
                self.write_and_report(epoch, permit.body.stop_epoch, &claimed, sent, clock)
                    .await
            }
            Ok(None) => {
                self.locks.release(&permit.body.entry).await;
                Ok(())
            }
            Err(ClaimError::Waiting) => {
                self.permits
                    .insert(permit.body.entry.clone(), pending.clone());
                Ok(())
            }
            Err(ClaimError::Void(why)) => {
                self.sent.remove(&permit.body.entry);
                let detail = serde_json::json!({ "why": why });
                self.append_audit_record(clock(), "not_claimed", permit.body.entry.as_str(), detail)
                    .await
                    .map(|_| ())
            }
            Err(ClaimError::NotPossible(why)) => {
                let detail = serde_json::json!({ "why": why });
                self.append_audit_record(
                    clock(),
                    "not_claimed",
                    permit.body.entry.as_str(),
                    detail,
                )
                .await?;
                self.withdraw_permit(epoch, pending, why).await
            }
            Err(ClaimError::Later(error)) => {
                // The permit stays valid until it expires, so the next step tries again.
                self.late.insert(permit.body.entry.clone());
                self.permits
                    .insert(permit.body.entry.clone(), pending.clone());
                Err(error)
            }
        }
    }

    /// Withdraws the permit with the reason, so that the ledger does not wait for the permit to
    /// expire.
    async fn withdraw_permit(
        &mut self,
        epoch: u64,
        pending: &PendingPermit,
        why: String,
    ) -> PortResult<()> {
        let entry = pending.permit.body.entry.clone();
        let id = format!("withdraw-{entry}-{epoch}").into();
        match self
            .ports
            .coordinator
            .submit(
                id,
                Command::Withdraw {
                    entry: entry.clone(),
                    actuator_epoch: epoch,
                    why,
                },
            )
            .await
        {
            // After a refusal, the permit expires.
            Ok(_) | Err(PortError::Refused { .. }) => Ok(()),
            Err(error) => {
                self.permits.insert(entry, pending.clone());
                Err(error)
            }
        }
    }

    async fn append_audit_record(
        &self,
        at: Timestamp,
        kind: &str,
        subject: &str,
        mut detail: serde_json::Value,
    ) -> PortResult<Digest> {
        if let Some(plan) = self.plans.get(&EntryId::from(subject)) {
            detail["step_of"] = plan.as_str().into();
        }
        let entry = AuditEntry {
            at,
            actor: format!("actuator:{}", self.settings.cluster),
            kind: kind.to_owned(),
            subject: subject.to_owned(),
            detail,
        };
        self.ports
            .audit
            .append(entry)
            .await
            .map(|record| record.hash)
    }
}
