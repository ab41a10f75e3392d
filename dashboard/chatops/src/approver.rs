//! Submits approvals, denials and acknowledgements to the coordinator on behalf of a user.

use crate::people::ApproverName;
use picket_core::action::Digest;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{EntryId, RequestId};
use picket_core::ports::{Coordinator, PortError, PortResult};
use picket_core::steering::{IncidentRef, SteeringStep};
use std::collections::BTreeMap;

/// Approves and denies ledger entries on behalf of a user.
pub trait Approver: Send + Sync + 'static {
    /// Returns the name under which the coordinator records the user's decisions.
    fn recorded_name(&self, person: &ApproverName) -> String;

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

    /// Records that the user takes care of the incident.
    fn acknowledge(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        incident: IncidentRef,
    ) -> impl Future<Output = PortResult<Answer>> + Send;
}

/// One coordinator client per user, each of which acts in that user's name.
#[derive(Debug)]
pub struct ClientsByPerson<C> {
    clients: BTreeMap<String, C>,
}

impl<C> ClientsByPerson<C> {
    /// Takes pairs of a user name and a client with which the notifier vouches for that user.
    #[must_use]
    pub fn new(clients: impl IntoIterator<Item = (String, C)>) -> Self {
        Self {
            clients: clients.into_iter().collect(),
        }
    }

    fn client_for(&self, person: &ApproverName) -> PortResult<&C> {
        let name = person.person();
        self.clients.get(name.as_str()).ok_or_else(|| {
            PortError::refused(
                format!("the coordinator as chat:{name}"),
                "the notifier does not vouch for this person",
            )
        })
    }
}

impl<C: Coordinator + 'static> Approver for ClientsByPerson<C> {
    fn recorded_name(&self, person: &ApproverName) -> String {
        format!("chat:{}", person.person())
    }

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

    async fn acknowledge(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        incident: IncidentRef,
    ) -> PortResult<Answer> {
        let step = SteeringStep::Acknowledge { incident };
        self.client_for(person)?
            .submit(request_id, step.into())
            .await
    }
}
