//! Routes and handles API requests.

use super::access::{Credentials, Role};
use super::faults::ApiFaults;
use super::ownership::{self, FieldWriter, Operation};
use super::patch::{self, PatchError};
use super::resource::{ResourcePath, Subresource};
use super::selector::Selector;
use super::status::Status;
use super::{admission, discovery, eviction, page, scale, validation, watch};
use crate::SimCluster;
use crate::objects::{ACTION_ID_ANNOTATION, annotation};
use crate::store::{ObjectKey, ObjectStore};
use crate::truth::SpecWrite;
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::header::{CONTENT_TYPE, USER_AGENT};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Clone)]
pub(super) struct Server {
    pub cluster: Arc<Mutex<SimCluster>>,
    pub credentials: Arc<Credentials>,
    pub faults: ApiFaults,
}

impl Server {
    /// Locks the cluster. Ignores mutex poisoning, because no request holds the lock across an
    /// await and the store is consistent between its operations.
    pub fn lock(&self) -> MutexGuard<'_, SimCluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The query of a request.
pub(super) type QueryParameters = HashMap<String, String>;

/// The handler for all paths.
pub(super) async fn serve(
    State(server): State<Server>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    match handle_request(&server, &method, &uri, &headers, &body) {
        Ok(response) => response,
        Err(status) => status.into_response(),
    }
}

fn handle_request(
    server: &Server,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    body: &[u8],
) -> Result<Response, Status> {
    let path = uri.path();
    if matches!(path, "/healthz" | "/livez" | "/readyz") {
        return Ok("ok".into_response());
    }
    let role = server.credentials.authenticate(headers)?;
    if server.faults.has_expired(headers) {
        return Err(Status::unauthorized());
    }
    let role = role.impersonate(headers, server.faults.refuses_impersonation())?;
    if role == Role::Changer {
        // The account appears with its first use, so that other runs keep their UIDs and versions.
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "changer", "namespace": "picket"}});
        _ = server.lock().store.create(account);
    }
    let Query(parameters) = Query::<QueryParameters>::try_from_uri(uri)
        .map_err(|e| Status::bad_request(format!("the query cannot be read: {e}")))?;
    if path == "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews" {
        if method != Method::POST {
            return Err(Status::method_not_allowed());
        }
        return Ok((
            StatusCode::CREATED,
            axum::Json(role.answer_access_review(
                &parse_json_body(body)?,
                server.faults.refuses_impersonation(),
            )?),
        )
            .into_response());
    }
    if method == Method::GET
        && let Some(answer) = discovery::discovery_document(path)
    {
        return Ok(axum::Json(answer).into_response());
    }
    // Simulated pods have no sockets, so the observer's probe asks here.
    if let Some(ip) = path.strip_prefix("/simulated/connect/") {
        let connected = server.lock().accepts_connection(ip);
        let connected = connected.ok_or_else(Status::no_such_path)?;
        return Ok(axum::Json(json!({"connected": connected})).into_response());
    }
    let place = ResourcePath::parse(path).ok_or_else(Status::no_such_path)?;
    let watches = matches!(
        parameters.get("watch").map(String::as_str),
        Some("true" | "1")
    );
    let verb = match (method, &place.name) {
        (&Method::GET, Some(_)) if place.subresource != Some(Subresource::Eviction) => "get",
        (&Method::GET, None) if watches => "watch",
        (&Method::GET, None) => "list",
        (&Method::POST, Some(_)) if place.subresource == Some(Subresource::Eviction) => "create",
        (_, Some(_)) if place.subresource == Some(Subresource::Eviction) => {
            return Err(Status::method_not_allowed());
        }
        (&Method::POST, None) if place.namespace.is_some() || !place.resource.namespaced => {
            "create"
        }
        (&Method::PUT, Some(_)) if place.subresource != Some(Subresource::Status) => "update",
        (&Method::PATCH, Some(_)) => "patch",
        (&Method::DELETE, Some(_)) if place.subresource.is_none() => "delete",
        _ => return Err(Status::method_not_allowed()),
    };
    if !role.is_allowed(verb, place.resource.group, &place.rule_name()) {
        return Err(Status::forbidden(role.user_name(), verb, &place));
    }
    match verb {
        "watch" => watch::start(server, &place, &parameters, headers),
        "list" => page::list_objects(&server.lock().store, &place, &parameters, headers),
        "get" => handle_get(&server.lock().store, &place, headers),
        _ => {
            let write = WriteRequest {
                role,
                place: &place,
                dry_run: is_dry_run(&parameters)?,
                manager: field_manager(&parameters, headers),
            };
            let mut cluster = server.lock();
            let store = &mut cluster.store;
            let object = object_key(&place);
            let before = store.get(&object).cloned();
            let answer = match verb {
                "create" if place.subresource.is_some() => {
                    write.evict(store, &parse_json_body(body)?)
                }
                "create" => write.create(store, parse_json_body(body)?, write.writer()),
                "update" => write.update(store, parse_json_body(body)?),
                "patch" => write.patch(store, headers, &parameters, body),
                _ => write.delete(store, body),
            };
            if let Some((old, new)) = before.zip(store.get(&object))
                && old["spec"] != new["spec"]
            {
                let action_id = annotation(new, ACTION_ID_ANNOTATION).unwrap_or_default();
                let written = SpecWrite {
                    at: store.now(),
                    object,
                    action_id: action_id.to_owned(),
                };
                cluster.spec_writes.push(written);
            }
            answer
        }
    }
}

pub(super) fn parse_json_body(body: &[u8]) -> Result<Value, Status> {
    serde_json::from_slice(body).map_err(|e| {
        Status::bad_request(format!(
            "the body is not JSON, which is all that this server reads: {e}"
        ))
    })
}

/// Returns the `fieldManager` parameter, or else the client's name from its user agent.
fn field_manager(parameters: &QueryParameters, headers: &HeaderMap) -> String {
    let agent = headers
        .get(USER_AGENT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or("unknown");
    let named = parameters
        .get("fieldManager")
        .filter(|name| !name.is_empty());
    named.map_or_else(
        || agent.split('/').next().unwrap_or_default().to_owned(),
        Clone::clone,
    )
}

fn is_dry_run(parameters: &QueryParameters) -> Result<bool, Status> {
    match parameters.get("dryRun").map(String::as_str) {
        None => Ok(false),
        Some("All") => Ok(true),
        Some(other) => Err(Status::bad_request(format!(
            "dryRun: Unsupported value: \"{other}\": supported values: \"All\""
        ))),
    }
}

pub(super) fn parse_selector(parameters: &QueryParameters) -> Result<Selector, Status> {
    let text = |key: &str| parameters.get(key).map(String::as_str);
    Selector::parse(text("labelSelector"), text("fieldSelector"))
}

fn handle_get(
    store: &ObjectStore,
    place: &ResourcePath,
    headers: &HeaderMap,
) -> Result<Response, Status> {
    let object = get_object(store, place)?;
    let shown = match place.subresource {
        Some(Subresource::Scale) => scale::from_deployment(&object),
        _ if page::wants_metadata(headers) => page::to_partial_metadata(&object),
        _ => object,
    };
    Ok(axum::Json(shown).into_response())
}

pub(super) fn object_key(place: &ResourcePath) -> ObjectKey {
    let (namespace, name) = (
        place.namespace.as_deref().unwrap_or_default(),
        place.name.as_deref().unwrap_or_default(),
    );
    ObjectKey::new(
        &place.resource.api_version(),
        place.resource.kind,
        namespace,
        name,
    )
}

pub(super) fn get_object(store: &ObjectStore, place: &ResourcePath) -> Result<Value, Status> {
    let key = object_key(place);
    store
        .get(&key)
        .map(|object| (**object).clone())
        .ok_or_else(|| Status::not_found(place.resource, &key.name))
}

/// Fills in what a real server gives a new Service. A dry run reserves no address, and gets number 0.
fn assign_address(service: &mut Value, number: u64) {
    if let Some(spec) = service["spec"].as_object_mut() {
        let [.., high, low] = number.to_be_bytes();
        let assigned = json!(format!("10.96.{high}.{low}"));
        let address = spec.entry("clusterIP").or_insert(assigned).clone();
        spec.insert("clusterIPs".into(), json!([address]));
        spec.entry("type").or_insert(json!("ClusterIP"));
    }
}

/// One write request.
#[derive(Clone)]
pub(super) struct WriteRequest<'a> {
    pub role: Role,
    pub place: &'a ResourcePath,
    pub dry_run: bool,
    pub manager: String,
}

impl WriteRequest<'_> {
    fn writer(&self) -> FieldWriter<'_> {
        FieldWriter {
            manager: &self.manager,
            operation: Operation::Update,
        }
    }

    fn create(
        &self,
        store: &mut ObjectStore,
        mut object: Value,
        writer: FieldWriter<'_>,
    ) -> Result<Response, Status> {
        let name = self.set_identity(&mut object)?;
        if object["metadata"]["resourceVersion"]
            .as_str()
            .is_some_and(|v| !v.is_empty())
        {
            return Err(Status::bad_request(
                "resourceVersion should not be set on objects to be created",
            ));
        }
        self.update_owners(writer, None, &mut object, None)?;
        if self.place.resource.kind == "Service" {
            assign_address(&mut object, if self.dry_run { 0 } else { store.revision() });
        }
        validation::validate(self.place.resource, &name, None, &object)?;
        self.admit(store, "CREATE", &name, None, Some(&object))?;
        let refused = |error| Status::from_store_error(self.place.resource, error);
        let made = if self.dry_run {
            store.check_create(object).map_err(refused)?
        } else {
            (*store.create(object).map_err(refused)?).clone()
        };
        Ok((StatusCode::CREATED, axum::Json(made)).into_response())
    }

    fn update(&self, store: &mut ObjectStore, mut object: Value) -> Result<Response, Status> {
        let old = get_object(store, self.place)?;
        if self.place.subresource.is_some() {
            return self.rescale(store, &old, &object);
        }
        self.set_identity(&mut object)?;
        self.replace(store, &old, object, self.writer(), None)
    }

    fn patch(
        &self,
        store: &mut ObjectStore,
        headers: &HeaderMap,
        parameters: &QueryParameters,
        body: &[u8],
    ) -> Result<Response, Status> {
        let content_type = headers
            .get(CONTENT_TYPE)
            .and_then(|v| v.to_str().ok())
            .unwrap_or_default();
        let content_type = content_type.split(';').next().unwrap_or_default().trim();
        if content_type == "application/apply-patch+yaml" {
            return self.apply(store, parameters, parse_json_body(body)?);
        }
        let apply: fn(&mut Value, &Value) -> Result<(), PatchError> = match content_type {
            "application/json-patch+json" => patch::json_patch,
            "application/merge-patch+json" => |target, change| {
                json_patch::merge(target, change);
                Ok(())
            },
            "application/strategic-merge-patch+json" => |target, change| {
                patch::strategic_merge_patch(target, change);
                Ok(())
            },
            _ => return Err(Status::unsupported_media_type()),
        };
        let change = parse_json_body(body)?;
        let old = get_object(store, self.place)?;
        let is_scale = self.place.subresource == Some(Subresource::Scale);
        let mut new = if is_scale {
            scale::from_deployment(&old)
        } else {
            old.clone()
        };
        apply(&mut new, &change).map_err(|error| match error {
            PatchError::Malformed(why) => Status::bad_request(why),
            PatchError::DoesNotApply(why) => Status::unprocessable(format!(
                "the server rejected our request due to an error in our request: {why}"
            )),
        })?;
        if is_scale {
            return self.rescale(store, &old, &new);
        }
        self.set_identity(&mut new)?;
        self.replace(store, &old, new, self.writer(), None)
    }

    /// Runs admission on the `Scale` object and stores the change in the Deployment.
    fn rescale(
        &self,
        store: &mut ObjectStore,
        old: &Value,
        written: &Value,
    ) -> Result<Response, Status> {
        let resource = self.place.resource;
        let name = self.place.name.as_deref().unwrap_or_default();
        let new = scale::apply_to(old, written);
        let refused = |error| Status::from_store_error(resource, error);
        let checked = store.check_replace(new.clone()).map_err(refused)?;
        validation::validate(resource, name, Some(old), &new)?;
        self.admit(
            store,
            "UPDATE",
            name,
            Some(&scale::from_deployment(old)),
            Some(&scale::from_deployment(&new)),
        )?;
        let made = if self.dry_run {
            checked
        } else {
            (*store.replace(new).map_err(refused)?).clone()
        };
        Ok(axum::Json(scale::from_deployment(&made)).into_response())
    }

    fn evict(&self, store: &mut ObjectStore, eviction: &Value) -> Result<Response, Status> {
        let pod = get_object(store, self.place)?;
        let name = self.place.name.as_deref().unwrap_or_default();
        self.admit(store, "CREATE", name, None, Some(eviction))?;
        eviction::check_disruption_budgets(store, self.place, &pod)?;
        if !self.dry_run {
            eviction::evict(store, self.place)?;
        }
        let done = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201});
        Ok((StatusCode::CREATED, axum::Json(done)).into_response())
    }

    pub(super) fn admit(
        &self,
        store: &ObjectStore,
        operation: &'static str,
        name: &str,
        old: Option<&Value>,
        new: Option<&Value>,
    ) -> Result<(), Status> {
        let fence = store.get(&ObjectKey::new(
            "v1",
            "ServiceAccount",
            "picket",
            "actuator-fence",
        ));
        let (user, place, fence) = (self.role.user_name(), self.place, fence.map(Arc::as_ref));
        admission::admit(&admission::AdmissionRequest {
            user,
            operation,
            dry_run: self.dry_run,
            place,
            name,
            fence,
            old,
            new,
        })
    }

    fn update_owners(
        &self,
        writer: FieldWriter<'_>,
        old: Option<&Value>,
        new: &mut Value,
        applied: Option<&Value>,
    ) -> Result<(), Status> {
        ownership::update_owners(writer, old, new, applied)
            .map_err(|conflicts| Status::apply_conflict(self.place, &conflicts))
    }

    /// Handles server-side apply. Sets the given fields and keeps omitted ones.
    fn apply(
        &self,
        store: &mut ObjectStore,
        parameters: &QueryParameters,
        mut object: Value,
    ) -> Result<Response, Status> {
        if parameters.get("fieldManager").is_none_or(String::is_empty) {
            return Err(Status::bad_request(
                "PatchOptions.meta.k8s.io \"\" is invalid: fieldManager: Required value: is \
                 required for apply patch",
            ));
        }
        self.set_identity(&mut object)?;
        let force = parameters.get("force").is_some_and(|force| force == "true");
        let writer = FieldWriter {
            operation: Operation::Apply { force },
            ..self.writer()
        };
        let Ok(old) = get_object(store, self.place) else {
            if !self.role.is_allowed(
                "create",
                self.place.resource.group,
                self.place.resource.plural,
            ) {
                return Err(Status::forbidden(
                    self.role.user_name(),
                    "create",
                    self.place,
                ));
            }
            return self.create(store, object, writer);
        };
        let mut new = old.clone();
        patch::strategic_merge_patch(&mut new, &object);
        self.replace(store, &old, new, writer, Some(&object))
    }

    /// Checks conflicts, validation and admission, in the same order as a real server.
    fn replace(
        &self,
        store: &mut ObjectStore,
        old: &Value,
        mut new: Value,
        writer: FieldWriter<'_>,
        applied: Option<&Value>,
    ) -> Result<Response, Status> {
        let resource = self.place.resource;
        if self.place.subresource == Some(Subresource::Status) {
            // A write to the `status` subresource uses only the status and the resource version.
            // All other fields are ignored, including annotations.
            let mut written = std::mem::replace(&mut new, old.clone());
            new["status"] = written["status"].take();
            new["metadata"]["resourceVersion"] = written["metadata"]["resourceVersion"].take();
        } else if resource.has_status {
            new["status"] = old["status"].clone();
            if new["status"].is_null()
                && let Value::Object(map) = &mut new
            {
                map.remove("status");
            }
        }
        let refused = |error| Status::from_store_error(resource, error);
        let name = self.place.name.as_deref().unwrap_or_default();
        store.check_replace(new.clone()).map_err(refused)?;
        self.update_owners(writer, Some(old), &mut new, applied)?;
        let checked = store.check_replace(new.clone()).map_err(refused)?;
        validation::validate(resource, name, Some(old), &new)?;
        validation::check_volume_expansion(store, resource, name, old, &new)?;
        self.admit(store, "UPDATE", name, Some(old), Some(&new))?;
        let made = if self.dry_run {
            checked
        } else {
            (*store.replace(new).map_err(refused)?).clone()
        };
        Ok(axum::Json(made).into_response())
    }

    /// Sets the object's type, namespace and name from the path, and returns the name. Rejects an
    /// object that contradicts the path.
    fn set_identity(&self, object: &mut Value) -> Result<String, Status> {
        let (resource, api_version) = (self.place.resource, self.place.resource.api_version());
        if !object.is_object() || !(object["metadata"].is_object() || object["metadata"].is_null())
        {
            return Err(Status::bad_request(
                "the body is not an object of Kubernetes",
            ));
        }
        for (field, wanted) in [
            ("kind", resource.kind),
            ("apiVersion", api_version.as_str()),
        ] {
            match object[field].as_str() {
                Some(requested) if requested != wanted => {
                    return Err(Status::bad_request(format!(
                        "{field} in the body is {requested}, the path is of {wanted}"
                    )));
                }
                _ => object[field] = json!(wanted),
            }
        }
        let namespace = self.place.namespace.clone().unwrap_or_default();
        match object["metadata"]["namespace"].as_str() {
            Some(requested) if requested != namespace => {
                return Err(Status::bad_request(format!(
                    "the namespace of the provided object does not match the namespace sent on \
                     the request ({requested}, {namespace})"
                )));
            }
            _ if resource.namespaced => object["metadata"]["namespace"] = json!(namespace),
            _ => {}
        }
        let requested = object["metadata"]["name"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        match &self.place.name {
            Some(name) if !requested.is_empty() && requested != *name => {
                Err(Status::bad_request(format!(
                    "the name of the object ({requested}) does not match the name on the URL \
                     ({name})"
                )))
            }
            Some(name) => {
                object["metadata"]["name"] = json!(name);
                Ok(name.clone())
            }
            None if requested.is_empty() => Err(Status::invalid(
                resource,
                "",
                "metadata.name",
                "Required value: name is required",
            )),
            None => Ok(requested),
        }
    }
}
