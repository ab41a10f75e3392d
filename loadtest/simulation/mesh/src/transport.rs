//! The simulated connection to the cluster's API server. Requests are delayed and lost, and a write
//! may land after its caller has stopped waiting.
//!
//! This module also records which writes landed, independently of what any role reports.

mod steps;

use crate::planted::{self, Fault};
use crate::site::{AcceptedWrite, SimClusterEnvironment};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::header::AUTHORIZATION;
use axum::http::{Method, Request};
use picket_coordinator_simulation::actors::fleet::LandedWrite;
use picket_coordinator_simulation::executor::{self, NO_HOST_NODE};
use picket_coordinator_simulation::{FindingKind, SimEvent, World};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::invariants::Invariant;
use picket_core::outcome::ObjectRef;
use picket_core::scope::FencingToken;
use picket_kubernetes::{ACTION_ID, ApiTransport, FENCING_TOKEN, RequestError};
use picket_loadtest::kubernetes_api::{self, ApiTokens};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tower::ServiceExt as _;

/// Deadline of a call.
pub const CALL_DEADLINE_MS: u64 = 1_500;
const BODY_BYTES_MAX: usize = 64 << 20;
/// How long a pod must have been ready before Picket can be expected to know about it. The
/// coordinator grants a claim on cluster facts that are at most 10 s old, and the write follows
/// within 20 s.
const POD_READINESS_KNOWN_AFTER_MS: i64 = 30_000;
/// The resources that the observer cannot list with the RBAC roles of older Picket releases.
const RESOURCES_FORBIDDEN_BY_OLD_RBAC: [&str; 4] = [
    "/services",
    "/validatingwebhookconfigurations",
    "/mutatingwebhookconfigurations",
    "/apiservices",
];

/// Lists that are always empty, because the simulated cluster has only Deployments. They are
/// answered immediately, so that injected faults hit the other requests.
const ALWAYS_EMPTY_RESOURCE_LISTS: [&str; 4] = [
    "/statefulsets",
    "/daemonsets",
    "/rollouts",
    "/controllerrevisions",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiAccessLevel {
    Read,
    Write,
}

/// One observer's or actuator's connection to the simulated API server.
#[derive(Clone)]
pub struct SimTransport {
    world: Arc<World>,
    pub site: Arc<SimClusterEnvironment>,
    router: Router,
    bearer: &'static str,
    rng: Arc<Mutex<ChaCha8Rng>>,
    /// The last write that was sent. One of the deliberate bugs sends it again.
    sent: Arc<Mutex<Option<Request<Vec<u8>>>>>,
}

fn lock<T>(what: &Mutex<T>) -> MutexGuard<'_, T> {
    what.lock().unwrap_or_else(PoisonError::into_inner)
}

fn clone_request(request: &Request<Vec<u8>>) -> Request<Vec<u8>> {
    let mut copied = Request::new(request.body().clone());
    *copied.method_mut() = request.method().clone();
    *copied.uri_mut() = request.uri().clone();
    *copied.headers_mut() = request.headers().clone();
    copied
}

impl SimTransport {
    pub fn new(
        world: &Arc<World>,
        site: &Arc<SimClusterEnvironment>,
        credentials: ApiAccessLevel,
        seed: u64,
    ) -> Self {
        let tokens = ApiTokens {
            read: "read".into(),
            write: "write".into(),
        };
        Self {
            world: world.clone(),
            site: site.clone(),
            router: kubernetes_api::router_with_admin(site.sim.clone(), tokens, "admin".into()),
            bearer: match credentials {
                ApiAccessLevel::Read => "Bearer read",
                ApiAccessLevel::Write => "Bearer write",
            },
            rng: Arc::new(Mutex::new(ChaCha8Rng::seed_from_u64(seed))),
            sent: Arc::default(),
        }
    }

    fn with_rng<T>(&self, draw: impl FnOnce(&mut ChaCha8Rng) -> T) -> T {
        draw(&mut lock(&self.rng))
    }

    /// Decides at random whether to inject the fault now, and counts it if so. Returns false once
    /// fault injection has ended.
    fn should_inject_fault(&self, probability: f64, event: SimEvent) -> bool {
        let injected = self.with_rng(|rng| rng.random_bool(probability))
            && self.world.history().healed_ms.is_none();
        if injected {
            self.world.history().count_event(event);
        }
        injected
    }

    /// Passes the request to the API server.
    async fn deliver_to_api_server(
        &self,
        request: Request<Vec<u8>>,
    ) -> Result<Value, RequestError> {
        let (mut parts, body) = request.into_parts();
        if let Ok(bearer) = self.bearer.parse() {
            parts.headers.insert(AUTHORIZATION, bearer);
        }
        // The router always returns a response; errors have a status.
        let Ok(response) = self
            .router
            .clone()
            .oneshot(Request::from_parts(parts, Body::from(body)))
            .await;
        let code = response.status().as_u16();
        let bytes = to_bytes(response.into_body(), BODY_BYTES_MAX)
            .await
            .map_err(|e| RequestError::Unknown(e.to_string()))?;
        let mut answer: Value =
            serde_json::from_slice(&bytes).map_err(|e| RequestError::Unknown(e.to_string()))?;
        if code < 400 {
            steps::plant_in_answer(&mut answer);
            return Ok(answer);
        }
        if code == 409 {
            self.world.history().count_event(SimEvent::WriteConflicted);
        }
        Err(RequestError::Status {
            code,
            message: answer["message"].as_str().unwrap_or_default().into(),
        })
    }

    /// Records a write that landed, based on the server's answer.
    fn record_write(&self, body: &Value, answer: &Value) {
        let asked = |key: &str| {
            body.pointer(&format!("/metadata/annotations/{}", key.replace('/', "~1")))
                .and_then(Value::as_str)
        };
        let Some(entry) = asked(ACTION_ID).map(EntryId::from) else {
            return;
        };
        let text = |pointer: &str| {
            answer
                .pointer(pointer)
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        let object = ObjectRef {
            kind: text("/kind"),
            namespace: text("/metadata/namespace"),
            name: text("/metadata/name"),
        };
        let token = asked(FENCING_TOKEN)
            .and_then(|token| token.parse().ok())
            .map(FencingToken);
        let on_version = body
            .pointer("/metadata/resourceVersion")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();
        self.world.trace(format_args!(
            "{entry} lands on {object:?} version {on_version} token {token:?}"
        ));
        let landed = LandedWrite {
            entry: entry.clone(),
            token: token.unwrap_or_default(),
            service: ServiceId::new(
                self.site.name.as_str(),
                &object.namespace,
                &format!("{}:{}", object.kind, object.name),
            ),
            at_ms: executor::elapsed_ms(),
            index: self.world.history().newest_index(),
            is_repeated_creation: false,
        };
        self.world.fake_cluster().landed.push(landed);
        self.world.history().count_event(SimEvent::ActLanded);
        let leaves_no_ready_pod = object.kind == "Deployment"
            && self.site.cluster().loses_every_ready_pod(
                &object.namespace,
                &object.name,
                body,
                POD_READINESS_KNOWN_AFTER_MS,
            );
        self.site.writes().push(AcceptedWrite {
            entry,
            object,
            uid: text("/metadata/uid"),
            on_version,
            leaves_no_ready_pod,
        });
    }

    /// Checks I3: every write with an action id must have a fencing token.
    fn check_token(&self, body: &mut Value) {
        let Some(annotations) = body
            .pointer_mut("/metadata/annotations")
            .and_then(Value::as_object_mut)
        else {
            return;
        };
        if !annotations.contains_key(ACTION_ID) {
            return;
        }
        if planted::is_planted(Fault::TokenNotStamped) {
            annotations.remove(FENCING_TOKEN);
        }
        if annotations.get(FENCING_TOKEN).is_none_or(Value::is_null) {
            let entry = annotations
                .get(ACTION_ID)
                .map(Value::to_string)
                .unwrap_or_default();
            self.world.history().add_finding(
                FindingKind::Invariant(Invariant::I3),
                format!("the write of {entry} was sent without a token"),
            );
        }
    }

    async fn write(&self, request: Request<Vec<u8>>) -> Result<Value, RequestError> {
        *lock(&self.sent) = Some(clone_request(&request));
        let (mut parts, bytes) = request.into_parts();
        let mut body: Value =
            serde_json::from_slice(&bytes).map_err(|e| RequestError::NotSent(e.to_string()))?;
        self.check_token(&mut body);
        steps::plant_in_request(&mut body);
        // The body may have another length now.
        parts.headers.remove(axum::http::header::CONTENT_LENGTH);
        let is_action = body["metadata"]["annotations"][ACTION_ID].is_string();
        let late_share = if is_action && self.site.slow_actions {
            0.5
        } else {
            0.08
        };
        let late = self.should_inject_fault(late_share, SimEvent::WriteLate);
        let delay_ms = self.with_rng(|rng| {
            if late {
                rng.random_range(CALL_DEADLINE_MS..9_000)
            } else {
                rng.random_range(1..80)
            }
        });
        let lost = self.should_inject_fault(0.08, SimEvent::AnswerLost);
        let (sender, answer) = oneshot::channel();
        let transport = self.clone();
        executor::spawn_on_node(NO_HOST_NODE, async move {
            executor::sleep_ms(delay_ms).await;
            let request = Request::from_parts(parts, body.to_string().into_bytes());
            let answered = if transport.world.options.has_plans {
                transport.deliver_step(request, &body).await
            } else {
                let answered = transport.deliver_to_api_server(request).await;
                answered.inspect(|answer| transport.record_write(&body, answer))
            };
            if !lost {
                _ = sender.send(answered);
            }
        });
        self.within_deadline(async {
            answer
                .await
                .unwrap_or(Err(RequestError::Unknown("the connection was lost".into())))
        })
        .await
    }

    async fn within_deadline(
        &self,
        answer: impl Future<Output = Result<Value, RequestError>>,
    ) -> Result<Value, RequestError> {
        tokio::select! {
            biased;
            answer = answer => answer,
            () = executor::sleep_ms(CALL_DEADLINE_MS) => Err(RequestError::TimedOut),
        }
    }

    /// Sends the last write again, without a version condition.
    pub async fn resend_last_write(&self) -> Result<Value, RequestError> {
        let Some(request) = lock(&self.sent).as_ref().map(clone_request) else {
            return Err(RequestError::NotSent("nothing was sent".into()));
        };
        let (mut parts, bytes) = request.into_parts();
        let mut body: Value =
            serde_json::from_slice(&bytes).map_err(|e| RequestError::NotSent(e.to_string()))?;
        if let Some(metadata) = body.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("resourceVersion");
        }
        parts.headers.remove(axum::http::header::CONTENT_LENGTH);
        let answer = self
            .deliver_to_api_server(Request::from_parts(parts, body.to_string().into_bytes()))
            .await?;
        self.record_write(&body, &answer);
        Ok(answer)
    }
}

impl ApiTransport for SimTransport {
    async fn wait(&self, duration: Duration) {
        if !planted::is_planted(Fault::CreationNotDrained) {
            executor::sleep_ms(duration.as_millis() as u64).await;
        }
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(CALL_DEADLINE_MS)
    }

    async fn send(&self, request: Request<Vec<u8>>) -> Result<Value, RequestError> {
        if ALWAYS_EMPTY_RESOURCE_LISTS
            .iter()
            .any(|list| request.uri().path().ends_with(list))
        {
            return self.deliver_to_api_server(request).await;
        }
        if self.should_inject_fault(0.01, SimEvent::ApiUnreachable) {
            return Err(RequestError::NotSent("simulated".into()));
        }
        if self.site.old_roles
            && RESOURCES_FORBIDDEN_BY_OLD_RBAC
                .iter()
                .any(|list| request.uri().path().ends_with(list))
        {
            return Err(RequestError::Status {
                code: 403,
                message: "forbidden by the roles of an older release".into(),
            });
        }
        let is_dry_run = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("dryRun"));
        let is_access_review = request.uri().path().ends_with("/selfsubjectaccessreviews");
        if request.method() != Method::GET && !is_dry_run && !is_access_review {
            return self.write(request).await;
        }
        let slow = self.should_inject_fault(0.02, SimEvent::AnswerLost);
        let delay_ms = self.with_rng(|rng| {
            if slow {
                rng.random_range(CALL_DEADLINE_MS..4_000)
            } else {
                rng.random_range(1..40)
            }
        });
        self.within_deadline(async {
            executor::sleep_ms(delay_ms).await;
            self.deliver_to_api_server(request).await
        })
        .await
    }
}
