//! Receives button clicks from Slack. Slack waits for only three seconds, so a request is
//! validated and acknowledged at once, and the result is sent later to its `response_url`.

use super::interaction::{self, Interaction};
use super::press::ButtonClickHandler;
use super::rate::RateLimit;
use super::signature::{self, BODY_BYTES_MAX};
use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Rate limit and timeout for incoming requests from Slack.
#[derive(Copy, Clone, Debug)]
pub struct RequestLimits {
    /// Requests per second from one address. Behind a proxy, all requests
    /// share the proxy's address.
    pub per_s: f64,
    /// Size of a burst from one address.
    pub burst: f64,
    /// Deadline for receiving a body. It leaves enough of Slack's three seconds for the rest.
    pub body_deadline: Duration,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            per_s: 10.0,
            burst: 40.0,
            body_deadline: Duration::from_millis(1500),
        }
    }
}

struct InteractionEndpoint {
    handler: Arc<ButtonClickHandler>,
    rate: Mutex<RateLimit>,
    bounds: RequestLimits,
}

/// Serves `POST /slack/interactions` and `GET /healthz`. The limit per address requires
/// [`Router::into_make_service_with_connect_info`] with [`SocketAddr`].
pub fn router(handler: Arc<ButtonClickHandler>, bounds: RequestLimits) -> Router {
    let endpoint = InteractionEndpoint {
        handler,
        rate: Mutex::new(RateLimit::new(bounds.per_s, bounds.burst)),
        bounds,
    };
    Router::new()
        .route("/slack/interactions", post(handle_interaction))
        .route("/healthz", get(async || "ok\n"))
        .with_state(Arc::new(endpoint))
}

async fn handle_interaction(
    State(endpoint): State<Arc<InteractionEndpoint>>,
    request: Request,
) -> (StatusCode, &'static str) {
    let answer = endpoint.handle(request).await;
    metrics::counter!("picket_chatops_interactions_total", "status" => answer.0.as_str().to_owned()).increment(1);
    answer
}

impl InteractionEndpoint {
    async fn handle(&self, request: Request) -> (StatusCode, &'static str) {
        let from = request
            .extensions()
            .get::<ConnectInfo<SocketAddr>>()
            .map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |c| c.0.ip());
        if !self
            .rate
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .allow(from)
        {
            return (StatusCode::TOO_MANY_REQUESTS, "too many requests\n");
        }
        let (parts, body) = request.into_parts();
        let body = match self.read_body(&parts.headers, body).await {
            Ok(body) => body,
            Err(answer) => return answer,
        };
        let header = |name: &str| {
            parts
                .headers
                .get(name)
                .and_then(|v| v.to_str().ok())
                .unwrap_or_default()
        };
        let (timestamp, signed) = (
            header("x-slack-request-timestamp"),
            header("x-slack-signature"),
        );
        let now_s = (self.handler.wall)().0.div_euclid(1000);
        if let Err(why) = signature::verify(&self.handler.signing, timestamp, signed, &body, now_s)
        {
            tracing::warn!(%from, %why, "rejected a request that is not signed by Slack");
            return (StatusCode::UNAUTHORIZED, "not signed by Slack\n");
        }
        match interaction::parse_interaction(&body, &self.handler.expected) {
            Err(why) => {
                tracing::warn!(%why, "cannot parse a Slack interaction");
                (StatusCode::BAD_REQUEST, "unknown interaction\n")
            }
            Ok(Interaction::Other) => (StatusCode::OK, ""),
            Ok(Interaction::Press(press)) => {
                let Some(slot) = self.handler.presses.try_acquire() else {
                    tracing::error!("too many button clicks in progress; rejected one");
                    return (
                        StatusCode::SERVICE_UNAVAILABLE,
                        "too many button clicks at once; try again\n",
                    );
                };
                let handler = self.handler.clone();
                // Acknowledge without waiting for the coordinator. The task ends
                // by its own deadlines.
                tokio::spawn(async move {
                    handler.handle(*press).await;
                    drop(slot);
                });
                (StatusCode::OK, "")
            }
        }
    }

    async fn read_body(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Vec<u8>, (StatusCode, &'static str)> {
        const BODY_TOO_LARGE_RESPONSE: (StatusCode, &str) = (
            StatusCode::PAYLOAD_TOO_LARGE,
            "the body is larger than 256 KiB\n",
        );
        let declared: Option<u64> = headers
            .get("content-length")
            .and_then(|v| v.to_str().ok())
            .and_then(|v| v.parse().ok());
        if declared.is_some_and(|bytes| bytes > BODY_BYTES_MAX as u64) {
            return Err(BODY_TOO_LARGE_RESPONSE);
        }
        match tokio::time::timeout(
            self.bounds.body_deadline,
            Limited::new(body, BODY_BYTES_MAX).collect(),
        )
        .await
        {
            Ok(Ok(read)) => Ok(read.to_bytes().to_vec()),
            Ok(Err(error)) if error.is::<LengthLimitError>() => Err(BODY_TOO_LARGE_RESPONSE),
            Ok(Err(_)) => Err((StatusCode::BAD_REQUEST, "incomplete request body\n")),
            Err(_) => Err((
                StatusCode::REQUEST_TIMEOUT,
                "timed out reading the request body\n",
            )),
        }
    }
}
