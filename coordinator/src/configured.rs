//! Puts the safeguards of the leader's configuration into the log, where stricter edits apply.

use crate::api::Node;
use crate::raft::{ApplyOutcome, EncodedRequest};
use picket_core::coordination::{Command, Request};
use picket_core::ids::{Principal, RequestId};
use picket_core::policy::Safeguards;
use picket_state_machine::{Reply, RuleLevel};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A refusal lasts until someone changes the policy, and each attempt is an entry in the log.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(30);

/// Reports `current` whenever this node leads and the group knows another configuration. Runs until
/// dropped. `boot` makes request ids unique across restarts of this node.
pub(crate) async fn report_while_leading(node: Arc<Node>, current: Safeguards, boot: String) {
    for turn in 0_u64.. {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_due = node.machine.read(|state| {
            state.rule_level() >= RuleLevel::CONFIGURED_SAFEGUARDS
                && state.configured_safeguards() != Some(&current)
        });
        if !is_due || !node.raft.is_leader() {
            continue;
        }
        let request = Request {
            request_id: RequestId(format!("{boot}-{turn}")),
            command: Command::Configure {
                first: Box::new(node.machine.first_safeguards().clone()),
                current: Box::new(current.clone()),
            },
        };
        let encoded = EncodedRequest::new(&request).ok();
        let sender = Principal::Node(node.id);
        let Some(command) = encoded.and_then(|encoded| node.to_log_command(sender, encoded).ok())
        else {
            tracing::error!("cannot serialise the configured safeguards, so no edit applies");
            return;
        };
        match node.raft.client_write(command).await {
            Ok(response) => {
                if let ApplyOutcome::Replied(reply) = &response.data
                    && **reply != Reply::Done
                {
                    tracing::warn!(?reply, "the edited configuration is refused; will retry");
                    tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
                }
            }
            Err(error) => tracing::debug!(%error, "failed to report the configuration; will retry"),
        }
    }
}
