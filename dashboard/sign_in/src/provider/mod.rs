//! The client of an OpenID Connect provider: the authorization code flow with PKCE.

mod id_token;

use crate::accounts::Identity;
use crate::{api, secret};
use id_token::Expected;
use picket_core::config::{IdentityProvider, is_private};
use picket_core::time::Timestamp;
use picket_files::TokenFile;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{RequestBuilder, Url};
use serde::Deserialize;
use serde_json::Value;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(8);
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Anybody can start a sign-in. Without a cache, each start would cause a call to the provider.
const METADATA_LIFETIME_MS: i64 = 5 * 60_000;

/// The values that tie the provider's answer to one sign-in.
pub(crate) struct Challenge {
    pub state: String,
    pub nonce: String,
    pub verifier: String,
    /// If set, the user must sign in at the provider after this time, even with a session there.
    pub again_since: Option<Timestamp>,
}

#[derive(Clone, Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// A user as the provider describes them.
pub(crate) struct ProviderUser {
    pub identity: Identity,
    /// The provider's id of the account, which its user cannot choose.
    pub subject: String,
    /// True if the name is an address, and neither the provider nor the settings vouch for it.
    pub lacks_verification: bool,
}

/// Errors are causes that complete "Signing in with the provider failed:".
pub(crate) struct Provider {
    settings: IdentityProvider,
    redirect_uri: String,
    client_secret: Option<TokenFile>,
    http: reqwest::Client,
    metadata: Mutex<Option<(Timestamp, Metadata)>>,
}

impl Provider {
    /// Makes no call, so that local users can sign in while the provider is down.
    pub(crate) fn new(settings: &IdentityProvider, redirect_uri: String) -> Result<Self, String> {
        let issuer = Url::parse(&settings.issuer)
            .map_err(|error| format!("sign_in.provider.issuer: {error}"))?;
        if settings.reauthenticate && issuer.host_str() == Some("accounts.google.com") {
            tracing::warn!(
                "Google cannot ask a user to sign in again, so second approvals will fail; set \
                 sign_in.provider.reauthenticate to false"
            );
        }
        let mut http = picket_http::client_for(&issuer).timeout(CALL_TIMEOUT);
        if !settings.ca_file.is_empty() {
            let file = &settings.ca_file;
            let pem = picket_files::read_text(file).map_err(|error| error.to_string());
            let authorities = pem
                .and_then(|pem| picket_http::ca_certificates(pem.as_bytes()))
                .map_err(|why| format!("sign_in.provider.ca_file: {file}: {why}"))?;
            http = http.tls_certs_only(authorities);
        }
        let client_secret = match settings.client_secret_file.as_str() {
            "" => None,
            file => Some(
                TokenFile::open(file)
                    .map_err(|error| format!("sign_in.provider.client_secret_file: {error}"))?,
            ),
        };
        Ok(Self {
            settings: settings.clone(),
            redirect_uri,
            client_secret,
            http: http.build().map_err(picket_http::describe_error)?,
            metadata: Mutex::new(None),
        })
    }

    /// Returns the name under which users know the provider.
    pub(crate) fn host(&self) -> &str {
        self.settings.issuer.split('/').nth(2).unwrap_or_default()
    }

    /// Returns where to send the browser.
    pub(crate) async fn authorization_url(
        &self,
        challenge: &Challenge,
        now: Timestamp,
    ) -> Result<String, String> {
        let metadata = self.metadata(now).await?;
        let mut scopes = vec!["openid"];
        if self.settings.scopes.is_empty() {
            scopes.extend(["email", "profile"]);
            let offered = metadata.scopes_supported.iter().map(String::as_str);
            scopes.extend(offered.filter(|scope| *scope == "groups"));
        }
        let configured = self.settings.scopes.iter().map(String::as_str);
        scopes.extend(configured.filter(|scope| *scope != "openid"));
        let (scope, code_challenge) = (scopes.join(" "), secret::hash(&challenge.verifier));
        let mut query = vec![
            ("response_type", "code"),
            ("client_id", self.settings.client_id.as_str()),
            ("redirect_uri", self.redirect_uri.as_str()),
            ("scope", scope.as_str()),
            ("state", challenge.state.as_str()),
            ("nonce", challenge.nonce.as_str()),
            ("code_challenge", code_challenge.as_str()),
            ("code_challenge_method", "S256"),
        ];
        if self.signed_in_since(challenge).is_some() {
            // With `max_age`, the ID token must say when the user signed in. Some providers treat 0
            // as no value.
            query.extend([("prompt", "login"), ("max_age", "60")]);
        }
        Url::parse_with_params(&metadata.authorization_endpoint, query)
            .map(String::from)
            .map_err(|error| format!("its authorization endpoint is no URL ({error})"))
    }

    /// Trades the code that the browser brought back for the user's identity. Also returns true if
    /// the provider has replaced their groups with a pointer, as Entra does above 200.
    pub(crate) async fn redeem(
        &self,
        code: &str,
        challenge: &Challenge,
        now: Timestamp,
    ) -> Result<(ProviderUser, bool), String> {
        let metadata = self.metadata(now).await?;
        let request = self.token_request(&metadata, code, &challenge.verifier);
        let tokens = call("token endpoint", request).await?;
        let id_token = tokens["id_token"].as_str().ok_or("it sent no ID token")?;
        // Sign-ins are rare, so the keys are read each time: a new key counts at once, and a
        // withdrawn one no longer does.
        let keys = call("list of keys", self.http.get(&metadata.jwks_uri)).await?;
        let expected = Expected {
            issuer: &metadata.issuer,
            client_id: &self.settings.client_id,
            nonce: &challenge.nonce,
            signed_in_since: self.signed_in_since(challenge),
            now,
        };
        let claims = id_token::verify(id_token, &keys, &expected)?;
        let is_complete = [&self.settings.name_claim, &self.settings.groups_claim]
            .into_iter()
            .all(|name| name.is_empty() || id_token::claim(&claims, name).is_some());
        let access = metadata
            .userinfo_endpoint
            .as_ref()
            .zip(tokens["access_token"].as_str());
        let user = match access {
            Some(access) if !is_complete => self.with_user_info(&claims, access).await?,
            _ => {
                let user = id_token::identity(&claims, None, &self.settings)?;
                match access {
                    // Some providers say only there that the address is verified.
                    Some(access) if user.lacks_verification => {
                        self.with_user_info(&claims, access).await.unwrap_or(user)
                    }
                    _ => user,
                }
            }
        };
        let has_pointer = claims["_claim_names"]
            .get(&self.settings.groups_claim)
            .is_some()
            || claims["hasgroups"] == true;
        let lacks_groups = has_pointer && user.identity.groups.is_empty();
        Ok((user, lacks_groups))
    }

    async fn with_user_info(
        &self,
        claims: &Value,
        (url, token): (&String, &str),
    ) -> Result<ProviderUser, String> {
        let info = call("UserInfo endpoint", self.http.get(url).bearer_auth(token)).await?;
        id_token::identity(claims, Some(&info), &self.settings)
    }

    /// Returns what helps against an error that the browser brought back, to follow its text.
    pub(crate) fn advice_after(&self, error: &str) -> &'static str {
        match error {
            // Keycloak offers all scopes of its realm, and refuses those that the client lacks.
            "invalid_scope" if self.settings.scopes.is_empty() => {
                "; give Picket's client the scope groups at the provider, or set sign_in.provider.scopes to [email, profile]"
            }
            "invalid_scope" => "; check sign_in.provider.scopes",
            "invalid_client" | "unauthorized_client" => "; check sign_in.provider.client_id",
            _ => "",
        }
    }

    fn signed_in_since(&self, challenge: &Challenge) -> Option<Timestamp> {
        challenge
            .again_since
            .filter(|_| self.settings.reauthenticate)
    }

    fn token_request(&self, metadata: &Metadata, code: &str, verifier: &str) -> RequestBuilder {
        let client_id = self.settings.client_id.as_str();
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "authorization_code")
            .append_pair("code", code)
            .append_pair("redirect_uri", &self.redirect_uri)
            .append_pair("code_verifier", verifier);
        let methods = &metadata.token_endpoint_auth_methods_supported;
        let takes_basic = methods.is_empty() || methods.iter().any(|m| m == "client_secret_basic");
        let mut request = self.http.post(&metadata.token_endpoint);
        match self.client_secret.as_ref().map(TokenFile::current) {
            Some(secret) if takes_basic => {
                request = request.basic_auth(api::encode(client_id), Some(api::encode(&secret)));
            }
            secret => {
                form.append_pair("client_id", client_id);
                if let Some(secret) = secret {
                    form.append_pair("client_secret", &secret);
                }
            }
        }
        request
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.finish())
    }

    async fn metadata(&self, now: Timestamp) -> Result<Metadata, String> {
        let cache = || self.metadata.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache().clone();
        if let Some((_, metadata)) = cached.filter(|(until, _)| now < *until) {
            return Ok(metadata);
        }
        let issuer = self.settings.issuer.trim_end_matches('/');
        let url = format!("{issuer}/.well-known/openid-configuration");
        let document = call("discovery document", self.http.get(url)).await?;
        let metadata: Metadata = serde_json::from_value(document)
            .map_err(|error| format!("its discovery document is incomplete ({error})"))?;
        if metadata.issuer.trim_end_matches('/') != issuer {
            return Err(format!(
                "it calls itself {}; put that into sign_in.provider.issuer",
                metadata.issuer
            ));
        }
        let endpoints = [
            &metadata.authorization_endpoint,
            &metadata.token_endpoint,
            &metadata.jwks_uri,
        ];
        let mut endpoints = endpoints.iter().copied().chain(&metadata.userinfo_endpoint);
        if let Some(url) = endpoints.find(|url| !is_private(url)) {
            return Err(format!("its endpoint {url} does not use HTTPS"));
        }
        *cache() = Some((now.plus_ms(METADATA_LIFETIME_MS), metadata.clone()));
        Ok(metadata)
    }
}

async fn call(what: &str, request: RequestBuilder) -> Result<Value, String> {
    let answer = picket_http::send(request.header(ACCEPT, "application/json"), ANSWER_BYTES_MAX)
        .await
        .map_err(|error| {
            let why = picket_http::describe_error(error);
            format!("its {what} cannot be reached ({why})")
        })?;
    let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    if answer.is_success() && json.is_object() {
        return Ok(json);
    }
    let error = json["error"].as_str().unwrap_or("no usable JSON");
    Err(format!(
        "its {what} answered with status {} ({error:.100})",
        answer.status
    ))
}
