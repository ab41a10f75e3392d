//! Rolling upgrades: the leader switches the group to a newer version of the state machine's logic
//! (a higher "rule level") once every member supports it.
//!
//! A new group gets its level in the same way, before its first client is served. The level is in
//! the log and not in the settings, so that a node which is too old for it stops.

use crate::api::Node;
use crate::api::peer_calls::PeerCalls as _;
use crate::raft::{ApplyOutcome, EncodedRequest, NodeEnvironment};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use picket_core::coordination::{Command, Request};
use picket_core::ids::{Principal, RequestId};
use picket_state_machine::{Reply, RuleLevel};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
pub(crate) const FOUNDING_CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// Seats join within a second of their founder. After this time the group serves at the first level,
/// because the command that replaces a lost member must get through.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns true while clients have to wait for the first raise.
pub(crate) fn is_founding<C: NodeEnvironment>(node: &Node<C>) -> bool {
    C::now() < node.started_at + FOUNDING_TIMEOUT
        && node.machine.read(|state| state.rule_level()) == RuleLevel::FIRST
}

/// Checks periodically whether the rule level can be raised, and raises it. Runs until dropped. A
/// member that is unreachable or runs an older version prevents it.
///
/// `boot` makes request ids unique across restarts of this node.
pub async fn raise_when_supported<C: NodeEnvironment>(node: Arc<Node<C>>, boot: String) {
    for turn in 0..u64::MAX {
        let pause = if is_founding(&node) {
            FOUNDING_CHECK_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        C::sleep(pause).await;
        let now = node.machine.read(|state| state.rule_level());
        if now >= RuleLevel::NEWEST || !node.raft.is_leader() {
            continue;
        }
        let Some(level) = newest_common_rule_level(&node)
            .await
            .filter(|level| *level > now)
        else {
            continue;
        };
        let request = Request {
            request_id: RequestId(format!("{boot}-{turn}")),
            command: Command::RaiseRules { level: level.0 },
        };
        let encoded = EncodedRequest::new(&request).map_err(|e| e.to_string());
        match encoded.and_then(|raise| {
            node.to_log_command(Principal::Node(node.id), raise)
                .map_err(|e| e.to_string())
        }) {
            Ok(proposed) => match node.raft.client_write(proposed).await {
                Ok(response) => log_result(level, &response.data),
                Err(error) => tracing::debug!(%error, "failed to raise the rule level; will retry"),
            },
            Err(error) => {
                tracing::error!(%error, "cannot serialise the command that raises the rule level")
            }
        }
    }
}

/// A committed command can still be refused, for example after a change of leader.
fn log_result(RuleLevel(level): RuleLevel, effect: &ApplyOutcome) {
    match effect {
        ApplyOutcome::Replied(reply) if **reply == Reply::Done => tracing::info!(
            level,
            "every coordinator node knows the newer rules; raised the rule level"
        ),
        _ => tracing::warn!(level, ?effect, "the rule level was not raised; will retry"),
    }
}

/// Returns the newest level that every member supports. `None` if one of them does not answer.
async fn newest_common_rule_level<C: NodeEnvironment>(node: &Node<C>) -> Option<RuleLevel> {
    let membership = node
        .raft
        .server_metrics()
        .borrow_watched()
        .membership_config
        .clone();
    let mut known = RuleLevel::NEWEST;
    for (id, _) in membership.nodes().filter(|(id, _)| **id != node.id) {
        known = known.min(node.peers.rule_level(*id, CALL_TIMEOUT).await.ok()?);
    }
    Some(known)
}
