//! The command line's session with a dashboard. While one is active, commands reach the mesh
//! through that address alone.

use crate::dashboard::{link, relay};
use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::{Config, LOCAL_DASHBOARD_HOST, is_private};
use picket_core::secret::Secret;
use picket_dashboard_api::wire::CommandResult;
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{Method, RequestBuilder, Url};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

/// A script sets these two instead of running `picket login`.
const URL_VARIABLE: &str = "PICKET_URL";
const TOKEN_VARIABLE: &str = "PICKET_TOKEN";
const CALL_TIMEOUT: Duration = Duration::from_secs(75);
const ANSWER_BYTES_MAX: usize = 256 << 20;

static ACTIVE: OnceLock<Login> = OnceLock::new();

/// What `picket login` saves.
#[derive(Serialize, Deserialize)]
pub struct SavedLogin {
    pub url: String,
    /// The session's secret, or a service token.
    pub token: String,
    /// The CA of the dashboard's certificate in PEM; empty for the system trust store.
    #[serde(default)]
    pub ca_pem: String,
}

fn folder() -> Option<PathBuf> {
    let configured = std::env::var_os("XDG_CONFIG_HOME").filter(|path| !path.is_empty());
    let home = || std::env::home_dir().map(|home| home.join(".config"));
    Some(configured.map(PathBuf::from).or_else(home)?.join("picket"))
}

/// Returns the file that holds the session. It may not exist.
#[must_use]
pub fn file() -> Option<PathBuf> {
    Some(folder()?.join("login.json"))
}

impl SavedLogin {
    /// Returns the saved session, if there is one.
    ///
    /// # Errors
    /// Returns an error if the file is damaged.
    pub fn read() -> anyhow::Result<Option<Self>> {
        let Some(file) = file().filter(|file| file.exists()) else {
            return Ok(None);
        };
        let advice = || format!("{} is damaged; run `picket login`", file.display());
        let text = picket_files::read_text(&file).with_context(advice)?;
        serde_json::from_str(&text).map(Some).with_context(advice)
    }

    /// Saves the session in a file that only this user can read.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn write(&self) -> anyhow::Result<()> {
        let (folder, file) = folder()
            .zip(file())
            .context("set HOME or XDG_CONFIG_HOME")?;
        let json = serde_json::to_vec(self)?;
        let mut builder = std::fs::DirBuilder::new();
        let created = builder.recursive(true).mode(0o700).create(folder);
        created
            .and_then(|()| picket_sign_in::write_private_file(&file, &json))
            .with_context(|| format!("{}: cannot be written", file.display()))
    }
}

/// A client for one dashboard.
pub struct Login {
    /// `scheme://host`, and the dashboard's path if it has one.
    pub url: String,
    token: Secret,
    http: reqwest::Client,
}

impl Login {
    /// Creates the client. It makes no call.
    ///
    /// # Errors
    /// Returns an error for plain HTTP to another machine, or a bad address or CA.
    pub fn new(saved: &SavedLogin) -> anyhow::Result<Self> {
        let url = Url::parse(&saved.url).ok();
        let url = url.filter(|url| is_private(url.as_str())).context(
            "the dashboard's address must start with https://; http:// is allowed only for \
             localhost",
        )?;
        let mut headers = HeaderMap::new();
        headers.insert("x-picket", HeaderValue::from_static("1"));
        let mut http = picket_http::client_for(&url)
            .default_headers(headers)
            .timeout(CALL_TIMEOUT);
        if url.host_str() == Some(LOCAL_DASHBOARD_HOST) {
            // Browsers know this name, but many systems would ask DNS or a proxy for it.
            let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            let addresses = loopback.map(|ip| SocketAddr::new(ip, 0));
            http = http
                .no_proxy()
                .resolve_to_addrs(LOCAL_DASHBOARD_HOST, &addresses);
        }
        if !saved.ca_pem.is_empty() {
            let authorities = picket_http::ca_certificates(saved.ca_pem.as_bytes());
            http = http.tls_certs_only(authorities.map_err(anyhow::Error::msg)?);
        }
        Ok(Self {
            url: url.origin().ascii_serialization() + url.path().trim_end_matches('/'),
            token: Secret::new(saved.token.trim()),
            http: http.build()?,
        })
    }

    /// Makes the session from the environment, or else the saved one, the active one of this
    /// process. Returns `None` if there is neither.
    ///
    /// # Errors
    /// Returns an error if the session cannot be read.
    pub fn activate() -> anyhow::Result<Option<&'static Self>> {
        let variable = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
        let saved = match (variable(URL_VARIABLE), variable(TOKEN_VARIABLE)) {
            (Some(url), Some(token)) => Some(SavedLogin {
                url,
                token,
                ca_pem: String::new(),
            }),
            (None, None) => SavedLogin::read()?,
            _ => anyhow::bail!("set both {URL_VARIABLE} and {TOKEN_VARIABLE}, or neither"),
        };
        let login = saved.as_ref().map(Self::new).transpose()?;
        Ok(login.map(|login| ACTIVE.get_or_init(|| login)))
    }

    #[must_use]
    pub fn active() -> Option<&'static Self> {
        ACTIVE.get()
    }

    /// Returns the active login, or else a client for a dashboard without sign-in on this machine.
    ///
    /// # Errors
    /// Returns an error if the dashboard needs a login.
    pub fn active_or_local(config: &Config) -> anyhow::Result<&'static Self> {
        static LOCAL: OnceLock<Login> = OnceLock::new();
        if let Some(login) = Self::active() {
            return Ok(login);
        }
        anyhow::ensure!(
            !config.sign_in.is_on(),
            "this command works through the dashboard: run `picket login URL`, and leave out --config"
        );
        let local = Self::new(&SavedLogin {
            url: format!("http://{}", link::local_address(config)?),
            token: link::read_token(config)?,
            ca_pem: String::new(),
        })?;
        Ok(LOCAL.get_or_init(|| local))
    }

    /// Returns the error of a command that the dashboard cannot carry out.
    #[must_use]
    pub fn needs_certificate(&self) -> anyhow::Error {
        anyhow::anyhow!(
            "this command does not work through {}; pass --config FILE to use a certificate, or \
             run `picket logout`",
            self.url
        )
    }

    /// Starts a request to `path`, which may have a query.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = self.http.request(method, format!("{}{path}", self.url));
        request.bearer_auth(self.token.expose())
    }

    /// Posts JSON and reads the answer.
    ///
    /// # Errors
    /// Same as [`send`].
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        let request = self.request(Method::POST, path).json(body);
        read_json(request).await.with_context(|| self.url.clone())
    }

    /// Posts to one of the routes behind the dashboard's buttons.
    ///
    /// # Errors
    /// Returns the reason if the command was not carried out.
    pub async fn command(&self, path: &str, body: &impl Serialize) -> anyhow::Result<()> {
        let result: CommandResult = self.post(path, body).await?;
        anyhow::ensure!(result.done, "{}", result.message);
        Ok(())
    }

    #[must_use]
    pub fn coordinator_client(&self) -> CoordinatorClient {
        let url = format!("{}{}", self.url, relay::PREFIX);
        CoordinatorClient::through_dashboard(self.http.clone(), url, self.token.clone())
    }
}

/// Sends a request to the dashboard or the sign-in process.
///
/// # Errors
/// Returns the server's reason if it refuses.
pub async fn send(request: RequestBuilder) -> anyhow::Result<picket_http::Response> {
    let answer = exchange(request).await?;
    anyhow::ensure!(answer.is_success(), "{}", describe_refusal(&answer));
    Ok(answer)
}

fn describe_failure(error: reqwest::Error) -> anyhow::Error {
    let origin = error.url().map(|url| url.origin().ascii_serialization());
    let why = picket_http::describe_error(error);
    anyhow::anyhow!(
        "{} does not answer: {why}",
        origin.as_deref().unwrap_or("the dashboard")
    )
}

/// Like [`send`], but returns refusals, too.
///
/// # Errors
/// Returns an error if there is no whole answer.
pub async fn exchange(request: RequestBuilder) -> anyhow::Result<picket_http::Response> {
    let answer = picket_http::send(request, ANSWER_BYTES_MAX).await;
    let answer = answer.map_err(describe_failure)?;
    anyhow::ensure!(
        !answer.is_truncated,
        "the answer is too large; ask for less"
    );
    Ok(answer)
}

/// Like [`send`], for an answer in JSON.
///
/// # Errors
/// Same as [`send`].
pub async fn read_json<T: DeserializeOwned>(request: RequestBuilder) -> anyhow::Result<T> {
    let answer = send(request).await?;
    serde_json::from_slice(&answer.body)
        .context("the answer is not that of a Picket dashboard of this release with sign-in on")
}

/// Returns the reason of a refusal as one line.
#[must_use]
pub fn describe_refusal(answer: &picket_http::Response) -> String {
    let json: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let text = String::from_utf8_lossy(&answer.body);
    let reason = json["why"].as_str().or(json["message"].as_str());
    match reason.unwrap_or(text.trim()) {
        // A proxy's page.
        page if page.is_empty() || page.starts_with('<') => format!("status {}", answer.status),
        reason => picket_core::visible::line(&format!("{reason:.1000}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reaches_the_local_dashboard_by_its_name_without_dns() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let router = axum::Router::new().fallback(async || "here");
        tokio::spawn(async move { axum::serve(listener, router).await });
        let login = Login::new(&SavedLogin {
            url: format!("http://{LOCAL_DASHBOARD_HOST}:{port}"),
            token: "t".to_owned(),
            ca_pem: String::new(),
        });
        let answer = send(login.unwrap().request(Method::GET, "/")).await;
        assert_eq!(answer.unwrap().body, b"here");
    }
}
