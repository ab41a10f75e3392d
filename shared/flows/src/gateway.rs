//! Posts OTLP requests to a gateway.

use crate::Error;
use bytes::Bytes;
use picket_files::TokenFile;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url};
use std::path::{Path, PathBuf};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Enough of an answer to quote its reason.
const ANSWER_BYTES_MAX: usize = 300;
const METRICS_PATH: &str = "/v1/metrics";

/// The OTLP/HTTP endpoint of a gateway. Renewed token and CA files take effect without a restart.
pub struct Gateway {
    url: Url,
    token: Option<TokenFile>,
    ca_file: Option<PathBuf>,
    /// The contents of `ca_file` that `client` trusts.
    ca: Option<Vec<u8>>,
    client: Client,
}

/// Why a request was not accepted.
pub(crate) enum Failure {
    /// The same request may succeed later, but not before `wait` is over.
    Temporary {
        why: String,
        wait: Duration,
    },
    Permanent {
        why: String,
    },
}

impl Gateway {
    /// # Errors
    /// Returns an error if the address is invalid, or a file cannot be used.
    pub fn new(
        address: &str,
        token_file: Option<&Path>,
        ca_file: Option<&Path>,
    ) -> Result<Self, Error> {
        let parsed = Url::parse(address).ok();
        let Some(mut url) = parsed.filter(|url| matches!(url.scheme(), "http" | "https")) else {
            let why = "--gateway must be a URL such as https://picket-gateway:4318";
            return Err(Error::Gateway(why.to_owned()));
        };
        if ca_file.is_some() && url.scheme() != "https" {
            let why = "--ca-file needs a --gateway that starts with https://";
            return Err(Error::Gateway(why.to_owned()));
        }
        let base = url.path().trim_end_matches('/');
        let path = format!("{}{METRICS_PATH}", base.trim_end_matches(METRICS_PATH));
        url.set_path(&path);
        let token = token_file.map(TokenFile::open).transpose();
        let read = |path| std::fs::read(path).map_err(|error| Error::at(path, error));
        let ca = ca_file.map(read).transpose()?;
        Ok(Self {
            token: token.map_err(|error| Error::Gateway(error.to_string()))?,
            client: client(&url, ca.as_deref()).map_err(Error::Gateway)?,
            ca_file: ca_file.map(Path::to_owned),
            ca,
            url,
        })
    }

    pub(crate) async fn post(&mut self, body: Bytes) -> Result<(), Failure> {
        self.renew_ca();
        let mut request = self.client.post(self.url.clone());
        if let Some(token) = &self.token {
            request = request.bearer_auth(token.current());
        }
        let request = request.header(CONTENT_TYPE, "application/x-protobuf");
        let sent = picket_http::send(request.body(body), ANSWER_BYTES_MAX).await;
        let answer = sent.map_err(|error| Failure::Temporary {
            why: picket_http::describe_error(error),
            wait: Duration::ZERO,
        })?;
        // The reason is text inside a protobuf message.
        let reason = answer.body.iter().map(|&byte| char::from(byte));
        let reason: String = reason.filter(|c| matches!(c, ' '..='~')).collect();
        let why = format!("status {} {reason}", answer.status);
        match answer.status {
            200..300 => Ok(()),
            // A refused token may be in the middle of its renewal.
            401 | 403 | 408 | 429 | 502..=504 => Err(Failure::Temporary {
                why,
                wait: answer.retry_after().unwrap_or_default(),
            }),
            _ => Err(Failure::Permanent { why }),
        }
    }

    /// Keeps the previous CA while the file is missing or half written.
    fn renew_ca(&mut self) {
        if let Some(ca) = self
            .ca_file
            .as_ref()
            .and_then(|path| std::fs::read(path).ok())
            && self.ca.as_ref() != Some(&ca)
            && let Ok(client) = client(&self.url, Some(&ca))
        {
            (self.client, self.ca) = (client, Some(ca));
        }
    }
}

fn client(url: &Url, ca: Option<&[u8]>) -> Result<Client, String> {
    let mut builder = picket_http::client_for(url).timeout(REQUEST_TIMEOUT);
    if let Some(ca) = ca {
        builder = builder.tls_certs_only(picket_http::ca_certificates(ca)?);
    }
    builder.build().map_err(picket_http::describe_error)
}
