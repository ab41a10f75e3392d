//! Calls to the coordinator. Each call has a deadline and is retried on other nodes
//! under the same request id.

use crate::access::OnBehalfOf;
use crate::connection::{CallError, NodeConnection, tls_connector_for_commands};
use crate::errors::FailedAttempt;
use crate::identity;
use crate::once::SingleUseIds;
use crate::route::NodeSelector;
use bytes::Bytes;
use picket_coordinator_transport::certificate::CertificateFiles;
use picket_coordinator_transport::client::{COMMAND_MAX_BYTES, answer, decode_answer};
use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, LedgerEntry, Request, WatchPage,
};
use picket_core::ids::{EntryId, Principal, RequestId};
use picket_core::membership::MemberRequest;
use picket_core::permit::Permit;
use picket_core::ports::{Coordinator, PortError, PortResult};
use picket_core::retry::Backoff;
use picket_core::secret::Secret;
use rand::{RngExt as _, SeedableRng as _};
use serde::de::DeserializeOwned;
use std::hash::BuildHasher as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

const RETRY_BACKOFF: Backoff = Backoff {
    first_ms: 20,
    max_ms: 1_000,
};
/// Deadline for one attempt, so that a node that hangs cannot use up the
/// whole deadline of the call.
const ATTEMPT_TIMEOUT_MS: u64 = 6_000;
/// Deadline of a call, unless the caller sets another.
const CALL_TIMEOUT_MS: u64 = 10_000;
/// How long a node in the same network may take to accept a connection or answer a ping.
const NEAR: Duration = Duration::from_secs(2);
/// The same over the link of a joined cluster, where lost packets are sent again.
const FAR: Duration = Duration::from_secs(5);
/// Maximum size of a response.
pub(crate) const RESPONSE_MAX_BYTES: usize = 64 << 20;

/// The coordinator's nodes and the caller's credentials.
#[derive(Clone)]
pub struct ClientConfig {
    /// `host:port` of the nodes, in any order.
    pub endpoints: Vec<String>,
    /// The CA that must have issued the nodes' certificates.
    pub ca_pem: String,
    /// The caller's certificate. Its common name identifies the principal.
    pub cert_pem: String,
    /// The private key of `cert_pem`.
    pub key_pem: String,
    /// Deadline of a call, including retries.
    pub request_timeout_ms: u64,
}

/// A client for the coordinator over mutual TLS. Clones are cheap and share their connections: for
/// each node, one for commands and one for all other calls.
#[derive(Clone)]
pub struct CoordinatorClient {
    inner: Arc<SharedClientState>,
    user: Option<Arc<OnBehalfOf>>,
}

impl std::fmt::Debug for CoordinatorClient {
    /// Leaves out the private key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CoordinatorClient")
            .field("route", &self.inner.route)
            .finish_non_exhaustive()
    }
}

struct SharedClientState {
    http: reqwest::Client,
    /// One connection per coordinator node, at the node's index in `route`.
    connections: Vec<NodeConnection>,
    route: NodeSelector,
    timeout: Duration,
    jitter: Mutex<rand::rngs::SmallRng>,
    once: SingleUseIds,
}

/// One request to the coordinator's API. The client may need several attempts to complete it.
pub(crate) enum ApiCall<'a> {
    Submit {
        id: &'a RequestId,
        text: Bytes,
    },
    ChangeMembers(&'a MemberRequest),
    SignAcceptance(&'a serde_json::Value),
    /// A read whose request is too long for a query.
    CheckRequest(Bytes),
    Read {
        path: &'a str,
        query: &'a [(&'a str, String)],
        server_waits_ms: u64,
    },
}

impl ApiCall<'_> {
    fn path(&self) -> &str {
        match self {
            Self::Submit { .. } => "/v1/submit",
            Self::ChangeMembers(_) => "/v1/members",
            Self::SignAcceptance(_) => "/v1/acceptances",
            Self::CheckRequest(_) => "/v1/request-check",
            Self::Read { path, .. } => path,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Submit { id, .. } => format!("submit {id}"),
            Self::ChangeMembers(request) => request.change.to_string(),
            Self::SignAcceptance(_) => "accepting a finding".to_owned(),
            Self::CheckRequest(_) => "checking a request".to_owned(),
            Self::Read { path, .. } => format!("read {path}"),
        }
    }

    fn parse_answer<T: DeserializeOwned>(&self, answer: &[u8]) -> PortResult<T> {
        serde_json::from_slice(answer).map_err(|e| PortError::Damaged {
            what: format!("the answer to {}", self.name()),
            why: e.to_string(),
        })
    }
}

impl CoordinatorClient {
    /// Creates a client from the given certificates. Connects on the first call.
    ///
    /// # Errors
    /// `Refused` if a PEM cannot be parsed or there is no endpoint.
    pub fn connect(config: ClientConfig) -> PortResult<Self> {
        let tls = identity::mutual_tls_config(&config.ca_pem, &config.cert_pem, &config.key_pem)?;
        let timeout_ms = config.request_timeout_ms;
        Self::with_tls(tls, &config.endpoints, timeout_ms, NEAR)
    }

    /// Creates a client in a joined cluster. It calls the hub's endpoint at `address`, which `tls`
    /// must trust.
    ///
    /// # Errors
    /// `Refused` if the client cannot be built.
    pub fn through_hub(tls: rustls::ClientConfig, address: &str) -> PortResult<Self> {
        Self::with_tls(tls, &[address.to_owned()], CALL_TIMEOUT_MS, FAR)
    }

    /// `patience` is the deadline for connecting, and for the answer to a ping.
    fn with_tls(
        mut tls: rustls::ClientConfig,
        endpoints: &[String],
        timeout_ms: u64,
        patience: Duration,
    ) -> PortResult<Self> {
        let refused = |why: String| PortError::refused("the coordinator's client", why);
        if endpoints.is_empty() {
            return Err(refused(
                "no endpoint is configured; name at least one `host:port`".to_owned(),
            ));
        }
        // Allow only HTTP/2. Over HTTP/1.1, every concurrent call would need its own
        // connection and handshake.
        tls.alpn_protocols = vec![b"h2".to_vec()];
        let connector = tls_connector_for_commands(&tls);
        // Build the HTTP client directly: `picket_http::client` would install a TLS provider for
        // the whole process of every program that links this library.
        let http = reqwest::Client::builder()
            .use_preconfigured_tls(tls)
            .dns_resolver(picket_http::Resolver)
            .https_only(true)
            .no_proxy()
            // With HTTP/2 by prior knowledge, calls that start at the same time wait for one
            // connection instead of opening one each.
            .http2_prior_knowledge()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(patience)
            .http2_keep_alive_interval(Duration::from_secs(2))
            .http2_keep_alive_timeout(patience + Duration::from_secs(1))
            .http2_keep_alive_while_idle(true)
            .build()
            .map_err(|e| refused(e.to_string()))?;
        let random = || {
            let mut bytes = [0; 8];
            let filled = picket_tls::provider().secure_random.fill(&mut bytes);
            filled
                .map(|()| u64::from_le_bytes(bytes))
                .map_err(|_| refused("the system's random number generator failed".to_owned()))
        };
        let jitter = Mutex::new(rand::rngs::SmallRng::seed_from_u64(random()?));
        let timeout = Duration::from_millis(timeout_ms.max(1));
        let once = SingleUseIds::new(format!("once-{:016x}", random()?));
        let route = NodeSelector::new(endpoints);
        let connections = route
            .addresses()
            .map(|address| NodeConnection::new(address, connector.clone(), patience))
            .collect();
        Ok(Self {
            inner: Arc::new(SharedClientState {
                http,
                connections,
                route,
                timeout,
                jitter,
                once,
            }),
            user: None,
        })
    }

    /// Creates a client that calls the coordinator's API under `url` at a dashboard, which trades
    /// `session` for the user's Picket token.
    #[must_use]
    pub fn through_dashboard(http: reqwest::Client, url: String, session: Secret) -> Self {
        let seed = std::hash::RandomState::new().hash_one(&url);
        Self {
            inner: Arc::new(SharedClientState {
                http,
                connections: Vec::new(),
                route: NodeSelector::of_url(url),
                timeout: Duration::from_secs(15),
                jitter: Mutex::new(rand::rngs::SmallRng::seed_from_u64(seed)),
                once: SingleUseIds::new(format!("once-{seed:016x}")),
            }),
            user: Some(Arc::new(OnBehalfOf::Token {
                token: session,
                confirmation: None,
            })),
        }
    }

    /// Returns a client that shares this one's connections, and sends commands and reads as a user.
    /// Only the dashboard and the sign-in process may forward a token, and only the notifier may
    /// name a chat user.
    #[must_use]
    pub fn on_behalf_of(&self, user: OnBehalfOf) -> Self {
        Self {
            inner: self.inner.clone(),
            user: Some(Arc::new(user)),
        }
    }

    /// Creates a client for `principal` from a directory made by `picket`'s PKI command, with a
    /// timeout of ten seconds per call. New connections use a renewed certificate.
    ///
    /// # Errors
    /// `NotFound` if a file cannot be read; otherwise the same as [`Self::connect`].
    pub fn from_pki_dir(
        dir: &Path,
        principal: &Principal,
        endpoints: Vec<String>,
    ) -> PortResult<Self> {
        let read = |name: String| {
            let path = dir.join(name);
            picket_files::read_text(&path).map_err(|e| PortError::NotFound {
                what: format!("{} ({e})", path.display()),
            })
        };
        let stem = principal.file_stem();
        let mut tls = identity::mutual_tls_config(
            &read("ca.pem".to_owned())?,
            &read(format!("{stem}.pem"))?,
            &read(format!("{stem}.key"))?,
        )?;
        let files = CertificateFiles::open(dir, &stem)
            .map_err(|error| PortError::refused("the certificate", error.to_string()))?;
        tls.client_auth_cert_resolver = files;
        Self::with_tls(tls, &endpoints, CALL_TIMEOUT_MS, NEAR)
    }

    /// Fetches the signed permit of an entry that is currently `Permitted`. Only for actuators.
    ///
    /// # Errors
    /// `NotFound` if the entry is not `Permitted`, `Refused` if the caller is not the
    /// actuator of its cluster.
    pub async fn permit(&self, entry: &EntryId) -> PortResult<Permit> {
        if !entry
            .as_str()
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_'))
        {
            return Err(PortError::NotFound {
                what: format!("entry `{entry}`"),
            });
        }
        let path = format!("/v1/permits/{entry}");
        self.call(&ApiCall::Read {
            path: &path,
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }

    /// Submits a command under a new request id and retries it within the deadline. The coordinator
    /// forgets the answer soon after it arrives.
    ///
    /// After a `Timeout` there is no way to find out the outcome. If that matters, use
    /// [`Coordinator::submit`] with an id that the caller stores.
    ///
    /// # Errors
    /// Same as [`Coordinator::submit`].
    pub async fn submit_once(&self, command: Command) -> PortResult<Answer> {
        let id = self.next_request_id();
        let answer = self.submit(id.clone(), command).await?;
        self.mark_answered(id);
        Ok(answer)
    }

    /// Returns a new, unique request id.
    pub(crate) fn next_request_id(&self) -> RequestId {
        self.inner.once.generate()
    }

    /// Records that the request got its answer. The coordinator may then drop its cached answer, so
    /// the id must not be used again.
    pub(crate) fn mark_answered(&self, id: RequestId) {
        // The coordinator keeps answers by principal, and the batch belongs to the certificate.
        if self.user.is_some() {
            return;
        }
        if let Some(forget) = self.inner.once.record_answer(id) {
            let client = self.clone();
            // A failure is harmless: the coordinator also drops cached answers when they expire.
            let _forgetting =
                tokio::spawn(async move { client.submit(client.next_request_id(), forget).await });
        }
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, call: &ApiCall<'_>) -> PortResult<T> {
        let answer = self.call_for_bytes(call, RESPONSE_MAX_BYTES).await?;
        call.parse_answer(&answer)
    }

    /// Asks only the preferred node, which may wait for `waits_ms`.
    pub(crate) async fn call_without_retry<T: DeserializeOwned>(
        &self,
        call: &ApiCall<'_>,
        waits_ms: u64,
    ) -> PortResult<T> {
        let (name, node) = (call.name(), self.inner.route.preferred_node(Instant::now()));
        tracing::trace!(call = name, "calling the coordinator");
        let timeout = Duration::from_millis(ATTEMPT_TIMEOUT_MS + waits_ms);
        let attempt = self.attempt_call(call, &name, node, timeout, RESPONSE_MAX_BYTES);
        call.parse_answer(&attempt.await.map_err(|failed| failed.error)?)
    }

    pub(crate) async fn call_for_bytes(
        &self,
        call: &ApiCall<'_>,
        max_bytes: usize,
    ) -> PortResult<Vec<u8>> {
        let name = call.name();
        tracing::trace!(call = name, "calling the coordinator");
        let waits_ms = if let ApiCall::Read {
            server_waits_ms, ..
        } = call
        {
            *server_waits_ms
        } else {
            0
        };
        let deadline = Instant::now() + self.inner.timeout + Duration::from_millis(waits_ms);
        let mut failures = 0;
        let mut maybe_done = false;
        let route = &self.inner.route;
        let mut node = route.preferred_node(Instant::now());
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let left = left.min(Duration::from_millis(ATTEMPT_TIMEOUT_MS + waits_ms));
            let attempt = match self.attempt_call(call, &name, node, left, max_bytes).await {
                Ok(answer) => return Ok(answer),
                Err(attempt) => attempt,
            };
            maybe_done |= attempt.maybe_done;
            if !attempt.retry {
                return Err(attempt.error);
            }
            failures += 1;
            let pause = self.retry_delay(failures, &attempt.error);
            if Instant::now() + pause >= deadline {
                // An earlier attempt may have been applied, so the outcome is unknown.
                let unknown =
                    maybe_done && !matches!(call, ApiCall::Read { .. } | ApiCall::CheckRequest(_));
                return Err(if unknown {
                    PortError::Timeout { what: name }
                } else {
                    attempt.error
                });
            }
            tracing::debug!(call = name, endpoint = route.url(node), error = %attempt.error, "retrying the call");
            tokio::time::sleep(pause).await;
            node = route.node_after(node);
        }
    }

    fn retry_delay(&self, failures: u32, error: &PortError) -> Duration {
        let draw = self.inner.jitter.lock().map_or(1.0, |mut rng| rng.random());
        let requested = match error {
            PortError::Full { retry_after_ms, .. } => Some(Duration::from_millis(*retry_after_ms)),
            _ => None,
        };
        RETRY_BACKOFF.delay_after(failures, requested, draw)
    }

    async fn attempt_call(
        &self,
        call: &ApiCall<'_>,
        name: &str,
        node: usize,
        timeout: Duration,
        max_bytes: usize,
    ) -> Result<Vec<u8>, FailedAttempt> {
        let route = &self.inner.route;
        let url = format!("{}{}", route.url(node), call.path());
        let request = match call {
            ApiCall::Submit { text, .. } if self.user.is_none() => {
                return self.attempt_command(text, name, node, timeout).await;
            }
            // Only HTTP has room for a user's credentials.
            ApiCall::Submit { text, .. } | ApiCall::CheckRequest(text) => {
                self.inner.http.post(url).body(text.clone())
            }
            ApiCall::ChangeMembers(body) => self.inner.http.post(url).json(body),
            ApiCall::SignAcceptance(body) => self.inner.http.post(url).json(body),
            ApiCall::Read { query, .. } => self.inner.http.get(url).query(query),
        };
        let request = match &self.user {
            Some(user) => user.add_headers(request).map_err(|error| FailedAttempt {
                error,
                retry: false,
                maybe_done: false,
            })?,
            None => request,
        };
        let on_error = |e: reqwest::Error| {
            route.record_failure(node, Instant::now());
            FailedAttempt::from_http_error(&e, name, route.url(node))
        };
        let mut response = request.timeout(timeout).send().await.map_err(on_error)?;
        let status = response.status();
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(on_error)? {
            if body.len() + chunk.len() > max_bytes {
                let why = format!("the response exceeds {max_bytes} bytes; request less data");
                return Err(FailedAttempt {
                    error: PortError::refused(name, why),
                    retry: false,
                    maybe_done: true,
                });
            }
            body.extend_from_slice(&chunk);
        }
        if !status.is_success() {
            return Err(FailedAttempt::from_status(status.as_u16(), &body, name));
        }
        route.record_answer(node, None, Instant::now());
        Ok(body)
    }

    async fn attempt_command(
        &self,
        text: &Bytes,
        name: &str,
        node: usize,
        timeout: Duration,
    ) -> Result<Vec<u8>, FailedAttempt> {
        let route = &self.inner.route;
        let answered = self.inner.connections[node]
            .submit(text, timeout)
            .await
            .map_err(|error| {
                route.record_failure(node, Instant::now());
                match error {
                    CallError::Dial(error) => {
                        FailedAttempt::from_dial_error(&error, name, route.url(node))
                    }
                    CallError::Failed(lost) => {
                        FailedAttempt::from_call_failure(lost, name, route.url(node))
                    }
                }
            })?;
        let Some((leader, payload)) = decode_answer(answered.body) else {
            return Err(FailedAttempt::from_status(502, &[], name));
        };
        if answered.kind != answer::DONE {
            let (status, problem) = payload
                .split_first_chunk()
                .map_or((502, &[][..]), |(status, json)| {
                    (u16::from_le_bytes(*status), json)
                });
            return Err(FailedAttempt::from_status(status, problem, name));
        }
        route.record_answer(node, leader.as_deref(), Instant::now());
        Ok(payload.into())
    }
}

impl Coordinator for CoordinatorClient {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        let request = Request {
            request_id,
            command,
        };
        let refused =
            |why: String| PortError::refused(format!("submit {}", request.request_id), why);
        let text = serde_json::to_vec(&request).map_err(|e| refused(e.to_string()))?;
        if text.len() > COMMAND_MAX_BYTES {
            return Err(refused(format!(
                "the command exceeds the limit of {COMMAND_MAX_BYTES} bytes: it has {}",
                text.len()
            )));
        }
        let call = ApiCall::Submit {
            id: &request.request_id,
            text: text.into(),
        };
        self.call(&call).await
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.call(&ApiCall::Read {
            path: "/v1/status",
            query: &[],
            server_waits_ms: 0,
        })
        .await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        let query = [("settled_max", settled_max.to_string())];
        self.call(&ApiCall::Read {
            path: "/v1/entries",
            query: &query,
            server_waits_ms: 0,
        })
        .await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        let query = [
            ("revision", revision.to_string()),
            ("wait_ms", wait_ms.to_string()),
        ];
        self.call(&ApiCall::Read {
            path: "/v1/watch",
            query: &query,
            server_waits_ms: wait_ms.min(30_000),
        })
        .await
    }
}
