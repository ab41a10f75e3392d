//! Lets an idle role wait until there is something new to read, instead of polling.

use super::error::Problem;
use super::json::Json;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::{Caller, Node, reads};
use axum::extract::{Query, State};
use axum::routing::get;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const WAIT_MS_MAX: u64 = 30_000;
/// A member of a group that has applied no tick for this long may be cut off from the others.
const SILENCE_MAX: Duration = Duration::from_millis(500);

pub(super) fn documented_routes() -> Vec<DocumentedRoute> {
    vec![DocumentedRoute {
        path: "/v1/news",
        handler: get(wait_for_news),
        operation: OperationDoc::get::<u64>(
            "Returns a number that changes with the ledger, with a STOP, and with every command \
             except ticks, facts and those about leases. For a cluster's role, it leaves out \
             most actions in other clusters. It only tells when to read again, and is \
             not linearizable. Answers 503 if the node stops hearing from its group.",
        )
        .with_query_parameters::<NewsQuery>()
        .with_error_statuses(&[400, 401, 403, 429, 503]),
    }]
}

#[derive(Deserialize, JsonSchema)]
struct NewsQuery {
    /// Wait while the number is this one.
    seen: Option<u64>,
    /// How long to wait, in milliseconds; at most 30,000.
    #[serde(default)]
    wait_ms: u64,
}

async fn wait_for_news(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
    Query(query): Query<NewsQuery>,
) -> Result<Json<u64>, Problem> {
    let slot = node.news_waits.try_acquire();
    let _slot = slot.map_err(|_| Problem::too_many_calls("news"))?;
    reads::require_role(&node, &principal, "news")?;
    let deadline = Instant::now() + Duration::from_millis(query.wait_ms.min(WAIT_MS_MAX));
    let mut progress = node.machine.subscribe_to_progress();
    loop {
        let news = progress.borrow_and_update().news_for(principal.cluster());
        let now = Instant::now();
        if query.seen != Some(news) || now >= deadline {
            return Ok(Json(news));
        }
        let until = match node.leads_alone() {
            true => deadline,
            false => deadline.min(now + SILENCE_MAX),
        };
        match timeout_at(until, progress.changed()).await {
            Ok(Ok(())) => {}
            Err(_) if until == deadline => {}
            _ => return Err(Problem::unavailable("news", "this node hears no leader")),
        }
    }
}
