//! The HTTP client for all external systems: safe defaults, bounded responses, and errors without
//! secrets.

mod dns;
mod listen;

pub use dns::{Resolver, remember_host};
pub use listen::listen;

use reqwest::header::HeaderMap;
use reqwest::{Certificate, ClientBuilder, RequestBuilder, Url};
use std::error::Error;
use std::time::Duration;

/// Upper limit for the `Retry-After` delay that a server can request. It is longer than any
/// caller's deadline.
const RETRY_AFTER_MAX_S: f64 = 3600.0;

/// Returns a client that does not follow redirects, because they could send credentials to another
/// host. It never resends a request, because only the caller knows whether that is safe.
pub fn client() -> ClientBuilder {
    picket_tls::install();
    reqwest::Client::builder()
        .dns_resolver(Resolver)
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .user_agent("picket")
}

/// Like [`client`], but bypasses the proxy for a server on this machine, and
/// [remembers](remember_host) any other.
pub fn client_for(server: &Url) -> ClientBuilder {
    if is_loopback(server) {
        client().no_proxy()
    } else {
        remember_host(server.as_str());
        client()
    }
}

#[must_use]
pub fn is_loopback(url: &Url) -> bool {
    matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
}

/// Parses a PEM bundle with at least one certificate.
pub fn ca_certificates(pem: &[u8]) -> Result<Vec<Certificate>, String> {
    match Certificate::from_pem_bundle(pem) {
        Ok(certificates) if certificates.is_empty() => {
            Err("the CA file contains no certificate".to_owned())
        }
        parsed => {
            parsed.map_err(|error| format!("the CA cannot be read: {}", describe_error(error)))
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
    /// The body exceeded the limit, and `body` has only its beginning.
    pub is_truncated: bool,
}

impl Response {
    /// Reads at most `max_bytes` of the body.
    pub async fn read(mut source: reqwest::Response, max_bytes: usize) -> reqwest::Result<Self> {
        let mut response = Self {
            status: source.status().as_u16(),
            headers: std::mem::take(source.headers_mut()),
            ..Self::default()
        };
        while !response.is_truncated
            && let Some(chunk) = source.chunk().await?
        {
            let room = max_bytes - response.body.len();
            response.is_truncated = chunk.len() > room;
            response
                .body
                .extend_from_slice(&chunk[..chunk.len().min(room)]);
        }
        Ok(response)
    }

    #[must_use]
    pub const fn is_success(&self) -> bool {
        matches!(self.status, 200..300)
    }

    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Parses `retry-after-ms`, or `retry-after` in seconds or as a date (RFC 9110, 10.2.3). A date
    /// counts from the response's own `date`, because the clocks may differ.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        let number = |name| {
            let number: f64 = self.header(name)?.trim().parse().ok()?;
            (number.is_finite() && number >= 0.0).then_some(number)
        };
        let date = |name| httpdate::parse_http_date(self.header(name)?.trim()).ok();
        let until_date = || date("retry-after")?.duration_since(date("date")?).ok();
        let seconds = number("retry-after-ms")
            .map(|ms| ms / 1000.0)
            .or_else(|| number("retry-after"))
            .or_else(|| until_date().map(|delay| delay.as_secs_f64()))?;
        Some(Duration::from_secs_f64(seconds.min(RETRY_AFTER_MAX_S)))
    }
}

/// Sends a request and reads at most `max_bytes` of the response's body.
pub async fn send(request: RequestBuilder, max_bytes: usize) -> reqwest::Result<Response> {
    Response::read(request.send().await?, max_bytes).await
}

/// Formats an error with its causes. Omits the URL, which may contain a secret.
#[must_use]
pub fn describe_error(error: reqwest::Error) -> String {
    let error: &dyn Error = &error.without_url();
    let causes = std::iter::successors(Some(error), |&error| error.source());
    causes
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use wiremock::{Mock, MockServer, ResponseTemplate, matchers};

    async fn request(
        answer: ResponseTemplate,
        seconds: u64,
        max_bytes: usize,
    ) -> reqwest::Result<Response> {
        let server = MockServer::start().await;
        let mock = Mock::given(matchers::path("/")).respond_with(answer);
        server.register(mock).await;
        let port = server.address().port();
        let url = Url::parse(&format!("http://localhost:{port}/?token=hush")).unwrap();
        let timeout = Duration::from_secs(seconds);
        let client = client_for(&url).timeout(timeout).build()?;
        send(client.get(url), max_bytes).await
    }

    #[tokio::test]
    async fn truncates_only_above_the_limit() {
        for (max_bytes, is_truncated) in [(10, false), (9, true)] {
            let text = ResponseTemplate::new(200).set_body_string("0123456789");
            let response = request(text, 60, max_bytes).await.unwrap();
            assert_eq!(
                (response.body.len(), response.is_truncated),
                (max_bytes, is_truncated)
            );
        }
    }

    #[tokio::test]
    async fn follows_no_redirect() {
        let moved = ResponseTemplate::new(307).insert_header("location", "/text");
        assert_eq!(request(moved, 60, 10).await.unwrap().status, 307);
    }

    #[tokio::test]
    async fn describes_the_cause_without_the_url() {
        let late = ResponseTemplate::new(200).set_delay(Duration::from_secs(3600));
        let message = describe_error(request(late, 1, 10).await.unwrap_err());
        assert!(
            message.contains("timed out") && !message.contains("hush"),
            "{message}"
        );
    }

    #[test]
    fn parses_retry_after() {
        let parse = |name: &'static str, value: &str| {
            let mut response = Response::default();
            let sent_at = "Fri, 27 Nov 2026 12:01:00 GMT".parse().unwrap();
            response.headers.insert("date", sent_at);
            response.headers.insert(name, value.parse().unwrap());
            response.retry_after().map(|delay| delay.as_millis())
        };
        assert_eq!(parse("retry-after", "2"), Some(2000));
        assert_eq!(parse("retry-after-ms", "250"), Some(250));
        assert_eq!(parse("retry-after", "1e300"), Some(3_600_000));
        assert_eq!(
            parse("retry-after", "Fri, 27 Nov 2026 12:03:00 GMT"),
            Some(120_000)
        );
        for invalid in ["Fri, 27 Nov 2026 12:00:00 GMT", "-1", "NaN", ""] {
            assert_eq!(parse("retry-after", invalid), None, "{invalid}");
        }
    }
}
