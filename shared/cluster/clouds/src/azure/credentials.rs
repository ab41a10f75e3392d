//! Caches Azure bearer tokens and renews them before they expire.

use crate::clock::Clock;
use crate::http::HttpClients;
use crate::secret::read_file;
use crate::settings::{AzureCredentialsFrom, AzureSettings};
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Tokens are renewed this long before they expire.
const REFRESH_MARGIN_S: i64 = 300;
const TOKEN_FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const CLIENT_ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
/// The API version for tokens of the metadata service.
const METADATA_API_VERSION: &str = "2018-02-01";

#[derive(Clone, Debug)]
struct CachedToken {
    token: Secret,
    expires_s: i64,
}

/// Caches the Azure bearer token and fetches a new one shortly before it expires.
pub(super) struct TokenCache {
    http: HttpClients,
    settings: AzureSettings,
    clock: Arc<dyn Clock>,
    cached: Mutex<Option<CachedToken>>,
}

impl std::fmt::Debug for TokenCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
struct CredentialsResponse {
    access_token: String,
    /// The login endpoint returns a number, the metadata service a string.
    expires_in: Value,
}

impl TokenCache {
    pub(super) fn new(http: HttpClients, settings: AzureSettings, clock: Arc<dyn Clock>) -> Self {
        Self {
            http,
            settings,
            clock,
            cached: Mutex::new(None),
        }
    }

    /// Returns a token. If a new one is needed, one caller fetches it while the others wait.
    pub(super) async fn get(&self) -> PortResult<Secret> {
        let mut cached = self.cached.lock().await;
        let now = self.clock.now_s();
        if let Some(cached) = cached
            .as_ref()
            .filter(|cached| cached.expires_s - REFRESH_MARGIN_S > now)
        {
            return Ok(cached.token.clone());
        }
        match self.fetch(now).await {
            Ok(fresh) => Ok(cached.insert(fresh).token.clone()),
            // Keep using the old token until it expires.
            Err(why) => match cached.as_ref().filter(|cached| cached.expires_s > now) {
                Some(cached) => Ok(cached.token.clone()),
                None => Err(PortError::Unavailable {
                    what: "Azure credentials".to_owned(),
                    why,
                }),
            },
        }
    }

    /// Drops a token that Azure refused, so that the next call fetches a new one.
    pub(super) async fn discard(&self, refused: &Secret) {
        let mut cached = self.cached.lock().await;
        if cached
            .as_ref()
            .is_some_and(|cached| cached.token == *refused)
        {
            *cached = None;
        }
    }

    async fn fetch(&self, now: i64) -> Result<CachedToken, String> {
        let (endpoint, request) = match &self.settings.credentials {
            AzureCredentialsFrom::WorkloadIdentity {
                tenant,
                client,
                token_file,
            } => {
                let assertion = read_file(token_file).await?;
                (
                    "the login endpoint",
                    self.login_request(
                        tenant,
                        client,
                        &[
                            ("client_assertion_type", CLIENT_ASSERTION_TYPE),
                            ("client_assertion", &assertion),
                        ],
                    )?,
                )
            }
            AzureCredentialsFrom::ClientSecret {
                tenant,
                client,
                secret_file,
            } => {
                let secret = read_file(secret_file).await?;
                (
                    "the login endpoint",
                    self.login_request(tenant, client, &[("client_secret", &secret)])?,
                )
            }
            AzureCredentialsFrom::ManagedIdentity { client } => {
                let url = format!(
                    "{}/metadata/identity/oauth2/token",
                    self.settings.endpoints.instance_metadata
                );
                let audience = format!("{}/", self.settings.endpoints.management);
                let mut query = vec![
                    ("api-version", METADATA_API_VERSION),
                    ("resource", audience.as_str()),
                ];
                query.extend(client.as_deref().map(|client| ("client_id", client)));
                (
                    "the machine's metadata service",
                    self.http
                        .request(Method::GET, &url)
                        .query(&query)
                        .header("metadata", "true"),
                )
            }
        };
        let response = self
            .http
            .send(request, TOKEN_FETCH_TIMEOUT)
            .await
            .map_err(|e| format!("{endpoint}: {e:?}"))?;
        if response.status != 200 {
            return Err(format!("{endpoint} answered HTTP {}", response.status));
        }
        // serde's error message could contain parts of the token.
        let read: CredentialsResponse = serde_json::from_slice(&response.body)
            .map_err(|e| format!("{endpoint}: no token (line {})", e.line()))?;
        let lifetime_s = read
            .expires_in
            .as_i64()
            .or_else(|| read.expires_in.as_str()?.parse().ok())
            .ok_or_else(|| format!("{endpoint}: no lifetime"))?;
        Ok(CachedToken {
            token: Secret::new(read.access_token),
            expires_s: now.saturating_add(lifetime_s),
        })
    }

    fn login_request(
        &self,
        tenant: &str,
        client: &str,
        proof: &[(&str, &str)],
    ) -> Result<reqwest::RequestBuilder, String> {
        let mut url =
            reqwest::Url::parse(&self.settings.endpoints.login).map_err(|e| e.to_string())?;
        url.path_segments_mut()
            .map_err(|()| "the login endpoint is not a valid base URL")?
            .pop_if_empty()
            .extend([tenant, "oauth2", "v2.0", "token"]);
        let scope = format!("{}/.default", self.settings.endpoints.management);
        let mut form = reqwest::Url::parse("http://form/").map_err(|e| e.to_string())?;
        form.query_pairs_mut()
            .extend_pairs([
                ("client_id", client),
                ("scope", &scope),
                ("grant_type", "client_credentials"),
            ])
            .extend_pairs(proof);
        let body = form.query().unwrap_or_default().to_owned();
        Ok(self
            .http
            .request(Method::POST, url.as_str())
            .header("content-type", "application/x-www-form-urlencoded")
            .body(body))
    }
}
