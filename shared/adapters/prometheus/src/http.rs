//! The query API over HTTP.

use super::server::{Reply, SERVER_NAME, Transport};
use picket_core::config::Cluster;
use picket_core::ports::{PortError, PortResult};
use picket_files::TokenFile;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a request, up to the last byte of the response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// A longer query goes into the body. By default, nginx refuses a request line of 8 KiB, which also
/// holds the path.
const URL_QUERY_BYTES_MAX: usize = 7_000;

pub struct HttpTransport {
    http: reqwest::Client,
    /// The base URL, without credentials or a trailing slash.
    address: String,
    user: Option<(String, Option<String>)>,
    token: Option<TokenFile>,
}

impl std::fmt::Debug for HttpTransport {
    /// Omits the credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpTransport")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl HttpTransport {
    /// Creates a transport for the cluster's configured server, without connecting.
    ///
    /// # Errors
    /// Returns `Refused` if the URL or the token file is invalid, or if the token would be sent
    /// unencrypted.
    pub fn new(cluster: &Cluster) -> PortResult<Self> {
        let refused =
            |key: &str, why: String| PortError::refused(SERVER_NAME, format!("{key}: {why}"));
        let wrong = |why: String| refused("prometheus_url", why);
        // Errors never quote the URL, because it may contain a password.
        let mut url = reqwest::Url::parse(cluster.prometheus_url.trim())
            .map_err(|error| wrong(format!("invalid URL ({error})")))?;
        if !matches!(url.scheme(), "http" | "https") || !url.has_host() {
            return Err(wrong(
                "it must begin with http:// or https:// and name a host".to_owned(),
            ));
        }
        if url.query().is_some() || url.fragment().is_some() {
            return Err(wrong(
                "it must end with the server's path, without `?` and `#`".to_owned(),
            ));
        }
        let user = (!url.username().is_empty()).then(|| {
            (
                percent_decoded(url.username()),
                url.password().map(percent_decoded),
            )
        });
        // Both calls fail only for URLs without a host.
        _ = url.set_username("");
        _ = url.set_password(None);
        let is_local = picket_http::is_loopback(&url);
        let token = match cluster.prometheus_token_file.as_str() {
            "" => None,
            _ if user.is_some() => {
                return Err(wrong(
                    "it contains a user name, but prometheus_token_file is also set: only one can \
                     be sent"
                        .to_owned(),
                ));
            }
            _ if url.scheme() != "https" && !is_local => {
                return Err(wrong(
                    "refusing to send the token unencrypted; use https".to_owned(),
                ));
            }
            file => Some(
                TokenFile::open(file)
                    .map_err(|error| refused("prometheus_token_file", error.to_string()))?,
            ),
        };
        let headers = parse_headers(&cluster.prometheus_headers)
            .map_err(|why| refused("prometheus_headers", why.to_owned()))?;
        let mut builder = picket_http::client_for(&url)
            .default_headers(headers)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT);
        if !cluster.prometheus_ca_file.is_empty() {
            let file = &cluster.prometheus_ca_file;
            let authorities = picket_files::read_text(file)
                .map_err(|error| error.to_string())
                .and_then(|pem| picket_http::ca_certificates(pem.as_bytes()))
                .map_err(|why| refused("prometheus_ca_file", format!("{file}: {why}")))?;
            builder = builder.tls_certs_only(authorities);
        }
        let http = builder.build().map_err(|error| wrong(error.to_string()))?;
        Ok(Self {
            http,
            address: url.as_str().trim_end_matches('/').to_owned(),
            user,
            token,
        })
    }
}

impl Transport for HttpTransport {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        let url = format!("{}{path}", self.address);
        let with_query = reqwest::Url::parse_with_params(&url, parameters)
            .map_err(|error| PortError::refused(SERVER_NAME, error.to_string()))?;
        if let Some(query) = with_query
            .query()
            .filter(|query| query.len() > URL_QUERY_BYTES_MAX)
        {
            let form = self
                .http
                .post(&url)
                .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            let reply = self.send(form.body(query.to_owned())).await?;
            // A proxy that allows only GET may still take a long address.
            if !matches!(reply.status, 401 | 403..=405 | 501) {
                return Ok(reply);
            }
        }
        self.send(self.http.get(url).query(parameters)).await
    }
}

impl HttpTransport {
    async fn send(&self, mut request: reqwest::RequestBuilder) -> PortResult<Reply> {
        if let Some((user, password)) = &self.user {
            request = request.basic_auth(user, password.as_ref());
        }
        if let Some(token) = &self.token {
            request = request.bearer_auth(token.current());
        }
        let response = picket_http::send(request, RESPONSE_BYTES_MAX)
            .await
            .map_err(request_error)?;
        if response.is_truncated {
            let why = format!(
                "the response is longer than {} MiB",
                RESPONSE_BYTES_MAX >> 20
            );
            return Err(PortError::refused(SERVER_NAME, why));
        }
        Ok(Reply {
            status: response.status,
            body: response.body,
        })
    }
}

fn parse_headers(lines: &[String]) -> Result<HeaderMap, &'static str> {
    const FORM: &str = "write each header as `Name: value`";
    let mut headers = HeaderMap::new();
    for line in lines {
        let (name, value) = line.split_once(':').ok_or(FORM)?;
        let name = HeaderName::from_bytes(name.trim().as_bytes()).map_err(|_| FORM)?;
        if name == AUTHORIZATION {
            return Err("credentials belong in prometheus_token_file");
        }
        headers.append(name, HeaderValue::from_str(value.trim()).map_err(|_| FORM)?);
    }
    Ok(headers)
}

fn request_error(error: reqwest::Error) -> PortError {
    let what = SERVER_NAME.to_owned();
    if error.is_timeout() && !error.is_connect() {
        return PortError::Timeout { what };
    }
    PortError::Unavailable {
        what,
        why: picket_http::describe_error(error),
    }
}

/// Percent-decodes the text. Returns it unchanged if the result is not valid UTF-8.
fn percent_decoded(text: &str) -> String {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8();
    decoded.as_deref().unwrap_or(text).to_owned()
}
