//! Wraps an actuator's production executor and audit log, so that tests can insert bugs.

use crate::planted::{self, Fault};
use crate::site::RetriedWrite;
use crate::transport::SimTransport;
use picket_adapters::in_memory::InMemoryAuditLog;
use picket_core::audit::{AuditEntry, AuditRecord, genesis_hash};
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::outcome::Receipt;
use picket_core::ports::{
    ActionEffectStatus, AuditLog, PortError, PortResult, RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_kubernetes::{
    ACTION_ID, ApiObjects, FENCING_TOKEN, ObjectExecutor, VersionedStore as _,
};

/// The production executor, wrapped so that tests can insert bugs.
pub struct ClusterExecutor {
    transport: SimTransport,
    executor: ObjectExecutor<ApiObjects<SimTransport>>,
}

impl ClusterExecutor {
    pub fn new(transport: SimTransport) -> Self {
        let executor = ObjectExecutor::new(ApiObjects::with_transport(transport.clone()));
        Self {
            executor: executor.with_key(crate::restores::actuator_key()),
            transport,
        }
    }

    async fn has_action_id_annotation(
        &self,
        before: &TargetSnapshot,
        entry: &EntryId,
    ) -> PortResult<bool> {
        match ApiObjects::with_transport(self.transport.clone())
            .get(&before.object)
            .await
        {
            Ok(object) => {
                Ok(object["metadata"]["annotations"][ACTION_ID].as_str() == Some(entry.as_str()))
            }
            Err(PortError::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl RemediationExecutor for ClusterExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        self.executor.prepare(work).await
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        if planted::is_planted(Fault::TargetReadAfterClaim) {
            let fresh = self.executor.prepare(claimed.work()).await?;
            return self.executor.execute(claimed, &fresh, now).await;
        }
        let mut receipt = self.executor.execute(claimed, before, now).await?;
        if planted::is_planted(Fault::HiddenValueInReceipt) {
            let objects = ApiObjects::with_transport(self.transport.clone());
            let written = objects.get(&before.object).await?;
            receipt
                .after
                .insert("/spec".into(), written["spec"].clone());
        }
        Ok(receipt)
    }

    async fn refresh(
        &self,
        work: &Work,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        let refreshed = self.executor.refresh(work, before, conflicts).await?;
        let spec_and_stamps = |snapshot: &TargetSnapshot| {
            let target = &snapshot.content["target"];
            let stamp = |name: &str| target["metadata"]["annotations"][name].clone();
            [
                target["spec"].clone(),
                stamp(ACTION_ID),
                stamp(FENCING_TOKEN),
            ]
        };
        if let Some(current) = &refreshed
            && spec_and_stamps(current) == spec_and_stamps(before)
        {
            self.transport.site.retries().push(RetriedWrite {
                claimed_version: before.resource_version.clone(),
                new_version: current.resource_version.clone(),
            });
        }
        Ok(refreshed)
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        if planted::is_planted(Fault::AbsenceFromRead)
            && !self.has_action_id_annotation(before, entry).await?
        {
            return Ok(ActionEffectStatus::Absence);
        }
        if planted::is_planted(Fault::ResumeWrites) {
            let _ = self.transport.resend_last_write().await;
        }
        self.executor.prove(entry, token, work, before, now).await
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        self.executor.fence(work, token).await
    }

    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        self.executor.fence_all(token).await
    }
}

/// An in-memory audit log, wrapped so that tests can insert bugs.
#[derive(Clone)]
pub struct SimAuditLog(pub InMemoryAuditLog);

impl AuditLog for SimAuditLog {
    async fn append(&self, entry: AuditEntry) -> PortResult<AuditRecord> {
        if planted::is_planted(Fault::AuditAfterClaim) && entry.kind == "claim_intent" {
            // Pretend that the record was written.
            return Ok(AuditRecord::link(1, genesis_hash(), entry));
        }
        self.0.append(entry).await
    }

    async fn read(&self, from_seq: u64, max: usize) -> PortResult<Vec<AuditRecord>> {
        self.0.read(from_seq, max).await
    }
}
