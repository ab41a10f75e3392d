//! A mock of the Azure Resource Manager, based on its public documents: ETags that change
//! with each write, `If-Match`, long-running operations and conflicts with them,
//! throttling, and a login endpoint.

use crate::gate::FaultInjector;
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

pub struct MockAzureApi {
    pub url: String,
    pub gate: FaultInjector,
    state: Mutex<MockState>,
}

#[derive(Default)]
struct MockState {
    resources: BTreeMap<String, Value>,
    /// Number of polls until the resource's operation has finished; 0 if none is in progress.
    pending: BTreeMap<String, u32>,
    versions: u64,
    changes: BTreeMap<String, u64>,
    logins: u64,
    /// Number of polls that an operation takes.
    length: u32,
    ends_badly: bool,
    may_write: bool,
    throttled: bool,
}

impl MockAzureApi {
    pub async fn start() -> Arc<Self> {
        picket_tls::install();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let inner = MockState {
            length: 1,
            may_write: true,
            ..MockState::default()
        };
        let url = format!("http://{}", listener.local_addr().unwrap());
        let arm = Arc::new(Self {
            url,
            gate: FaultInjector::default(),
            state: Mutex::new(inner),
        });
        let app = axum::Router::new().fallback(handle).with_state(arm.clone());
        tokio::spawn(axum::serve(listener, app).into_future());
        arm
    }

    /// Creates a resource as a user outside Picket would.
    pub fn put(&self, path: &str, body: Value) {
        let mut inner = self.state.lock().unwrap();
        inner.resources.insert(path.to_owned(), body);
        inner.bump_etag(path);
    }

    /// Changes a resource as a user outside Picket would.
    pub fn modify_resource(&self, path: &str, change: impl FnOnce(&mut Value)) {
        let mut inner = self.state.lock().unwrap();
        change(inner.resources.get_mut(path).unwrap());
        inner.bump_etag(path);
    }

    pub fn read(&self, path: &str) -> Value {
        self.state.lock().unwrap().resources[path].clone()
    }

    pub fn remove(&self, path: &str) {
        self.state.lock().unwrap().resources.remove(path);
    }

    /// Returns how often a request changed the size.
    pub fn size_change_count(&self, path: &str) -> u64 {
        let inner = self.state.lock().unwrap();
        inner.changes.get(path).copied().unwrap_or(0)
    }

    pub fn login_count(&self) -> u64 {
        self.state.lock().unwrap().logins
    }

    pub fn set_operation_outcome(&self, answers: u32, ends_badly: bool) {
        let mut inner = self.state.lock().unwrap();
        (inner.length, inner.ends_badly) = (answers, ends_badly);
    }

    pub fn set_write_permission(&self, may: bool) {
        self.state.lock().unwrap().may_write = may;
    }

    pub fn set_throttled(&self, throttled: bool) {
        self.state.lock().unwrap().throttled = throttled;
    }

    fn serve(&self, method: &Method, uri: &Uri, headers: &HeaderMap, body: &Bytes) -> Response {
        let path = uri.path();
        let mut inner = self.state.lock().unwrap();
        if let Some(tenant) = path.strip_suffix("/oauth2/v2.0/token") {
            return inner.handle_login(tenant, body);
        }
        let token = headers.get("authorization");
        let is_issued =
            |login| token.is_some_and(|token| *token == format!("Bearer token-{login}"));
        if !(1..=inner.logins).any(is_issued) {
            return error_response(401, "InvalidAuthenticationToken");
        }
        if inner.throttled {
            let error = error_response(429, "TooManyRequests");
            return ([("retry-after", "7")], error).into_response();
        }
        if let Some(of) = path.strip_prefix("/operations") {
            return inner.poll_operation(of);
        }
        if let Some(of) = path.strip_suffix("/providers/Microsoft.Authorization/permissions") {
            assert!(inner.resources.contains_key(of));
            let actions = if inner.may_write {
                json!(["*"])
            } else {
                json!(["*/read"])
            };
            return Json(json!({"value": [{"actions": actions, "notActions": []}]}))
                .into_response();
        }
        let asked = uri.query().unwrap_or_default();
        let expected = if path.contains("agentPools") {
            "api-version=2025-05-01"
        } else {
            "api-version=2024-07-01"
        };
        assert_eq!(asked, expected);
        if !inner.resources.contains_key(path) {
            return error_response(404, "ResourceNotFound");
        }
        match *method {
            Method::GET => {
                // Each read advances the operation in progress.
                inner.advance_operation(path);
                Json(inner.resources[path].clone()).into_response()
            }
            Method::PUT | Method::PATCH => {
                let condition = headers.get("if-match").expect("every write is conditional");
                let body = serde_json::from_slice(body).unwrap();
                inner.write(&self.url, path, method, condition.to_str().unwrap(), &body)
            }
            _ => error_response(405, "MethodNotAllowed"),
        }
    }
}

impl MockState {
    fn handle_login(&mut self, tenant: &str, body: &Bytes) -> Response {
        let form: BTreeMap<_, _> = form_urlencoded::parse(body).into_owned().collect();
        assert_eq!(tenant, "/tenant");
        assert_eq!(form["client_id"], "client");
        assert_eq!(form["grant_type"], "client_credentials");
        assert!(form["scope"].ends_with("/.default"));
        let proven = match form.get("client_assertion") {
            Some(assertion) => {
                form["client_assertion_type"]
                    == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
                    && assertion == "hush"
            }
            None => form
                .get("client_secret")
                .is_some_and(|secret| secret == "hush"),
        };
        if !proven {
            return error_response(401, "invalid_client");
        }
        self.logins += 1;
        Json(json!({"token_type": "Bearer", "expires_in": 3599, "access_token": format!("token-{}", self.logins)})).into_response()
    }

    fn poll_operation(&mut self, path: &str) -> Response {
        self.advance_operation(path);
        let failed = provisioning_state(&self.resources[path]) == "Failed";
        let body = match (self.pending.get(path).is_some_and(|left| *left > 0), failed) {
            (true, _) => json!({"status": "InProgress"}),
            (false, false) => json!({"status": "Succeeded"}),
            (false, true) => {
                json!({"status": "Failed", "error": {"code": "QuotaExceeded", "message": "as the test wants it"}})
            }
        };
        ([("retry-after", "0")], Json(body)).into_response()
    }

    fn write(
        &mut self,
        url: &str,
        path: &str,
        method: &Method,
        condition: &str,
        body: &Value,
    ) -> Response {
        if self.pending.get(path).is_some_and(|left| *left > 0) {
            return error_response(409, "OperationNotAllowed");
        }
        let pool = path.contains("agentPools");
        let standing = self.resources[path].clone();
        if etag(&standing) != condition {
            return error_response(
                412,
                if pool {
                    "EtagMismatch"
                } else {
                    "ConditionNotMet"
                },
            );
        }
        let mut made = standing.clone();
        match (pool, method) {
            (true, &Method::PUT) => {
                let given = body["properties"].as_object().unwrap();
                assert!(
                    !given.contains_key("provisioningState") && !given.contains_key("eTag"),
                    "a PUT must not contain read-only properties: {body}"
                );
                assert_eq!(
                    given["vmSize"], standing["properties"]["vmSize"],
                    "a PUT must repeat the unchanged properties"
                );
                let properties = made["properties"].as_object_mut().unwrap();
                properties.extend(given.clone());
            }
            (false, &Method::PATCH) => {
                for (name, value) in body.as_object().unwrap() {
                    made[name] = value.clone();
                }
            }
            _ => return error_response(405, "MethodNotAllowed"),
        }
        if instance_count(&made) != instance_count(&standing) {
            *self.changes.entry(path.to_owned()).or_default() += 1;
        }
        made["properties"]["provisioningState"] = json!("Updating");
        self.resources.insert(path.to_owned(), made);
        self.bump_etag(path);
        self.pending.insert(path.to_owned(), self.length);
        let headers = [
            ("azure-asyncoperation", format!("{url}/operations{path}")),
            ("retry-after", "0".to_owned()),
        ];
        let status = if pool {
            StatusCode::OK
        } else {
            StatusCode::ACCEPTED
        };
        (status, headers, Json(self.resources[path].clone())).into_response()
    }

    /// Advances an operation by one step.
    fn advance_operation(&mut self, path: &str) {
        let Some(left) = self.pending.get_mut(path).filter(|left| **left > 0) else {
            return;
        };
        *left -= 1;
        if *left == 0 {
            let end = if self.ends_badly {
                "Failed"
            } else {
                "Succeeded"
            };
            if let Some(resource) = self.resources.get_mut(path) {
                resource["properties"]["provisioningState"] = json!(end);
            }
        }
    }

    fn bump_etag(&mut self, path: &str) {
        self.versions += 1;
        let version = json!(format!("\"{}\"", self.versions));
        let resource = self.resources.get_mut(path).unwrap();
        if path.contains("agentPools") {
            resource["properties"]["eTag"] = version;
        } else {
            resource["etag"] = version;
        }
    }
}

fn provisioning_state(resource: &Value) -> &str {
    resource["properties"]["provisioningState"]
        .as_str()
        .unwrap_or_default()
}

fn etag(resource: &Value) -> &str {
    resource["properties"]["eTag"]
        .as_str()
        .or_else(|| resource["etag"].as_str())
        .unwrap()
}

pub fn instance_count(resource: &Value) -> u64 {
    resource["properties"]["count"]
        .as_u64()
        .or_else(|| resource["sku"]["capacity"].as_u64())
        .unwrap()
}

fn error_response(status: u16, code: &str) -> Response {
    let body = json!({"error": {"code": code, "message": "as the test wants it"}});
    (StatusCode::from_u16(status).unwrap(), Json(body)).into_response()
}

async fn handle(
    State(arm): State<Arc<MockAzureApi>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let task = tokio::spawn(async move {
        let served = async { arm.serve(&method, &uri, &headers, &body) };
        // Logins get no faults and do not count as calls, because only an executor without a cached
        // token sends one.
        if uri.path().ends_with("/token") {
            return served.await;
        }
        arm.gate.handle(served, error_response).await
    });
    task.await.expect("the resource manager answers")
}
