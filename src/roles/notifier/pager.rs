//! Pages people. Every page is written to the log, and also sent by HTTP POST if the configuration
//! contains an address.

use picket_core::ports::{Notifier, PortError, PortResult};
use reqwest::{Client, Url};
use std::time::Duration;

/// Sends pages to the log and optionally to an HTTP address.
#[derive(Clone, Debug)]
pub struct Pager {
    /// An unusable address fails each page, but does not stop the role.
    receiver: Option<Result<(Client, Url), String>>,
}

/// Timeout of the HTTP request that delivers a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

impl Pager {
    /// Creates a pager. With an empty `url`, pages only go to the log.
    #[must_use]
    pub fn new(url: &str) -> Self {
        let receiver = (!url.is_empty()).then(|| {
            let url = Url::parse(url).map_err(|error| error.to_string())?;
            let client = picket_http::client_for(&url).timeout(PAGE_TIMEOUT).build();
            Ok((client.map_err(picket_http::describe_error)?, url))
        });
        Self { receiver }
    }
}

impl Notifier for Pager {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        // Teams find pages in their logs by this target.
        tracing::warn!(target: "picket::roles::pager", key, text, "page");
        let Some(receiver) = self.receiver.clone() else {
            return Ok(());
        };
        // The error omits the address, which may contain a secret.
        let unavailable = |why: String| PortError::Unavailable {
            what: "the pager at mesh.page_url".to_owned(),
            why,
        };
        let (http, url) = receiver.map_err(unavailable)?;
        let page = serde_json::json!({ "key": key, "text": text });
        match http.post(url).json(&page).send().await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(unavailable(answer.status().to_string())),
            Err(error) => Err(unavailable(picket_http::describe_error(error))),
        }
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
