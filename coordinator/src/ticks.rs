//! The leader's periodic `Tick` commands, which advance the replicated clock.

use crate::api::Node;
use crate::raft::{EncodedRequest, NodeEnvironment};
use openraft::type_config::TypeConfigExt as _;
use picket_core::coordination::{Command, Request};
use picket_core::ids::{Principal, RequestId};
use picket_core::invariants::Invariant;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How far the replicated clock of an idle, lone node may fall behind before the next tick.
const IDLE_LAG_MS_MAX: i64 = 900;

/// While this node leads, proposes a `Tick` periodically, which advances the replicated clock. Runs
/// until dropped. A failed tick is not repeated, because the next one carries a later time.
///
/// `boot` makes request ids unique across restarts of this node.
pub async fn propose_ticks<C: NodeEnvironment>(node: Arc<Node<C>>, every_ms: u64, boot: String) {
    let every = Duration::from_millis(every_ms.max(1));
    let mut count = 0u64;
    let mut next = C::now();
    loop {
        // Skip missed ticks.
        next = (next + every).max(C::now());
        C::sleep_until(next).await;
        node.machine
            .read(|state| export_violation_counts(state.violations()));
        if node.machine.is_snapshot_due()
            && let Err(error) = node.raft.trigger().snapshot().await
        {
            tracing::debug!(%error, "failed to start a snapshot");
        }
        let leads = node.raft.is_leader();
        metrics::gauge!("picket_coordinator_leads").set(if leads { 1.0 } else { 0.0 });
        if !leads || (node.leads_alone() && can_skip_tick(&node)) {
            continue;
        }
        count += 1;
        let request = Request {
            request_id: RequestId(format!("{boot}-{count}")),
            command: Command::Tick,
        };
        let encoded = EncodedRequest::new(&request).map_err(|e| e.to_string());
        match encoded.and_then(|tick| {
            node.to_log_command(Principal::Node(node.id), tick)
                .map_err(|e| e.to_string())
        }) {
            // Wait for each commit: without a quorum, ticks would pile up in the log.
            Ok(proposed) => {
                if let Err(error) = node.raft.client_write(proposed).await {
                    tracing::debug!(%error, "a tick was not committed");
                }
            }
            Err(error) => tracing::error!(%error, "cannot serialise a tick"),
        }
    }
}

/// Returns true if nothing waits for the clock. Commands carry their own time, so only readers see
/// the lag, and it makes facts and evidence look older, never newer. A group skips no tick, because
/// its members tell by the ticks that they still hear the leader.
fn can_skip_tick<C: NodeEnvironment>(node: &Node<C>) -> bool {
    let now = (node.clock)();
    node.machine.read(|state| {
        let lag_ms_max = IDLE_LAG_MS_MAX.min(state.settings().limits.facts_ttl_ms / 10);
        state.is_idle() && (1..lag_ms_max).contains(&now.since_ms(state.now()))
    })
}

/// Exports the number of violations of each invariant as metrics. The counters are replicated, so
/// any node can be scraped.
fn export_violation_counts(violations: &BTreeMap<Invariant, u64>) {
    for invariant in Invariant::ALL {
        let count = violations.get(&invariant).copied().unwrap_or(0);
        metrics::counter!("picket_invariant_violations_total", "id" => invariant.as_str())
            .absolute(count);
    }
}
