//! Reads and writes objects through a real API server.

mod delivery;
mod discovery;
mod logs;

use super::error::{CallKind, RequestError, port_error};
use super::objects::{Kind, VersionedStore, WriteMode};
use axum::http::header::{AUTHORIZATION, HeaderValue};
use axum::http::{Request, StatusCode};
use futures::Stream;
use kube::core::WatchEvent;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::retry::Backoff;
use picket_files::TokenFile;
use serde_json::{Value, json};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The field manager of Picket's writes.
pub(crate) const FIELD_MANAGER: &str = "picket";
/// The maximum number of objects in one page of a list.
const PAGE_LIMIT: usize = 500;
/// The same for reports that can take a megabyte each.
const REPORT_PAGE_LIMIT: usize = 25;
/// The maximum number of pages of a list. The limit keeps an API server that repeats its `continue`
/// token from blocking the reader forever.
pub(crate) const PAGES_MAX: usize = 1000;

/// The time in which the other API servers see a raised fence, and etcd ends a write whose request
/// has timed out. Both normally take milliseconds, and an election in etcd a second.
const SERVER_LAG: Duration = Duration::from_secs(3);

/// One page of a list.
pub(crate) struct ListPage {
    pub items: Vec<Value>,
    /// The resource version of the list.
    pub version: String,
    /// The `continue` token for the next page; `None` on the last page.
    pub next: Option<String>,
}

/// The events of a watch.
pub(crate) type WatchEventStream =
    Pin<Box<dyn Stream<Item = Result<WatchEvent<Value>, kube::Error>> + Send>>;

/// Transports requests to an API server.
pub trait ApiTransport: Clone + Send + Sync {
    /// Sends one request once and returns the JSON of a successful response. MUST finish within the
    /// deadline of a call.
    fn send(
        &self,
        request: Request<Vec<u8>>,
    ) -> impl Future<Output = Result<Value, RequestError>> + Send;
    /// Implements [`VersionedStore::pause`] with the clock of this transport.
    fn pause(&self, _conflicts: usize) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
    /// Waits on the clock of this transport.
    fn wait(&self, _duration: Duration) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
    /// Returns the deadline of a write.
    fn timeout(&self) -> Duration {
        Duration::from_secs(2)
    }
}

/// Sends requests with a client of the `kube` crate.
#[derive(Clone)]
pub struct KubeClient {
    client: kube::Client,
    timeout: Duration,
    /// The token for each request; `None` if the client has credentials of its own.
    token: Option<Arc<TokenFile>>,
}

impl KubeClient {
    async fn send_authenticated<T, F: Future<Output = Result<T, RequestError>> + Send>(
        &self,
        request: Request<Vec<u8>>,
        once: impl Fn(Request<Vec<u8>>) -> F + Send,
    ) -> Result<T, RequestError> {
        let Some(file) = &self.token else {
            return once(request).await;
        };
        let sent_token = file.current();
        let answer = once(with_token(request.clone(), &sent_token)).await;
        if !matches!(&answer, Err(RequestError::Status { code, .. }) if *code == StatusCode::UNAUTHORIZED)
        {
            return answer;
        }
        // A server checks the token first, so a request that it answered with 401 had no effect,
        // and a write can be sent again.
        match file.replacement_for_refused_token(&sent_token) {
            Some(renewed) => once(with_token(request, &renewed)).await,
            None => answer,
        }
    }

    async fn request_json(&self, request: Request<Vec<u8>>) -> Result<Value, RequestError> {
        self.client
            .request::<Value>(request)
            .await
            .map_err(RequestError::from)
    }

    async fn open_watch(
        &self,
        request: Request<Vec<u8>>,
    ) -> Result<WatchEventStream, RequestError> {
        let events = self.client.request_events::<Value>(request).await?;
        Ok(Box::pin(events))
    }
}

fn with_token(mut request: Request<Vec<u8>>, token: &str) -> Request<Vec<u8>> {
    // The conversion cannot fail, because `TokenFile` accepts only printable ASCII.
    if let Ok(mut bearer) = HeaderValue::try_from(format!("Bearer {token}")) {
        bearer.set_sensitive(true);
        request.headers_mut().insert(AUTHORIZATION, bearer);
    }
    request
}

impl ApiTransport for KubeClient {
    async fn pause(&self, conflicts: usize) {
        const BACKOFF: Backoff = Backoff {
            first_ms: 20,
            max_ms: 500,
        };
        tokio::time::sleep(BACKOFF.delay(conflicts as u32, rand::random())).await;
    }

    async fn wait(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn timeout(&self) -> Duration {
        self.timeout
    }

    async fn send(&self, request: Request<Vec<u8>>) -> Result<Value, RequestError> {
        // An admission webhook that hangs delays each write by ten seconds, and a dry run is in no hurry.
        let is_dry_run = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("dryRun="));
        tokio::time::timeout(
            self.timeout + Duration::from_secs(if is_dry_run { 10 } else { 0 }),
            self.send_authenticated(request, |request| self.request_json(request)),
        )
        .await
        .unwrap_or(Err(RequestError::TimedOut))
    }
}

/// The API server of one cluster. Each call has one deadline and is sent once.
#[derive(Clone)]
pub struct ApiObjects<W = KubeClient> {
    transport: W,
    /// If true, lists and watches of ConfigMaps return their content.
    pub(crate) reads_content: bool,
    /// The user that the credentials impersonate.
    acts_as: Option<String>,
}

impl ApiObjects {
    /// Creates the client. `timeout_ms` is the deadline of one call in real time; 2000 is usual.
    #[must_use]
    pub const fn new(client: kube::Client, timeout_ms: u64) -> Self {
        Self {
            reads_content: false,
            acts_as: None,
            transport: KubeClient {
                client,
                timeout: Duration::from_millis(timeout_ms),
                token: None,
            },
        }
    }

    /// Sends the current token of a file with each request. The client should have no credentials
    /// of its own.
    #[must_use]
    pub fn with_token(mut self, token: TokenFile) -> Self {
        self.transport.token = Some(Arc::new(token));
        self
    }

    /// Sends a request with a custom function, within the deadline of a call.
    pub(crate) async fn send_with_deadline<
        T,
        F: Future<Output = Result<T, RequestError>> + Send,
    >(
        &self,
        request: Request<Vec<u8>>,
        once: impl Fn(kube::Client, Request<Vec<u8>>) -> F + Send + Sync,
    ) -> Result<T, RequestError> {
        let response = self.transport.send_authenticated(request, |request| {
            once(self.transport.client.clone(), request)
        });
        tokio::time::timeout(self.transport.timeout, response)
            .await
            .unwrap_or(Err(RequestError::TimedOut))
    }

    /// Returns whether the credentials allow watches of a kind in all namespaces.
    pub(crate) async fn may_watch(&self, kind: Kind) -> PortResult<bool> {
        self.is_access_allowed(
            json!({"verb": "watch", "group": kind.group(), "resource": kind.plural()}),
        )
        .await
    }

    /// Opens a watch that reports every change after `version`. The server ends it after
    /// `duration`.
    pub(crate) async fn watch(
        &self,
        kind: Kind,
        namespace: Option<&str>,
        version: &str,
        duration: Duration,
    ) -> Result<WatchEventStream, RequestError> {
        let query = format!(
            "watch=true&allowWatchBookmarks=true&timeoutSeconds={}&resourceVersion={}",
            duration.as_secs(),
            percent_encode(version)
        );
        let path = format!(
            "{}?{query}{}",
            kind.collection_path(namespace),
            field_selector(kind)
        );
        let request = Request::builder()
            .uri(&path)
            .header(
                "accept",
                accept_header(kind, self.reads_content, "PartialObjectMetadata"),
            )
            .body(Vec::new());
        let request = request.map_err(|error| {
            RequestError::NotSent(format!("{path} is not a valid path: {error}"))
        })?;
        let opened = self
            .transport
            .send_authenticated(request, |request| self.transport.open_watch(request));
        tokio::time::timeout(self.transport.timeout, opened)
            .await
            .unwrap_or(Err(RequestError::TimedOut))
    }
}

/// Returns the field selector for lists and watches of a kind. For Events it leaves out the many
/// that report routine. It cannot select only warnings, because a kill by a probe is no warning.
const fn field_selector(kind: Kind) -> &'static str {
    match kind {
        Kind::Event => {
            "&fieldSelector=reason%21%3DScheduled,reason%21%3DPulling,reason%21%3DPulled,\
             reason%21%3DCreated,reason%21%3DStarted,reason%21%3DSuccessfulCreate,\
             reason%21%3DSuccessfulDelete,reason%21%3DScalingReplicaSet,reason%21%3DCompleted,\
             reason%21%3DSawCompletedJob"
        }
        _ => "",
    }
}

/// Returns whether the observer's lists and watches would contain this object.
#[must_use]
pub fn is_selected(kind: Kind, object: &Value) -> bool {
    let mut left_out = field_selector(kind).split("reason%21%3D").skip(1);
    left_out.all(|reason| object["reason"] != reason.trim_end_matches(','))
}

/// Returns the `Accept` header. For some kinds it accepts only the metadata, so that the server
/// never sends their content.
fn accept_header(kind: Kind, reads_content: bool, metadata: &str) -> String {
    let form = if kind.is_read_without_content() && !reads_content {
        format!(";as={metadata};g=meta.k8s.io;v=v1")
    } else {
        String::new()
    };
    format!("application/json{form}")
}

impl<W: ApiTransport> ApiObjects<W> {
    /// Creates the client with a custom transport.
    #[must_use]
    pub const fn with_transport(transport: W) -> Self {
        Self {
            transport,
            reads_content: false,
            acts_as: None,
        }
    }

    pub(crate) async fn call(
        &self,
        what: String,
        call: CallKind,
        method: &str,
        path: String,
        content_type: &str,
        body: Vec<u8>,
    ) -> PortResult<Value> {
        let mut request = Request::builder();
        if let Some(user) = &self.acts_as {
            request = request.header("impersonate-user", user);
        }
        let request = request
            .method(method)
            .uri(&path)
            .header("accept", "application/json")
            .header("content-type", content_type)
            .body(body)
            .map_err(|e| {
                PortError::refused(what.clone(), format!("{path} is not a valid path: {e}"))
            })?;
        self.transport
            .send(request)
            .await
            .map_err(|e| port_error(&what, call, e))
    }

    async fn is_access_allowed(&self, what: Value) -> PortResult<bool> {
        let review = json!({
            "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": {"resourceAttributes": what},
        });
        let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews".to_owned();
        let what = "access review".to_owned();
        let answer = self
            .call(
                what,
                CallKind::Read,
                "POST",
                path,
                "application/json",
                review.to_string().into_bytes(),
            )
            .await?;
        Ok(answer
            .pointer("/status/allowed")
            .and_then(Value::as_bool)
            .unwrap_or(false))
    }

    /// Reads one page of a list: the first, or the one after `next`.
    pub(crate) async fn list_page(
        &self,
        kind: Kind,
        namespace: Option<&str>,
        next: Option<&str>,
    ) -> PortResult<ListPage> {
        let next = next.map_or(String::new(), |next| {
            format!("&continue={}", percent_encode(next))
        });
        let is_large = kind == Kind::VulnerabilityReport || kind.is_listed_without_spec();
        let limit = if is_large {
            REPORT_PAGE_LIMIT
        } else {
            PAGE_LIMIT
        };
        let path = format!(
            "{}?limit={limit}{next}{}",
            self.served_path(kind, namespace).await?,
            field_selector(kind)
        );
        let what = format!("list of {}", kind.plural());
        let request = Request::builder()
            .uri(&path)
            .header(
                "accept",
                accept_header(kind, self.reads_content, "PartialObjectMetadataList"),
            )
            .body(Vec::new());
        let request = request.map_err(|error| {
            PortError::refused(what.clone(), format!("{path} is not a valid path: {error}"))
        })?;
        let mut page = self
            .transport
            .send(request)
            .await
            .map_err(|error| port_error(&what, CallKind::Read, error))?;
        let text = |pointer: &str| {
            page.pointer(pointer)
                .and_then(Value::as_str)
                .filter(|text| !text.is_empty())
                .map(ToOwned::to_owned)
        };
        let (version, next) = (
            text("/metadata/resourceVersion").unwrap_or_default(),
            text("/metadata/continue"),
        );
        let items = match page.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        };
        Ok(ListPage {
            items,
            version,
            next,
        })
    }

    async fn write(
        &self,
        at: &ObjectRef,
        mode: WriteMode,
        method: &str,
        path: String,
        content_type: &str,
        body: &Value,
    ) -> PortResult<Value> {
        let (call, dry_run, verb) = match mode {
            WriteMode::DryRun => (CallKind::Read, "&dryRun=All", "dry run on"),
            WriteMode::Commit => (CallKind::Write, "", "write to"),
        };
        let mut path = format!("{path}?fieldManager={FIELD_MANAGER}{dry_run}");
        // The server would otherwise work on a creation for longer than its fence waits.
        if self.acts_as.is_some() && method == "POST" && mode == WriteMode::Commit {
            path += &format!("&timeout={}ms", self.transport.timeout().as_millis());
        }
        self.call(
            format!("{verb} {}", display_name(at)),
            call,
            method,
            path,
            content_type,
            body.to_string().into_bytes(),
        )
        .await
    }
}

fn display_name(at: &ObjectRef) -> String {
    format!("{} {}/{}", at.kind, at.namespace, at.name)
}

/// Checks that the name is valid in Kubernetes, because it becomes part of a path.
fn validate_ref(at: &ObjectRef) -> PortResult<Kind> {
    let refused = |why: &str| PortError::refused(display_name(at), why);
    let plain = |text: &str| {
        !text.is_empty()
            && text.len() <= 253
            && text
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'.')
    };
    let kind = Kind::from_name(&at.kind).ok_or_else(|| refused("unsupported object kind"))?;
    let placed = if kind.is_namespaced() {
        plain(&at.namespace)
    } else {
        at.namespace.is_empty()
    };
    if !placed || !plain(&at.name) {
        return Err(refused(
            "not a valid Kubernetes name (lowercase letters, digits, `-` and `.`)",
        ));
    }
    Ok(kind)
}

impl<W: ApiTransport> VersionedStore for ApiObjects<W> {
    async fn get(&self, at: &ObjectRef) -> PortResult<Value> {
        // Without `resourceVersion` the API server reads from its store by quorum, not from its
        // cache.
        let path = format!("{}/{}", self.collection_of(at).await?, at.name);
        self.call(
            display_name(at),
            CallKind::Read,
            "GET",
            path,
            "application/json",
            Vec::new(),
        )
        .await
    }

    async fn list(&self, kind: Kind, namespace: Option<&str>) -> PortResult<Vec<Value>> {
        let mut items = Vec::new();
        let mut next = None;
        for _ in 0..PAGES_MAX {
            let page = self.list_page(kind, namespace, next.as_deref()).await?;
            items.extend(page.items);
            next = page.next;
            if next.is_none() {
                return Ok(items);
            }
        }
        Err(PortError::refused(
            format!("list of {}", kind.plural()),
            format!("more than {PAGES_MAX} pages"),
        ))
    }

    async fn delivery_objects(&self) -> PortResult<Vec<Value>> {
        self.list_delivery_objects().await
    }

    async fn patch(&self, at: &ObjectRef, patch: &Value, mode: WriteMode) -> PortResult<Value> {
        let path = format!("{}/{}", self.collection_of(at).await?, at.name);
        self.write(
            at,
            mode,
            "PATCH",
            path,
            "application/merge-patch+json",
            patch,
        )
        .await
    }

    async fn patch_status(
        &self,
        at: &ObjectRef,
        patch: &Value,
        mode: WriteMode,
    ) -> PortResult<Value> {
        let path = format!("{}/{}/status", self.collection_of(at).await?, at.name);
        self.write(
            at,
            mode,
            "PATCH",
            path,
            "application/merge-patch+json",
            patch,
        )
        .await
    }

    async fn pause(&self, conflicts: usize) {
        self.transport.pause(conflicts).await;
    }

    async fn create(&self, at: &ObjectRef, object: &Value, mode: WriteMode) -> PortResult<Value> {
        let path = self.collection_of(at).await?;
        let mut object = object.clone();
        if at.kind == Kind::ClusterNetworkPolicy.as_str() {
            let version = path.trim_start_matches("/apis/").rsplit_once('/');
            object["apiVersion"] = json!(version.map(|(version, _)| version));
        }
        self.write(at, mode, "POST", path, "application/json", &object)
            .await
    }

    async fn delete(&self, at: &ObjectRef, uid: &str, version: &str) -> PortResult<()> {
        let path = format!("{}/{}", self.collection_of(at).await?, at.name);
        let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": uid, "resourceVersion": version}});
        let what = format!("deletion of {}", display_name(at));
        let body = options.to_string().into_bytes();
        let (call, json) = (CallKind::Write, "application/json");
        let sent = self.call(what, call, "DELETE", path, json, body);
        sent.await.map(drop)
    }

    fn acting_as(&self, account: &ObjectRef) -> Option<Self> {
        let (namespace, name) = (&account.namespace, &account.name);
        Some(Self {
            acts_as: Some(format!("system:serviceaccount:{namespace}:{name}")),
            ..self.clone()
        })
    }

    async fn outlast_creations(&self) {
        let longest = self.transport.timeout() + SERVER_LAG;
        self.transport.wait(longest).await;
    }

    async fn serves(&self, kind: Kind) -> PortResult<bool> {
        Ok(!kind.is_optional() || self.served_version(kind).await?.is_some())
    }

    async fn may(&self, verb: &str, at: &ObjectRef) -> PortResult<bool> {
        let kind = validate_ref(at)?;
        let (namespace, name) = (&at.namespace, &at.name);
        self.is_access_allowed(json!({"namespace": namespace, "verb": verb, "group": kind.group(), "resource": kind.plural(), "name": name})).await
    }
}

/// Percent-encodes a query value.
pub(crate) fn percent_encode(text: &str) -> String {
    /// All but the characters that RFC 3986 calls unreserved.
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests;
