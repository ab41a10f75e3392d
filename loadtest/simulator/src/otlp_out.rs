//! Sends telemetry to the gateway over OTLP/HTTP as gzipped protobuf, with a bounded queue and
//! limited retries.

use crate::emitters::Telemetry;
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use prost::Message as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum number of queued requests. Like a collector, the sender drops and counts new requests
/// when the queue is full.
const QUEUED_REQUESTS_MAX: usize = 512;
const SEND_ATTEMPTS_MAX: u32 = 6;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Initial and maximum delay between attempts.
const BACK_OFF_MS: (u64, u64) = (100, 3_000);

/// Numbers of requests by outcome.
#[derive(Debug, Default)]
pub struct SendCounters {
    /// Accepted by the gateway.
    pub sent: AtomicU64,
    pub retried: AtomicU64,
    /// Rejected permanently, or out of retries.
    pub failed: AtomicU64,
    /// Dropped because the queue was full.
    pub dropped: AtomicU64,
}

#[derive(Debug, thiserror::Error)]
pub enum SenderError {
    #[error("cannot create an HTTP client for the gateway at {endpoint}: {source}")]
    Client {
        endpoint: String,
        source: reqwest::Error,
    },
}

struct QueuedRequest {
    path: &'static str,
    content_type: &'static str,
    body: Bytes,
    gzip: bool,
}

/// Queues requests for a background task that sends them in order.
#[derive(Debug)]
pub struct OtlpSender {
    queue: mpsc::Sender<QueuedRequest>,
    counters: Arc<SendCounters>,
    worker: tokio::task::JoinHandle<()>,
}

impl std::fmt::Debug for QueuedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes to {}", self.body.len(), self.path)
    }
}

impl OtlpSender {
    /// Creates a sender for `endpoint` (such as `http://127.0.0.1:4318`) with a bearer token.
    /// Requires a Tokio runtime and, for HTTPS, an installed rustls provider.
    pub fn new(endpoint: &str, token: &str) -> Result<Self, SenderError> {
        // The client needs a TLS provider even for plain HTTP, and uses the one that the process
        // installed.
        let client = reqwest::Client::builder()
            .timeout(REQUEST_TIMEOUT)
            .build()
            .map_err(|source| SenderError::Client {
                endpoint: endpoint.to_owned(),
                source,
            })?;
        let (queue, mut waiting) = mpsc::channel::<QueuedRequest>(QUEUED_REQUESTS_MAX);
        let counters = Arc::new(SendCounters::default());
        let (counted, endpoint, token) = (
            counters.clone(),
            endpoint.trim_end_matches('/').to_owned(),
            token.to_owned(),
        );
        let worker = tokio::spawn(async move {
            let mut jitter = ChaCha8Rng::seed_from_u64(crate::store::hash_text(&token));
            while let Some(outgoing) = waiting.recv().await {
                send(&client, &endpoint, &token, &outgoing, &counted, &mut jitter).await;
            }
        });
        Ok(Self {
            queue,
            counters,
            worker,
        })
    }

    /// Queues the telemetry of one interval. Drops and counts requests that do not fit.
    pub fn send(&self, telemetry: &Telemetry) {
        if !telemetry.metrics.resource_metrics.is_empty() {
            self.enqueue("/v1/metrics", telemetry.metrics.encode_to_vec());
        }
        if !telemetry.traces.resource_spans.is_empty() {
            self.enqueue("/v1/traces", telemetry.traces.encode_to_vec());
        }
        if !telemetry.logs.resource_logs.is_empty() {
            self.enqueue("/v1/logs", telemetry.logs.encode_to_vec());
        }
        for finding in &telemetry.falco {
            let body = Bytes::from(finding.to_string());
            self.push(QueuedRequest {
                path: "/falco",
                content_type: "application/json",
                body,
                gzip: false,
            });
        }
    }

    #[must_use]
    pub fn counters(&self) -> &SendCounters {
        &self.counters
    }

    /// Flushes the queue and stops. Gives up after `deadline`.
    pub async fn close(self, deadline: Duration) {
        drop(self.queue);
        let abort = self.worker.abort_handle();
        if tokio::time::timeout(deadline, self.worker).await.is_err() {
            abort.abort();
        }
    }

    fn enqueue(&self, path: &'static str, body: Vec<u8>) {
        let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 8), Compression::fast());
        let zipped = encoder.write_all(&body).and_then(|()| encoder.finish());
        match zipped {
            Ok(zipped) => self.push(QueuedRequest {
                path,
                content_type: "application/x-protobuf",
                body: zipped.into(),
                gzip: true,
            }),
            Err(error) => tracing::error!(%error, "telemetry could not be compressed"),
        }
    }

    fn push(&self, outgoing: QueuedRequest) {
        if self.queue.try_send(outgoing).is_err() {
            let dropped = self.counters.dropped.fetch_add(1, Ordering::Relaxed) + 1;
            if dropped.is_power_of_two() {
                tracing::warn!(dropped, "the gateway is too slow: telemetry was dropped");
            }
        }
    }
}

async fn send(
    client: &reqwest::Client,
    endpoint: &str,
    token: &str,
    outgoing: &QueuedRequest,
    counters: &SendCounters,
    jitter: &mut ChaCha8Rng,
) {
    for turn in 0..SEND_ATTEMPTS_MAX {
        let mut request = client
            .post(format!("{endpoint}{}", outgoing.path))
            .bearer_auth(token)
            .header("content-type", outgoing.content_type)
            .body(outgoing.body.clone());
        if outgoing.gzip {
            request = request.header("content-encoding", "gzip");
        }
        let (again, asked_s) = match request.send().await {
            Ok(answer) if answer.status().is_success() => {
                counters.sent.fetch_add(1, Ordering::Relaxed);
                return;
            }
            Ok(answer) => {
                let status = answer.status();
                let asked = answer
                    .headers()
                    .get("retry-after")
                    .and_then(|v| v.to_str().ok())
                    .and_then(|v| v.parse::<u64>().ok());
                let again = status.as_u16() == 429 || status.is_server_error();
                if !again {
                    tracing::error!(%status, path = outgoing.path, "the gateway rejected telemetry; not retrying");
                }
                (again, asked)
            }
            // Retrying after a connection error is safe, because the gateway drops duplicates.
            Err(_) => (true, None),
        };
        if !again || turn + 1 == SEND_ATTEMPTS_MAX {
            break;
        }
        counters.retried.fetch_add(1, Ordering::Relaxed);
        let most = (BACK_OFF_MS.0 << turn).min(BACK_OFF_MS.1);
        let wait_ms = asked_s.map_or(0, |s| (s * 1000).min(BACK_OFF_MS.1))
            + jitter.random_range(most / 2..=most);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
    counters.failed.fetch_add(1, Ordering::Relaxed);
}
