//! Calls etcd's v3 API through its JSON gateway.

use super::request::{CallError, LockHolderKey, LockOwner, Request, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use picket_adapters::outer_lock::LockServerAccess;
use serde_json::{Value, json};
use std::sync::{Mutex, PoisonError};

const RESPONSE_MAX_BYTES: usize = 1 << 20;

pub(super) struct JsonClient {
    http: reqwest::Client,
    account: Option<(String, String)>,
    token: Mutex<Option<String>>,
}

impl JsonClient {
    pub fn new(access: &LockServerAccess) -> Result<Self, String> {
        let mut builder = picket_http::client().no_proxy().http1_only();
        if let Some(pem) = &access.ca_pem {
            builder = builder.tls_certs_only(picket_http::ca_certificates(pem)?);
        }
        if let Some((certificate, key)) = &access.identity_pem {
            let pem = [certificate.as_slice(), b"\n", key].concat();
            builder = builder.identity(
                reqwest::Identity::from_pem(&pem)
                    .map_err(|error| format!("invalid client certificate: {error}"))?,
            );
        }
        Ok(Self {
            http: builder.build().map_err(picket_http::describe_error)?,
            account: access.account.clone(),
            token: Mutex::default(),
        })
    }

    pub async fn call(
        &self,
        endpoint: &str,
        key: &LockHolderKey<'_>,
        request: Request,
    ) -> Result<Response, CallError> {
        let (path, body) = encode_request(key, request);
        self.post_authenticated(endpoint, path, &body)
            .await
            .map(|response| decode_response(&response))
    }

    async fn post_authenticated(
        &self,
        endpoint: &str,
        path: &str,
        body: &Value,
    ) -> Result<Value, CallError> {
        let Some((name, password)) = &self.account else {
            return self.post(endpoint, path, body, None).await;
        };
        let token = self
            .token
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if let Some(token) = token {
            match self.post(endpoint, path, body, Some(&token)).await {
                Err(error) if error.is_expired_token() => {}
                result => return result,
            }
        }
        let credentials = json!({ "name": name, "password": password });
        let response = self
            .post(endpoint, "/v3/auth/authenticate", &credentials, None)
            .await?;
        let token = response["token"].as_str().unwrap_or_default();
        *self.token.lock().unwrap_or_else(PoisonError::into_inner) = Some(token.to_owned());
        self.post(endpoint, path, body, Some(token)).await
    }

    async fn post(
        &self,
        endpoint: &str,
        path: &str,
        body: &Value,
        token: Option<&str>,
    ) -> Result<Value, CallError> {
        let no_response = |why: String| CallError::NoResponse(format!("{endpoint}: {why}"));
        let mut request = self.http.post(format!("{endpoint}{path}")).json(body);
        if let Some(token) = token {
            request = request.header(reqwest::header::AUTHORIZATION, token);
        }
        let response = picket_http::send(request, RESPONSE_MAX_BYTES)
            .await
            .map_err(|error| no_response(picket_http::describe_error(error)))?;
        if response.is_truncated {
            return Err(no_response(format!(
                "the response to {path} is longer than {RESPONSE_MAX_BYTES} bytes"
            )));
        }
        let unreadable = || {
            no_response(format!(
                "status {} without JSON; is this etcd 3.4 or later?",
                response.status
            ))
        };
        let body: Value = serde_json::from_slice(&response.body).map_err(|_| unreadable())?;
        // For streaming calls, etcd nests the error in the field `error`.
        let error = [&body, &body["error"]]
            .into_iter()
            .find(|error| !error["code"].is_null() || !error["grpc_code"].is_null());
        match error {
            Some(error) => {
                let code = error["code"]
                    .as_i64()
                    .or_else(|| error["grpc_code"].as_i64())
                    .unwrap_or_default();
                Err(CallError::Status {
                    code,
                    message: error["message"]
                        .as_str()
                        .unwrap_or("no reason given")
                        .to_owned(),
                })
            }
            None if response.is_success() => Ok(body),
            None => Err(unreadable()),
        }
    }
}

/// Returns the path and the body of a request.
fn encode_request(key: &LockHolderKey<'_>, request: Request) -> (&'static str, Value) {
    let (prefix, end) = (BASE64.encode(&key.prefix), BASE64.encode(key.range_end()));
    let (lease, holder, key) = (
        key.lease.to_string(),
        BASE64.encode(key.holder),
        BASE64.encode(&key.key),
    );
    match request {
        Request::ReadOwner => (
            "/v3/kv/range",
            json!({
                "key": prefix, "range_end": end,
                "limit": "1", "sort_order": "ASCEND", "sort_target": "CREATE",
            }),
        ),
        Request::GrantLease { ttl_s } => (
            "/v3/lease/grant",
            json!({ "ID": lease, "TTL": ttl_s.to_string() }),
        ),
        Request::RenewLease => ("/v3/lease/keepalive", json!({ "ID": lease })),
        Request::RevokeLease => ("/v3/lease/revoke", json!({ "ID": lease })),
        Request::CreateKey => {
            let is_free = json!({
                "target": "CREATE", "result": "EQUAL", "create_revision": "0",
                "key": prefix, "range_end": end,
            });
            let put = json!({ "request_put": { "key": key, "value": holder, "lease": lease } });
            (
                "/v3/kv/txn",
                json!({ "compare": [is_free], "success": [put] }),
            )
        }
        Request::DeleteKey => {
            let is_own =
                json!({ "target": "VALUE", "result": "EQUAL", "key": key, "value": holder });
            let delete = json!({ "request_delete_range": { "key": key } });
            (
                "/v3/kv/txn",
                json!({ "compare": [is_own], "success": [delete] }),
            )
        }
    }
}

fn decode_response(response: &Value) -> Response {
    // For streaming calls, etcd nests the response in the field `result`.
    let response = response.get("result").unwrap_or(response);
    // etcd writes 64-bit numbers as strings and omits zeros.
    let number = |value: &Value| {
        value
            .as_str()
            .and_then(|text| text.parse().ok())
            .or_else(|| value.as_i64())
            .unwrap_or(0)
    };
    let bytes = |value: &Value| {
        value
            .as_str()
            .and_then(|text| BASE64.decode(text).ok())
            .unwrap_or_default()
    };
    Response {
        owner: response["kvs"].get(0).map(|pair| LockOwner {
            key: bytes(&pair["key"]),
            holder: bytes(&pair["value"]),
            create_revision: number(&pair["create_revision"]),
        }),
        ttl_s: number(&response["TTL"]),
        revision: (response["succeeded"] == true).then(|| number(&response["header"]["revision"])),
    }
}
