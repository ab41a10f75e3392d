//! Builds clients of a cluster's API server with deadlines and without automatic retries.

pub(crate) mod account;
pub(crate) mod api;
mod certificates;
mod connection;
pub(crate) mod error;
pub(crate) mod founding;
pub(crate) mod in_memory;
pub(crate) mod kubeconfig;
pub(crate) mod objects;
pub(crate) mod prober;
pub(crate) mod proxy;
mod rare_keys;
pub(crate) mod secret_files;
pub(crate) mod service_proxy;

use connection::{Credentials, connect};
use tower::ServiceExt as _;

/// The address of a cluster's API server, and the credentials for it.
#[derive(Clone)]
pub struct ClusterAccess {
    /// `https://HOST:PORT` (or `http://` for a simulated cluster on this machine).
    pub url: String,
    /// Bearer token of a service account; empty if each request has its own token
    /// ([`super::ApiObjects::with_token`]).
    pub token: String,
    /// The cluster's CA in PEM; `None` trusts the system's roots.
    pub ca_pem: Option<String>,
}

impl std::fmt::Debug for ClusterAccess {
    /// Omits the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterAccess")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

/// The reason why a client cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("`{url}` is not a valid API server address ({why}); expected https://HOST:PORT")]
    Url { url: String, why: String },
    #[error("the CA certificate of {url} cannot be read ({why}); expected PEM")]
    Ca { url: String, why: String },
    /// The kubeconfig is unreadable or incomplete.
    #[error("the kubeconfig cannot be used: {why}")]
    Kubeconfig { why: String },
    /// The TLS settings or the headers are invalid.
    #[error("cannot create a client for {url}: {why}")]
    Build { url: String, why: String },
}

/// Connects to a cluster's API server. Call it inside a tokio runtime.
///
/// # Errors
/// Returns a [`ClientError`] if the address or the CA is invalid.
pub fn build_client(access: &ClusterAccess) -> Result<kube::Client, ClientError> {
    let mut config = config_for_server(&access.url)?;
    config.auth_info.token = (!access.token.is_empty()).then(|| access.token.clone().into());
    if let Some(pem) = &access.ca_pem {
        config.root_cert = Some(parse_ca(&access.url, pem.as_bytes())?);
    }
    connect(&config, Credentials::default())
}

fn parse_ca(url: &str, pem: &[u8]) -> Result<Vec<Vec<u8>>, ClientError> {
    let certificates = certificates::usable_roots(pem);
    if certificates.is_empty() {
        return Err(ClientError::Ca {
            url: url.to_owned(),
            why: "it contains no valid certificate".to_owned(),
        });
    }
    Ok(certificates)
}

fn config_for_server(url: &str) -> Result<kube::Config, ClientError> {
    let parsed = url
        .parse()
        .map_err(|e: axum::http::uri::InvalidUri| ClientError::Url {
            url: url.to_owned(),
            why: e.to_string(),
        });
    parsed.map(kube::Config::new)
}

/// Returns a client of an API server that runs in this process. Call it inside a tokio runtime.
#[must_use]
pub fn client_from_router(router: axum::Router, token: &str) -> kube::Client {
    let bearer = format!("Bearer {token}");
    let service = router.map_request(move |request: axum::http::Request<kube::client::Body>| {
        let (mut parts, body) = request.into_parts();
        if let Ok(value) = bearer.parse() {
            parts
                .headers
                .insert(axum::http::header::AUTHORIZATION, value);
        }
        axum::http::Request::from_parts(parts, axum::body::Body::new(body))
    });
    kube::Client::new(service, "default")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rejects_invalid_address_and_certificate() {
        let access = ClusterAccess {
            url: "http://127.0.0.1:1".into(),
            token: "t".into(),
            ca_pem: None,
        };
        let bad = |url: &str, ca: Option<&str>| {
            build_client(&ClusterAccess {
                url: url.into(),
                ca_pem: ca.map(Into::into),
                ..access.clone()
            })
            .err()
        };
        assert!(matches!(
            bad("http://[", None),
            Some(ClientError::Url { .. })
        ));
        assert!(matches!(
            bad("https://x", Some("nothing")),
            Some(ClientError::Ca { .. })
        ));
        assert!(bad("http://127.0.0.1:1", None).is_none());
        assert!(
            !format!(
                "{:?}",
                ClusterAccess {
                    token: "hush".into(),
                    ..access
                }
            )
            .contains("hush")
        );
    }
}
