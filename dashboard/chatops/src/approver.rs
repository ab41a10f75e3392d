//! Submits approvals and denials to the coordinator on behalf of a user.

use crate::people::ApproverName;
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{EntryId, RequestId};
use picket_core::ports::{Coordinator, PortError, PortResult};
use std::collections::BTreeMap;

/// Approves and denies ledger entries on behalf of a user. The coordinator authenticates the
/// connection, so an implementation needs one connection per user.
pub trait Approver: Send + Sync + 'static {
    /// Approves the ledger entry if its action is unchanged and no emergency stop was set since the
    /// user saw it (protocol rules M7, M8). A retry with the same `request_id` MUST return the
    /// original response.
    fn approve(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        entry: EntryId,
        digest: Digest,
        stop_epoch: u64,
    ) -> impl Future<Output = PortResult<Answer>> + Send;

    /// Denies the entry. A retry with the same `request_id` MUST return the original response.
    fn deny(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        entry: EntryId,
        why: String,
    ) -> impl Future<Output = PortResult<Answer>> + Send;
}

/// One coordinator client per user, each authenticated with that user's certificate.
#[derive(Debug)]
pub struct ClientsByPerson<C>(BTreeMap<String, C>);

impl<C> ClientsByPerson<C> {
    /// Takes pairs of a user name, without the `human:` prefix, and that user's client.
    #[must_use]
    pub fn new(clients: impl IntoIterator<Item = (String, C)>) -> Self {
        Self(clients.into_iter().collect())
    }

    fn client_for(&self, person: &ApproverName) -> PortResult<&C> {
        let name = person.person();
        self.0.get(name.as_str()).ok_or_else(|| {
            PortError::refused(
                format!("the coordinator as human:{name}"),
                "there is no certificate for this person; issue one and restart",
            )
        })
    }
}

impl<C: Coordinator + 'static> Approver for ClientsByPerson<C> {
    async fn approve(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        entry: EntryId,
        digest: Digest,
        stop_epoch: u64,
    ) -> PortResult<Answer> {
        self.client_for(person)?
            .submit(
                request_id,
                Command::Approve {
                    entry,
                    digest,
                    stop_epoch,
                },
            )
            .await
    }

    async fn deny(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        entry: EntryId,
        why: String,
    ) -> PortResult<Answer> {
        self.client_for(person)?
            .submit(request_id, Command::Deny { entry, why })
            .await
    }
}
