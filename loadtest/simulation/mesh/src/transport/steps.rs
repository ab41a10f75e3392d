//! Delivers the writes of a run with restores, and records from the API server's own changes what
//! they did.

use super::{CALL_DEADLINE_MS, SimTransport, clone_request};
use crate::planted::{self, Fault};
use crate::restores::people::{interfere, key_of};
use crate::site::AcceptedWrite;
use axum::http::{Method, Request};
use picket_coordinator_simulation::SimEvent;
use picket_coordinator_simulation::actors::fleet::{LandedWrite, object_id};
use picket_coordinator_simulation::executor::{self, NO_HOST_NODE};
use picket_core::change::ChangedObject;
use picket_core::ids::EntryId;
use picket_core::outcome::ObjectRef;
use picket_core::scope::FencingToken;
use picket_kubernetes::{ACTION_ID, FENCING_TOKEN, RequestError};
use picket_loadtest::objects::annotation;
use picket_loadtest::store::{ChangeType, ObjectKey, StoreEvent};
use rand::RngExt as _;
use serde_json::Value;

const IMPERSONATION: &str = "impersonate-user";
/// The longest time between the admission of a creation and its storage. The executor assumes its
/// deadline and three seconds.
const STORED_AFTER_MS_MAX: u64 = CALL_DEADLINE_MS + 2_900;
/// A copy of a request can arrive after the undo of its step.
const COPY_AFTER_MS_MAX: u64 = 30_000;
/// What the server's answers show as the UID of every Service under [`Fault::UidIgnored`].
const ANY_UID: &str = "any";

fn target_of(request: &Request<Vec<u8>>, body: &Value) -> Option<ObjectKey> {
    let mut path = request
        .uri()
        .path()
        .split('/')
        .skip_while(|part| *part != "namespaces");
    let kind = match path.nth(2)? {
        "configmaps" => "ConfigMap",
        "services" => "Service",
        "deployments" => "Deployment",
        _ => return None,
    };
    let name = path.next().or_else(|| body["metadata"]["name"].as_str())?;
    Some(key_of(kind, name))
}

pub(super) fn plant_in_request(body: &mut Value) {
    let Some(preconditions) = body.get_mut("preconditions").and_then(Value::as_object_mut) else {
        return;
    };
    if planted::is_planted(Fault::DeletionUnconditional) {
        preconditions.clear();
    } else if planted::is_planted(Fault::UidIgnored) {
        preconditions.remove("uid");
    }
}

pub(super) fn plant_in_answer(answer: &mut Value) {
    if planted::is_planted(Fault::UidIgnored) && answer["kind"] == "Service" {
        answer["metadata"]["uid"] = ANY_UID.into();
    }
}

impl SimTransport {
    /// Sometimes the network delivers a write again, or the object's owner is just ahead of it.
    pub(super) async fn deliver_step(
        &self,
        request: Request<Vec<u8>>,
        body: &Value,
    ) -> Result<Value, RequestError> {
        let Some(key) = target_of(&request, body) else {
            return self.deliver_to_api_server(request).await;
        };
        if request.headers().contains_key(IMPERSONATION) {
            if self.should_inject_fault(0.4, SimEvent::MessageDoubled) {
                let (transport, copy, key) = (self.clone(), clone_request(&request), key.clone());
                let delay_ms = self.with_rng(|rng| rng.random_range(1..COPY_AFTER_MS_MAX));
                executor::spawn_on_node(NO_HOST_NODE, async move {
                    executor::sleep_ms(delay_ms).await;
                    _ = transport.admit_and_store(copy, &key).await;
                });
            }
            let share = if request.method() == Method::DELETE {
                0.3
            } else {
                0.05
            };
            if self.should_inject_fault(share, SimEvent::ForeignChange) {
                let draw = self.with_rng(|rng| rng.random_range(0..3));
                self.world
                    .trace(format_args!("another writer changes {key}, kind {draw}"));
                interfere(&mut self.site.cluster().store, &key, draw);
            }
        }
        self.admit_and_store(request, &key).await
    }

    /// Only a creation has no precondition that the storage checks, so only there does it matter that
    /// admission comes first.
    async fn admit_and_store(
        &self,
        mut request: Request<Vec<u8>>,
        key: &ObjectKey,
    ) -> Result<Value, RequestError> {
        let mut server = self.clone();
        if request.method() == Method::POST {
            if !planted::is_planted(Fault::CreationUnfenced) {
                let mut admission = clone_request(&request);
                let dry_run = format!("{}&dryRun=All", request.uri()).parse();
                *admission.uri_mut() = dry_run.expect("a valid query stays valid");
                self.deliver_to_api_server(admission).await?;
            }
            if self.should_inject_fault(0.1, SimEvent::WriteLate) {
                let delay_ms = CALL_DEADLINE_MS..STORED_AFTER_MS_MAX;
                executor::sleep_ms(self.with_rng(|rng| rng.random_range(delay_ms))).await;
            }
            request.headers_mut().remove(IMPERSONATION);
            server.bearer = "Bearer admin";
        }
        let (revision, old) = {
            let store = &self.site.cluster().store;
            (store.revision(), store.get(key).cloned())
        };
        // The simulated server never waits, so no other task writes meanwhile.
        let answer = server.deliver_to_api_server(request).await;
        let events = self.site.cluster().store.events_after(revision);
        for event in events.unwrap_or_default() {
            self.record_step(&event, old.as_deref().unwrap_or(&Value::Null));
        }
        answer
    }

    /// Stamps and fences change no content, and are left out.
    fn record_step(&self, event: &StoreEvent, old: &Value) {
        let new = &*event.object;
        let is_same = |field: &str| old[field] == new[field];
        if event.change == ChangeType::Modified && is_same("spec") && is_same("data") {
            return;
        }
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let entry = EntryId::from(annotation(new, ACTION_ID).unwrap_or_default());
        let token = annotation(new, FENCING_TOKEN).and_then(|token| token.parse().ok());
        let object = ChangedObject {
            kind: event.key.kind.clone(),
            namespace: event.key.namespace.clone(),
            name: event.key.name.clone(),
            uid: text(&new["metadata"]["uid"]),
        };
        let change = event.change;
        self.world
            .trace(format_args!("{entry} lands on {object:?}: {change:?}"));
        let is_repeated = self.site.writes().iter().any(|write| write.entry == entry);
        let landed = LandedWrite {
            entry: entry.clone(),
            token: token.map(FencingToken).unwrap_or_default(),
            service: object_id(&object),
            at_ms: executor::elapsed_ms(),
            index: self.world.history().newest_index(),
            is_repeated_creation: is_repeated && change == ChangeType::Added,
        };
        self.world.fake_cluster().landed.push(landed);
        self.world.history().count_event(SimEvent::ActLanded);
        self.site.writes().push(AcceptedWrite {
            entry,
            object: ObjectRef {
                kind: object.kind,
                namespace: object.namespace,
                name: object.name,
            },
            uid: object.uid,
            on_version: text(&old["metadata"]["resourceVersion"]),
            leaves_no_ready_pod: false,
        });
    }
}
