//! Writes and reads whole objects in S3, or in a service with the same API.

use super::sign::{SigningScope, UnsignedRequest, signature_headers};
use super::sources::CredentialsFetcher;
use crate::clock::{Clock as _, SystemClock};
use crate::error::{CloudError, sanitize};
use crate::http::HttpClients;
use crate::settings::{AwsCredentialsFrom, AwsEndpoints};
use reqwest::Method;
use std::time::Duration;

/// The size of the largest backup.
const OBJECT_MAX_BYTES: usize = 1 << 30;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);

/// A client that the usual `AWS_*` environment variables configure.
#[derive(Debug)]
pub struct S3Client {
    http: HttpClients,
    credentials: CredentialsFetcher,
    endpoint: String,
    region: String,
}

impl S3Client {
    /// # Errors
    /// Returns an error if the environment names no credentials.
    pub fn from_env(env: &dyn Fn(&str) -> Option<String>) -> Result<Self, CloudError> {
        let first = |names: [&str; 2]| {
            let mut values = names.into_iter().filter_map(env);
            values.find(|value| !value.is_empty())
        };
        let region = first(["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = first(["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])
            .unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let http = HttpClients::new(true)?;
        let (from, endpoints) = (AwsCredentialsFrom::Automatic, AwsEndpoints::default());
        let credentials = CredentialsFetcher::new(http.clone(), &from, &endpoints, env)?;
        // In a pod, these would be the rights of the node, which nobody meant to give.
        if credentials.uses_instance() {
            let why = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod a role";
            return Err(CloudError::new("credentials for S3", why));
        }
        Ok(Self {
            http,
            credentials,
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            region,
        })
    }

    /// Stores an object at `BUCKET/KEY`.
    ///
    /// # Errors
    /// Returns an error if the service refuses or does not answer.
    pub async fn put(&self, path: &str, bytes: &[u8]) -> Result<(), CloudError> {
        let sent = self.send(Method::PUT, path, bytes).await;
        sent.map(drop).map_err(|why| object_error(path, why))
    }

    /// Returns the object at `BUCKET/KEY`.
    ///
    /// # Errors
    /// Returns an error if the service refuses or does not answer.
    pub async fn get(&self, path: &str) -> Result<Vec<u8>, CloudError> {
        let read = self.send(Method::GET, path, &[]).await;
        read.map_err(|why| object_error(path, why))
    }

    async fn send(&self, method: Method, path: &str, body: &[u8]) -> Result<Vec<u8>, String> {
        // Such a path is the same in the URL and in the signature.
        let is_plain = |part: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            !matches!(part, "" | "." | "..") && part.chars().all(is_allowed)
        };
        if !path.contains('/') || !path.split('/').all(is_plain) {
            return Err("expected BUCKET/KEY of letters, digits and `-_./`".to_owned());
        }
        let url = format!("{}/{path}", self.endpoint);
        let unsigned = UnsignedRequest {
            method: method.as_str(),
            url: &url,
            headers: &[],
            body,
        };
        let keys = self.credentials.fetch().await?;
        let scope = SigningScope {
            region: &self.region,
            service: "s3",
            at_s: SystemClock.now_s(),
        };
        let headers = signature_headers(&unsigned, &scope, &keys)?;
        let mut request = self.http.request(method, &url).timeout(TRANSFER_TIMEOUT);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let response = picket_http::send(request.body(body.to_vec()), OBJECT_MAX_BYTES).await;
        let response = response.map_err(picket_http::describe_error)?;
        if response.is_truncated {
            return Err(format!("it is larger than {OBJECT_MAX_BYTES} bytes"));
        }
        if !response.is_success() {
            // The rest of the answer can repeat the session token.
            let text = String::from_utf8_lossy(&response.body);
            let start = text.split("</Message>").next().unwrap_or_default();
            let why = sanitize(start.rsplit('>').next().unwrap_or_default());
            return Err(format!("status {}: {why}", response.status));
        }
        Ok(response.body)
    }
}

fn object_error(path: &str, why: String) -> CloudError {
    CloudError::new(format!("s3://{path}"), why)
}
