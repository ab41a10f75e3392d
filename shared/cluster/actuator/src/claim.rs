//! Checks a permit, takes its locks, reads its target and claims it.

use super::outer_locks::AcquireResult;
use super::recovery::is_claim_granted;
use super::{Actuator, ClaimError, PendingPermit, SentClaim};
use picket_core::action::RemediationKind;
use picket_core::claim::{ClaimRequest, ClaimedAction};
use picket_core::coordination::{Answer, Command};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::permit::Permit;
use picket_core::ports::{
    AuditLog, Coordinator, Journal, JournalEntry, OuterLock, PortError, RemediationExecutor,
};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;

/// The observer gets this long to keep the evidence about a pod and to probe it, but at most a
/// quarter of the permit's time. A missing observer must not prevent a quarantine.
const INSPECTION_MS: i64 = 5_000;

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    /// Performs all steps up to and including the claim. Returns `None` if the action must not be
    /// carried out, because the coordinator refused the claim or the outer (etcd or Redis) lock was
    /// lost.
    pub(super) async fn claim_permit(
        &mut self,
        epoch: u64,
        pending: &PendingPermit,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> Result<Option<(ClaimedAction, SentClaim)>, ClaimError> {
        let permit = &pending.permit;
        let entry = permit.body.entry.clone();
        let sent = match self.sent.get(&entry) {
            Some(sent) => sent.clone(),
            None => {
                self.validate_permit(permit).await?;
                self.acquire_outer_locks(epoch, permit, clock).await?;
                match self.prepare_claim(epoch, pending, clock).await {
                    Err(void @ (ClaimError::Void(_) | ClaimError::NotPossible(_))) => {
                        self.locks.release(&entry).await;
                        return Err(void);
                    }
                    ready => ready?,
                }
            }
        };
        if !self.locks.renew_and_check_held(&entry).await {
            self.handle_lost_lock(&entry, clock).await?;
            return Ok(None);
        }
        self.sent.insert(entry.clone(), sent.clone());
        let command = Command::Claim {
            claim: sent.journal.claim.clone(),
        };
        // The coordinator may have committed the claim despite an error. The claim stays in `sent`,
        // and the same request id gets the same answer. The id includes the audit record's hash, so
        // that a claim based on another snapshot of the target never receives this claim's
        // confirmation.
        let id = format!("claim-{entry}-{epoch}-{}", sent.journal.claim.audit_hash);
        let answer = self
            .ports
            .coordinator
            .submit(id.into(), command)
            .await
            .map_err(ClaimError::Later)?;
        self.sent.remove(&entry);
        match answer {
            Answer::Claimed { confirmation } => {
                match ClaimedAction::confirm(permit, &confirmation, epoch, &self.settings.key) {
                    Ok(claimed) => {
                        self.cleanup.untrack(&permit.body.digest);
                        Ok(Some((claimed, sent)))
                    }
                    Err(error) => Err(ClaimError::Void(error.to_string())),
                }
            }
            Answer::Refused { violations } => {
                self.ports.journal.forget(&entry).await?;
                let detail = serde_json::json!({ "violations": violations });
                self.append_audit_record(clock(), "claim_refused", entry.as_str(), detail)
                    .await?;
                if violations.iter().all(|v| v.rule == LimitRule::StaleFacts) {
                    return Err(ClaimError::Later(PortError::Unavailable {
                        what: "fresh facts".into(),
                        why: "the observer's cluster data is too old to start the action".into(),
                    }));
                }
                Ok(None)
            }
            other => Err(ClaimError::Void(format!(
                "the coordinator answered a claim with {other:?}"
            ))),
        }
    }

    /// Acquires the outer (etcd or Redis) lock of every scope in the permit. The actuator reads the
    /// target only after that.
    async fn acquire_outer_locks(
        &mut self,
        epoch: u64,
        permit: &Permit,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> Result<(), ClaimError> {
        let body = &permit.body;
        // The actuator's epoch makes the lock holder's name unique after each restart. Locks from
        // before the restart expire with their TTL.
        let holder = format!("picket/{}/{}/{epoch}", self.settings.cluster, body.entry);
        match self
            .locks
            .acquire(&body.entry, &holder, body.tokens.keys().cloned().collect())
            .await?
        {
            AcquireResult::Acquired => Ok(()),
            AcquireResult::Contended { first } => {
                if first {
                    let detail = serde_json::json!({
                        "holder": holder,
                        "scopes": body.tokens.keys().collect::<Vec<_>>(),
                    });
                    self.append_audit_record(
                        clock(),
                        "waits_for_outer_lock",
                        body.entry.as_str(),
                        detail,
                    )
                    .await?;
                }
                Err(ClaimError::Waiting)
            }
        }
    }

    /// Handles the loss of an outer (etcd or Redis) lock. The actuator does not resend the claim
    /// without the lock, and checks in the ledger whether the coordinator accepted an earlier
    /// attempt.
    async fn handle_lost_lock(
        &mut self,
        entry: &EntryId,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> Result<(), ClaimError> {
        if !self.sent.contains_key(entry) {
            // No claim was sent yet. The next step takes the lock and reads the target again.
            self.locks.release(entry).await;
            self.ports.journal.forget(entry).await?;
            return Err(ClaimError::Waiting);
        }
        let ledger = self
            .ports
            .coordinator
            .entries(0)
            .await
            .map_err(ClaimError::Later)?;
        let known = ledger.iter().find(|e| e.id == *entry);
        let state = known.map(|e| e.state);
        if state == Some(EntryState::Permitted) {
            // An earlier claim request may still reach the coordinator, so keep the journal entry.
            return Err(ClaimError::Waiting);
        }
        let detail = serde_json::json!({
            "why": "the outer lock was lost before the claim was answered",
            "state": state,
        });
        self.append_audit_record(clock(), "outer_lock_lost", entry.as_str(), detail)
            .await?;
        match self.sent.remove(entry) {
            // The coordinator granted the claim, but the actuator sent no write. Queue the claim,
            // so that the executor fences the target and confirms that nothing landed.
            Some(sent)
                if known.is_some_and(|e| {
                    e.waits_for_fence() && is_claim_granted(e, &sent.journal.claim)
                }) =>
            {
                self.unproven.push(sent.journal)
            }
            _ => self.ports.journal.forget(entry).await?,
        }
        Ok(())
    }

    /// Prepares a validated permit for its claim: reads the target, and records the target's state
    /// and the permit in the audit log and the journal.
    async fn prepare_claim(
        &mut self,
        epoch: u64,
        pending: &PendingPermit,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> Result<SentClaim, ClaimError> {
        let body = &pending.permit.body;
        let token = body
            .tokens
            .values()
            .copied()
            .max()
            .ok_or_else(|| ClaimError::Void("the permit carries no token".into()))?;
        self.cleanup.track(&body.digest, &body.work);
        let before = self
            .ports
            .executor
            .prepare(&body.work)
            .await
            .map_err(ClaimError::from_prepare)?;
        let preview = pending.preview.as_deref();
        // A change needs its preview on every route, even where an executor does not ask for one.
        let is_unseen = matches!(&body.work, Work::Do { action } if action.kind() == RemediationKind::Change)
            && preview.is_none_or(|shown| shown.digest.is_none());
        if is_unseen || !before.fits(preview) {
            let why = "the change is no longer the one that was shown for approval";
            return Err(ClaimError::NotPossible(why.to_owned()));
        }
        if let Some(seen) = before.token.filter(|seen| *seen > token) {
            return Err(ClaimError::Void(format!(
                "the target's fencing token {seen} is higher than the permit's token {token}"
            )));
        }
        let mut detail = serde_json::json!({
            "digest": body.digest,
            "work": body.work,
            "token": token,
            "before": before.object,
            "version": before.resource_version,
        });
        if let Some(outer) = self.locks.audit_details(&body.entry) {
            detail["outer_lock"] = outer;
        }
        let audit_hash = self
            .append_audit_record(clock(), "claim_intent", body.entry.as_str(), detail)
            .await?;
        let claim = ClaimRequest {
            entry: body.entry.clone(),
            digest: body.digest.clone(),
            actuator_epoch: epoch,
            before_digest: before.digest(),
            audit_hash,
        };
        let journal = JournalEntry {
            claim,
            work: body.work.clone(),
            proposal: Box::new(pending.proposal.clone()),
            cost_pods: body.reserved_pods,
            token,
            before,
            report: None,
            at: body.issued_at,
        };
        self.ports.journal.write(&journal).await?;
        Ok(SentClaim {
            journal,
            sent_at: clock(),
        })
    }

    async fn validate_permit(&self, permit: &Permit) -> Result<(), ClaimError> {
        permit
            .verify(&self.settings.key)
            .map_err(|e| ClaimError::Void(e.to_string()))?;
        let body = &permit.body;
        if body.cluster != self.settings.cluster {
            return Err(ClaimError::Void(format!(
                "the permit is for cluster {}",
                body.cluster
            )));
        }
        if body.demonstration && !self.settings.demonstration {
            return Err(ClaimError::Void(
                "permits of the demonstration CA are not honoured on a real cluster".into(),
            ));
        }
        let now = self.ports.coordinator.now(self.revision).await?;
        if now >= body.expires_at {
            return Err(ClaimError::Void(format!(
                "the permit expired at {}; the current time is {now}",
                body.expires_at
            )));
        }
        let inspection_ms = INSPECTION_MS.min(body.expires_at.since_ms(body.issued_at) / 4);
        if matches!(&body.work, Work::Do { action } if action.kind() == RemediationKind::QuarantinePod)
            && now.since_ms(body.issued_at) < inspection_ms
        {
            return Err(ClaimError::Waiting);
        }
        for (scope, token) in &body.tokens {
            if !self.ports.journal.raise(scope, *token).await? {
                return Err(ClaimError::Void(format!(
                    "the actuator has already seen a fencing token higher than {token} for {scope}"
                )));
            }
        }
        Ok(())
    }
}
