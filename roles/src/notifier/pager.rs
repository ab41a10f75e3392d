//! Pages people. Every page is written to the log, and also sent by HTTP POST if the configuration
//! contains an address.

use picket_core::ports::{Notifier, PortError, PortResult};
use reqwest::{Client, RequestBuilder, Url};
use std::time::Duration;

/// Timeout of the HTTP request that delivers a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// An address that may contain a secret, and that no error therefore names.
#[derive(Clone)]
pub struct SecretUrl {
    name: &'static str,
    /// An unusable address fails each call, but does not stop the role.
    target: Result<(Client, Url), String>,
}

impl SecretUrl {
    /// Returns `None` if `url` is empty. Errors call it `name`.
    #[must_use]
    pub fn new(name: &'static str, url: &str, timeout: Duration) -> Option<Self> {
        let open = || {
            let url = Url::parse(url).map_err(|error| error.to_string())?;
            let client = picket_http::client_for(&url).timeout(timeout).build();
            Ok((client.map_err(picket_http::describe_error)?, url))
        };
        (!url.is_empty()).then(|| Self {
            name,
            target: open(),
        })
    }

    /// # Errors
    /// Returns `Unavailable` unless the answer is a success.
    pub async fn get(&self) -> PortResult<()> {
        self.send(|http, url| http.get(url)).await
    }

    async fn send(&self, request: impl FnOnce(Client, Url) -> RequestBuilder) -> PortResult<()> {
        let unavailable = |why: String| PortError::Unavailable {
            what: self.name.to_owned(),
            why,
        };
        let (http, url) = self.target.clone().map_err(unavailable)?;
        match request(http, url).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(unavailable(answer.status().to_string())),
            Err(error) => Err(unavailable(picket_http::describe_error(error))),
        }
    }
}

/// Sends pages to the log and optionally to an HTTP address.
#[derive(Clone)]
pub struct Pager(Option<SecretUrl>);

impl Pager {
    /// Creates a pager. With an empty `url`, pages only go to the log.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self(SecretUrl::new(
            "the pager at mesh.page_url",
            url,
            PAGE_TIMEOUT,
        ))
    }
}

impl Notifier for Pager {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        // Teams find pages in their logs by this target.
        tracing::warn!(target: "picket::roles::pager", key, text, "page");
        let Some(receiver) = &self.0 else {
            return Ok(());
        };
        let page = serde_json::json!({ "key": key, "text": text });
        receiver.send(|http, url| http.post(url).json(&page)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::response::Redirect;
    use axum::routing::any;

    #[tokio::test]
    async fn redirect_is_a_failure_that_omits_the_address() {
        let routes = axum::Router::new()
            .route("/secret", any(async || Redirect::to("/page")))
            .route("/page", any(async || "ok"));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, routes).into_future());
        let pager = |path| Pager::new(&format!("http://{address}/{path}"));
        pager("page").notify("key", "text").await.unwrap();
        let error = pager("secret")
            .notify("key", "text")
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("303") && !error.contains("secret"),
            "{error}"
        );
    }
}
