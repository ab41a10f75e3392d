//! Simulates an on-call engineer for the demo: answers pages and approval requests after a
//! realistic delay, and approves everything that the built-in agents propose. The user decides about
//! the proposals of any other agent, and about the repair that an attended demo leaves to its visitor.

use super::layout::DemoLayout;
use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use picket::setup::wiring::Wiring;
use picket_adapters::clock::RunClock;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::Command;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_loadtest::showcase::VISITOR_SERVICE;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Event time between a request and its answer.
const APPROVAL_DELAY_MS: i64 = 8_000;
/// Real time between two checks of the ledger.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for forwarding a page.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);

/// The background tasks of the simulated on-call engineer.
pub struct SimulatedOnCall {
    work: JoinSet<()>,
}

#[derive(Clone)]
struct PageForwarder {
    simulators: Arc<BTreeMap<String, String>>,
    http: reqwest::Client,
}

#[derive(serde::Deserialize)]
struct Page {
    key: String,
}

impl SimulatedOnCall {
    /// Starts to answer pages and requests.
    ///
    /// # Errors
    /// Returns an error if the pager's listener cannot be used.
    pub async fn start(
        wiring: &Wiring,
        layout: &DemoLayout,
        human: CoordinatorClient,
    ) -> anyhow::Result<Self> {
        let forwarder = PageForwarder {
            simulators: Arc::new(layout.simulators.clone()),
            http: reqwest::Client::new(),
        };
        let pager = layout.pager.try_clone()?;
        pager.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(pager)?;
        let router = Router::new()
            .route("/page", post(forward_page))
            .with_state(forwarder);
        let mut work = JoinSet::new();
        work.spawn(async move {
            if let Err(error) = axum::serve(listener, router).await {
                tracing::error!(%error, "the simulated pager stopped");
            }
        });
        work.spawn(answer_approvals(human, wiring.clock));
        Ok(Self { work })
    }

    pub fn stop(mut self) {
        self.work.abort_all();
    }
}

/// Forwards a page to the simulated cluster, which schedules a manual repair of the service. The
/// page's key has the form `inc|cluster/namespace/name`.
async fn forward_page(
    State(forwarder): State<PageForwarder>,
    Json(page): Json<Page>,
) -> axum::http::StatusCode {
    if page.key.starts_with("stop-") {
        return axum::http::StatusCode::ACCEPTED;
    }
    let service = page.key.split('|').nth(1).unwrap_or_default().to_owned();
    let cluster = service.split('/').next().unwrap_or_default();
    let Some(address) = forwarder.simulators.get(cluster) else {
        return axum::http::StatusCode::NOT_FOUND;
    };
    let body = serde_json::json!({ "service": service });
    match forwarder
        .http
        .post(format!("http://{address}/page"))
        .timeout(FORWARD_TIMEOUT)
        .json(&body)
        .send()
        .await
    {
        Ok(answer) if answer.status().is_success() => axum::http::StatusCode::ACCEPTED,
        _ => axum::http::StatusCode::BAD_GATEWAY,
    }
}

/// Returns true if the visitor decides about the actions on this service.
pub fn is_left_to_visitor(service: &ServiceId) -> bool {
    service.name == VISITOR_SERVICE
}

async fn answer_approvals(human: CoordinatorClient, clock: RunClock) {
    let mut pending_since: BTreeMap<EntryId, Timestamp> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (Ok(status), Ok(entries)) = (human.status().await, human.entries(0).await) else {
            continue;
        };
        let waiting: Vec<_> = entries
            .into_iter()
            .filter(|e| e.state == EntryState::AwaitingApproval && e.proposal.agent.is_built_in())
            .filter(|e| e.suggestion.is_none() && !is_left_to_visitor(&e.work.action().service))
            .collect();
        pending_since.retain(|id, _| waiting.iter().any(|e| e.id == *id));
        for entry in waiting {
            let since = *pending_since
                .entry(entry.id.clone())
                .or_insert_with(|| clock.now());
            if clock.now().since_ms(since) < APPROVAL_DELAY_MS {
                continue;
            }
            let command = Command::Approve {
                entry: entry.id.clone(),
                digest: entry.digest.clone(),
                stop_epoch: status.stop.epoch,
            };
            if let Err(error) = human
                .submit(
                    format!("approve-{}-{}", entry.id, status.stop.epoch).into(),
                    command,
                )
                .await
            {
                tracing::warn!(%error, "cannot submit an approval");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_loadtest::SimCluster;
    use picket_loadtest::parameters::SimParameters;

    #[test]
    fn only_an_attended_cluster_leaves_a_service_to_the_visitor() {
        for visitor_service in [false, true] {
            let parameters = SimParameters {
                visitor_service,
                ..SimParameters::default()
            };
            let services = SimCluster::new("east", 7, Timestamp(0), parameters).service_ids();
            let left = services.into_iter().filter(is_left_to_visitor);
            assert_eq!(left.count(), usize::from(visitor_service));
        }
    }
}
