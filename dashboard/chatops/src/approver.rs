//! Submits approvals, denials and acknowledgements to the coordinator on behalf of a user.

use crate::people::ApproverName;
use futures::future::BoxFuture;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::RequestId;
use picket_core::ports::{Coordinator, PortError, PortResult};
use std::collections::BTreeMap;

/// [`Coordinator::submit`] as a trait object, so that the handler of buttons is not generic.
trait Submit: Send + Sync {
    fn submit_boxed(
        &self,
        request_id: RequestId,
        command: Command,
    ) -> BoxFuture<'_, PortResult<Answer>>;
}

impl<C: Coordinator> Submit for C {
    fn submit_boxed(
        &self,
        request_id: RequestId,
        command: Command,
    ) -> BoxFuture<'_, PortResult<Answer>> {
        Box::pin(self.submit(request_id, command))
    }
}

/// One coordinator client per user, each of which acts in that user's name.
pub struct ClientsByPerson {
    clients: BTreeMap<String, Box<dyn Submit>>,
}

impl ClientsByPerson {
    /// Takes pairs of a user name and a client with which the notifier vouches for that user.
    #[must_use]
    pub fn new<C: Coordinator + 'static>(clients: impl IntoIterator<Item = (String, C)>) -> Self {
        let clients = clients
            .into_iter()
            .map(|(name, client)| (name, Box::new(client) as Box<dyn Submit>));
        Self {
            clients: clients.collect(),
        }
    }

    /// Submits a command in the user's name. A retry with the same `request_id` gets the original
    /// response.
    pub(crate) async fn submit(
        &self,
        person: &ApproverName,
        request_id: RequestId,
        command: Command,
    ) -> PortResult<Answer> {
        let client = self.clients.get(person.person().as_str()).ok_or_else(|| {
            PortError::refused(
                format!("the coordinator as {}", recorded_name(person)),
                "the notifier does not vouch for this person",
            )
        })?;
        client.submit_boxed(request_id, command).await
    }
}

/// Returns the name under which the coordinator records the user's decisions.
pub(crate) fn recorded_name(person: &ApproverName) -> String {
    format!("chat:{}", person.person())
}
