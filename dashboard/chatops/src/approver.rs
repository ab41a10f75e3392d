//! Submits approvals and denials to the coordinator on behalf of a person.

use crate::people::ApproverName;
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{EntryId, RequestId};
use picket_core::ports::{Coordinator, PortError, PortResult};
use std::collections::BTreeMap;

/// Approves and denies as a person. The coordinator identifies the principal by the connection, so
/// an implementation needs one connection per person.
pub trait Approver: Send + Sync + 'static {
    /// Approves exactly this digest, as shown under this stop epoch [M7, M8]. The same `request_id`
    /// MUST get the first answer again.
    fn approve(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        entry: EntryId,
        digest: Digest,
        stop_epoch: u64,
    ) -> impl Future<Output = PortResult<Answer>> + Send;

    /// Denies the entry. The same `request_id` MUST get the first answer again.
    fn deny(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        entry: EntryId,
        why: String,
    ) -> impl Future<Output = PortResult<Answer>> + Send;
}

/// One coordinator client per person, each with that person's certificate.
#[derive(Debug)]
pub struct ClientsByPerson<C>(BTreeMap<String, C>);

impl<C> ClientsByPerson<C> {
    /// Maps names of people, without `human:`, to their clients.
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
