//! Second approvals, and approvals of suggestions. This process shows what the coordinator holds, and submits the approval itself
//! once the user has proved who they are.

use crate::accounts::{Identity, Rights};
use crate::failure::Failure;
use crate::purpose::Approval;
use crate::service::{SignInService, TOKEN_LIFETIME_MS, submit};
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::access::token::ConfirmationClaims;
use picket_core::access::{AccessChange, Confirmed};
use picket_core::coordination::Command;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use picket_core::secret::Secret;
use picket_core::words::ObjectDiff;

/// What a user is about to approve.
pub(crate) struct Pending {
    /// Labels with their values.
    pub facts: Vec<(&'static str, String)>,
    pub stop_epoch: u64,
}

impl SignInService {
    pub(crate) fn client_of(
        &self,
        user: &Identity,
        confirmation: Option<Secret>,
    ) -> Result<CoordinatorClient, Failure> {
        Ok(self.coordinator.on_behalf_of(OnBehalfOf::Token {
            token: Secret::new(self.picket_token(user, &Rights::All)?),
            confirmation,
        }))
    }

    /// Reads the action or request with the user's own rights.
    pub(crate) async fn pending(
        &self,
        user: &Identity,
        approval: &Approval,
    ) -> Result<Pending, Failure> {
        let client = self.client_of(user, None)?;
        let Confirmed { id, digest } = &approval.confirmed;
        let status = client.status().await?;
        let (stop_epoch, playbooks) = (status.stop.epoch, status.playbooks);
        let facts = if approval.is_request {
            let requests = client.roles().await?.requests;
            let found = requests.iter().find(|r| r.id == *id && r.digest == *digest);
            found.map(|request| {
                let command = serde_json::to_string(&request.command).unwrap_or_default();
                let mut facts = vec![
                    ("Change", request.summary()),
                    ("Asked by", request.by.clone()),
                    ("Command", command),
                ];
                if let Command::ControlPlaybook { playbook, .. } = &request.command {
                    facts.extend(
                        playbooks
                            .find(playbook)
                            .map(|one| ("Playbook", one.playbook.to_string())),
                    );
                }
                facts
            })
        } else {
            let entries = client.entries(0).await?;
            let found = entries.iter().find(|entry| {
                entry.id.as_str() == id
                    && entry.digest == *digest
                    && entry.state == EntryState::AwaitingApproval
            });
            found.map(|entry| {
                let (action, first) = (entry.work.action(), entry.first_approved_by.as_deref());
                let mut facts = vec![
                    ("Change", action.sentence()),
                    ("Workload", action.service.to_string()),
                    ("Reason", entry.proposal.sentence.clone()),
                    ("Approved by", first.unwrap_or("nobody yet").to_owned()),
                ];
                let lines = ObjectDiff::lines(&ObjectDiff::of_entry(entry));
                facts.extend(lines.into_iter().map(|line| ("Changes", line)));
                if let Some(suggestion) = &entry.suggestion {
                    let shown = entry
                        .preview
                        .iter()
                        .flat_map(|preview| preview.note.lines().chain(preview.diff.lines()));
                    facts.extend(shown.map(|line| ("Changes", line.to_owned())));
                    facts.push(("Suggested by", suggestion.by.to_string()));
                    facts.push(("The model says (unchecked)", suggestion.reason.clone()));
                } else if let Some(model) = &entry.proposal.model {
                    facts.push(("Cause named by the model", model.clone()));
                }
                facts
            })
        };
        let facts = facts.ok_or_else(|| {
            Failure::not_found(
                "This no longer waits for approval, has changed, or is outside the scope of your \
                 role.",
            )
        })?;
        Ok(Pending { facts, stop_epoch })
    }

    /// Approves as `user`, who must just have proved who they are.
    pub(crate) async fn confirm(
        &self,
        user: &Identity,
        approval: &Approval,
    ) -> Result<(), Failure> {
        let pending = self.pending(user, approval).await?;
        let Confirmed { id, digest } = approval.confirmed.clone();
        let command = if approval.is_request {
            Command::from(AccessChange::ConfirmRequest {
                request: id,
                digest,
            })
        } else {
            Command::Approve {
                entry: EntryId(id),
                digest,
                stop_epoch: approval.stop_epoch.unwrap_or(pending.stop_epoch),
            }
        };
        let claims = ConfirmationClaims {
            name: user.name.clone(),
            confirmed: approval.confirmed.clone(),
            expires_at: self.now().plus_ms(TOKEN_LIFETIME_MS),
        };
        let confirmation = claims
            .sign(&self.settings.token_key)
            .map_err(|why| Failure::invalid(format!("No confirmation can be made: {why}.")))?;
        let client = self.client_of(user, Some(Secret::new(confirmation)))?;
        submit(&client, command).await?;
        tracing::info!(user = user.name, id = approval.confirmed.id, "confirmed");
        Ok(())
    }
}
