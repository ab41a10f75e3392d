//! Sends single HTTP requests with a deadline and a size limit, and never retries.

use crate::error::CloudError;
use picket_http::Response;
use std::time::{Duration, Instant};

/// Maximum size of a response. Expected responses are far smaller.
const RESPONSE_MAX_BYTES: usize = 2 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Why there is no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TransportError {
    /// No connection was made, so the request had no effect.
    NotSent(String),
    /// The request was or may have been sent, and its outcome is unknown.
    Unknown(String),
    /// No response arrived before the deadline.
    TimedOut,
}

/// Two HTTP clients: one for remote hosts and one for local addresses.
#[derive(Clone, Debug)]
pub(crate) struct HttpClients {
    /// For remote hosts; `None` if the settings contain only local addresses.
    remote: Option<reqwest::Client>,
    /// For plain HTTP to local addresses, without a proxy and without trusted certificates.
    local: reqwest::Client,
}

impl HttpClients {
    /// Creates the clients. `remote` must be true if any remote host is needed.
    ///
    /// # Errors
    /// Returns an error if TLS cannot be set up.
    pub(crate) fn new(remote: bool) -> Result<Self, CloudError> {
        let build = |builder: reqwest::ClientBuilder| {
            builder
                .connect_timeout(CONNECT_TIMEOUT)
                .build()
                .map_err(|e| CloudError::new("the HTTP client", e.to_string()))
        };
        let remote = remote.then(|| build(picket_http::client())).transpose()?;
        Ok(Self {
            remote,
            local: build(picket_http::client().no_proxy().tls_certs_only([]))?,
        })
    }

    pub(crate) fn request(&self, method: reqwest::Method, url: &str) -> reqwest::RequestBuilder {
        let local = url.starts_with("http:") && is_local_url(url);
        self.remote
            .as_ref()
            .filter(|_| !local)
            .unwrap_or(&self.local)
            .request(method, url)
    }

    /// Sends a request and reads the whole response within `limit`.
    pub(crate) async fn send(
        &self,
        request: reqwest::RequestBuilder,
        limit: Duration,
    ) -> Result<Response, TransportError> {
        let begun = Instant::now();
        let response = tokio::time::timeout(limit, read_response(request))
            .await
            .unwrap_or(Err(TransportError::TimedOut));
        // If the process was paused, the response may be outdated by now. Treat it as a timeout.
        if begun.elapsed() > limit + CONNECT_TIMEOUT {
            Err(TransportError::TimedOut)
        } else {
            response
        }
    }
}

/// Returns true for addresses of this machine and link-local addresses.
pub(crate) fn is_local_url(url: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(url) else {
        return false;
    };
    match url.host_str() {
        Some("localhost") => true,
        Some(host) => match host.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
            Ok(std::net::IpAddr::V4(ip)) => ip.is_loopback() || ip.is_link_local(),
            Ok(std::net::IpAddr::V6(ip)) => {
                ip.is_loopback()
                    || ip == std::net::Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)
            }
            Err(_) => false,
        },
        None => false,
    }
}

async fn read_response(request: reqwest::RequestBuilder) -> Result<Response, TransportError> {
    let response = picket_http::send(request, RESPONSE_MAX_BYTES)
        .await
        .map_err(transport_error)?;
    if response.is_truncated {
        return Err(TransportError::Unknown(
            "the response is too large".to_owned(),
        ));
    }
    Ok(response)
}

/// Converts the error without its URL, because the query may contain secrets.
fn transport_error(error: reqwest::Error) -> TransportError {
    if error.is_connect() || error.is_builder() {
        TransportError::NotSent(picket_http::describe_error(error))
    } else if error.is_timeout() {
        TransportError::TimedOut
    } else {
        TransportError::Unknown(picket_http::describe_error(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognises_local_addresses() {
        for local in [
            "http://localhost:1/",
            "http://127.0.0.1:8080/",
            "http://169.254.170.2/x",
            "http://[::1]/",
            "http://[fd00:ec2::23]/",
        ] {
            assert!(is_local_url(local), "{local}");
        }
        for remote in [
            "https://ecs.eu-west-1.amazonaws.com/",
            "http://169.254.169.254.example.com/",
            "http://10.0.0.1/",
            "nonsense",
        ] {
            assert!(!is_local_url(remote), "{remote}");
        }
    }
}
