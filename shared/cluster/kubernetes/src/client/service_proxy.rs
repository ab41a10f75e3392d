//! Sends HTTP requests to a Service through the API server, so no other address must be reachable.
//! The credentials need the permission `get` on `services/proxy`.

use super::api::{ApiObjects, percent_encode};
use super::error::{CallKind, RequestError, port_error};
use axum::body::Body;
use axum::http::Request;
use picket_core::ports::{PortError, PortResult};
use std::fmt;

/// The URL scheme of a Service address.
const SCHEME: &str = "kubernetes://";

/// The address of a Service port, written `kubernetes://NAMESPACE/SERVICE:PORT`, with an optional
/// path prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceAddress {
    namespace: String,
    name: String,
    /// The number or name of the port.
    port: String,
    /// The path prefix: empty, or with a leading and no trailing slash.
    path: String,
}

impl fmt::Display for ServiceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{SCHEME}{}/{}:{}{}",
            self.namespace, self.name, self.port, self.path
        )
    }
}

impl ServiceAddress {
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the URL at which pods of the same cluster reach a Service with a numbered port.
    #[must_use]
    pub fn url_in_cluster(&self) -> String {
        format!(
            "http://{}.{}.svc:{}{}",
            self.name, self.namespace, self.port, self.path
        )
    }

    /// Creates an address.
    ///
    /// # Errors
    /// Returns `Refused` if a part is not a valid name in Kubernetes, because names become part of
    /// a path.
    pub fn new(namespace: &str, name: &str, port: &str, path: &str) -> PortResult<Self> {
        let is_name = |text: &str| {
            !text.is_empty()
                && text
                    .bytes()
                    .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        };
        let path = path.trim_end_matches('/');
        let is_path = path
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"/-_.".contains(&b))
            && !path.contains("..");
        if ![namespace, name, port].into_iter().all(is_name)
            || !is_path
            || !(path.is_empty() || path.starts_with('/'))
        {
            let why = format!("it must have the form {SCHEME}NAMESPACE/SERVICE:PORT");
            return Err(PortError::refused("the address of a Service", why));
        }
        Ok(Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            port: port.to_owned(),
            path: path.to_owned(),
        })
    }

    /// Parses an address. Returns `None` for a URL with another scheme.
    ///
    /// # Errors
    /// Same as [`Self::new`].
    pub fn parse(url: &str) -> Option<PortResult<Self>> {
        let rest = url.trim().strip_prefix(SCHEME)?;
        let (namespace, rest) = rest.split_once('/').unwrap_or((rest, ""));
        let (service, path) = rest.find('/').map_or((rest, ""), |at| rest.split_at(at));
        let (name, port) = service.split_once(':').unwrap_or((service, ""));
        Some(Self::new(namespace, name, port, path))
    }
}

impl ApiObjects {
    /// Sends a GET request for `path` with these parameters to a Service. Returns the status and
    /// the whole body of any response.
    ///
    /// # Errors
    /// Returns an error if the API server refuses the request or cannot reach the Service, or if
    /// the body is longer than `bytes_max`.
    pub async fn get_from_service(
        &self,
        at: &ServiceAddress,
        path: &str,
        parameters: &[(&str, String)],
        bytes_max: usize,
    ) -> PortResult<(u16, Vec<u8>)> {
        let ServiceAddress {
            namespace,
            name,
            port,
            path: prefix,
        } = at;
        let what = format!("Service {namespace}/{name}");
        let query: Vec<_> = parameters
            .iter()
            .map(|(name, value)| format!("{name}={}", percent_encode(value)))
            .collect();
        let path = format!(
            "/api/v1/namespaces/{namespace}/services/{name}:{port}/proxy{prefix}{path}?{}",
            query.join("&")
        );
        let request = Request::get(&path)
            .header("accept", "application/json")
            .body(Vec::new());
        let request =
            request.map_err(|error| PortError::refused(what.clone(), error.to_string()))?;
        let answer = self.send_with_deadline(request, |client, request| async move {
            let response = client.send(request.map(kube::client::Body::from)).await?;
            let status = response.status().as_u16();
            let body = axum::body::to_bytes(Body::new(response.into_body()), bytes_max).await;
            let body = body.map_err(|error| {
                RequestError::Unknown(format!(
                    "its response cannot be read, or is longer than {bytes_max} bytes: {error}"
                ))
            })?;
            match api_server_error_message(status, &body) {
                Some(message) => Err(RequestError::Status {
                    code: status,
                    message: message.as_str().into(),
                }),
                None => Ok((status, body.to_vec())),
            }
        });
        answer
            .await
            .map_err(|error| port_error(&what, CallKind::Read, error))
    }
}

/// Returns the error message if the response comes from the API server and not from the Service.
fn api_server_error_message(status: u16, body: &[u8]) -> Option<String> {
    let answer: serde_json::Value = serde_json::from_slice(body)
        .ok()
        .filter(|_| status >= 400)?;
    (answer["kind"] == "Status").then(|| {
        answer["message"]
            .as_str()
            .unwrap_or("no reason is given")
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::http::{StatusCode, Uri};
    use std::assert_matches;

    #[test]
    fn addresses_round_trip() {
        for text in [
            "kubernetes://monitoring/prometheus-operated:9090",
            "kubernetes://monitoring/vm:http/select/0/prometheus",
        ] {
            assert_eq!(
                ServiceAddress::parse(text).unwrap().unwrap().to_string(),
                text
            );
        }
        assert!(ServiceAddress::parse("http://prometheus:9090").is_none());
        for wrong in [
            "kubernetes://monitoring",
            "kubernetes://a/b",
            "kubernetes://a/b:9090/../../c",
            "kubernetes://a/b?x=1:9090",
            "kubernetes://A/b:1",
        ] {
            assert!(ServiceAddress::parse(wrong).unwrap().is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn distinguishes_service_and_api_server_errors() {
        let service = async |uri: Uri| (StatusCode::BAD_REQUEST, uri.to_string());
        let forbidden = async || {
            let status = serde_json::json!({"kind": "Status", "code": 403, "message": "services \"shut\" is forbidden"});
            (StatusCode::FORBIDDEN, axum::Json(status))
        };
        let router = Router::new()
            .route(
                "/api/v1/namespaces/a/services/shut:80/proxy/x",
                axum::routing::get(forbidden),
            )
            .fallback(service);
        let objects = ApiObjects::new(crate::client_from_router(router, "t"), 5_000);
        let ask = async |name: &str, bytes_max| {
            let at = ServiceAddress::new("a", name, "80", "/prefix").unwrap();
            let at = if name == "shut" {
                ServiceAddress::new("a", name, "80", "").unwrap()
            } else {
                at
            };
            objects
                .get_from_service(&at, "/x", &[("query", "a + b{}".to_owned())], bytes_max)
                .await
        };
        let (status, body) = ask("open", 1_000).await.unwrap();
        let path = "/api/v1/namespaces/a/services/open:80/proxy/prefix/x?query=a%20%2B%20b%7B%7D";
        assert_eq!(
            (status, String::from_utf8(body).unwrap().as_str()),
            (400, path)
        );
        assert!(
            matches!(ask("shut", 1_000).await, Err(PortError::Refused { why, .. }) if why.contains("forbidden"))
        );
        assert_matches!(ask("open", 10).await, Err(PortError::Unavailable { .. }));
    }
}
