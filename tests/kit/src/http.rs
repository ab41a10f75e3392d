//! A wiremock server that a script answers, and whose requests a test can wait for.

use crate::eventually;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use wiremock::http::HeaderMap;
use wiremock::{Mock, MockServer, Request, matchers};

pub use wiremock::ResponseTemplate;

pub fn response(status: u16, body: impl ToString) -> ResponseTemplate {
    ResponseTemplate::new(status).set_body_string(body.to_string())
}

#[derive(Clone, Debug)]
pub struct Received {
    pub path: String,
    pub headers: HeaderMap,
    /// `Null` if the body is no JSON.
    pub body: Value,
}

impl Received {
    fn new(request: &Request) -> Self {
        Self {
            path: request.url.path().to_owned(),
            headers: request.headers.clone(),
            body: request.body_json().unwrap_or_default(),
        }
    }
}

pub struct HttpMock {
    server: MockServer,
    down: Arc<Mutex<BTreeSet<String>>>,
}

impl HttpMock {
    /// Starts a server on loopback. `script` gets each request, and how many it has had before.
    pub async fn start(
        script: impl Fn(&Received, usize) -> ResponseTemplate + Send + Sync + 'static,
    ) -> Self {
        // A server from wiremock's pool could still get requests that an earlier test has sent.
        let mock = Self {
            server: MockServer::builder().start().await,
            down: Arc::default(),
        };
        let down = mock.down.clone();
        let answered = AtomicUsize::new(0);
        let respond = move |request: &Request| {
            let request = Received::new(request);
            let down = down.lock().unwrap();
            if down.iter().any(|prefix| request.path.starts_with(prefix)) {
                return response(503, "down");
            }
            script(&request, answered.fetch_add(1, Ordering::Relaxed))
        };
        let all = Mock::given(matchers::any()).respond_with(respond);
        mock.server.register(all).await;
        mock
    }

    pub fn url(&self, path: &str) -> String {
        self.server.uri() + path
    }

    /// Answers the next request to `path` in place of the script. Several answers form a queue.
    pub async fn answer_once(&self, path: &str, response: ResponseTemplate) {
        let mock = Mock::given(matchers::path(path)).respond_with(response);
        let once = mock.up_to_n_times(1).with_priority(1);
        self.server.register(once).await;
    }

    /// Sets whether the paths that start with `prefix` get the status 503.
    pub fn set_down(&self, prefix: &str, is_down: bool) {
        let mut down = self.down.lock().unwrap();
        if is_down {
            down.insert(prefix.to_owned());
        } else {
            down.remove(prefix);
        }
    }

    /// Returns the requests so far whose path starts with `prefix`.
    pub async fn requests(&self, prefix: &str) -> Vec<Received> {
        let mut requests = self.server.received_requests().await.unwrap();
        requests.retain(|request| request.url.path().starts_with(prefix));
        requests.iter().map(Received::new).collect()
    }

    pub async fn count(&self, prefix: &str) -> usize {
        let requests = self.server.received_requests().await.unwrap();
        let paths = requests.iter().map(|request| request.url.path());
        paths.filter(|path| path.starts_with(prefix)).count()
    }

    /// Returns [`Self::requests`] once there are at least `count`.
    pub async fn wait_for(&self, prefix: &str, count: usize) -> Vec<Received> {
        let what = format!("{count} requests to {prefix}");
        eventually(&what, async || match self.count(prefix).await {
            arrived if arrived >= count => Ok(()),
            arrived => Err(format!("{arrived} have arrived")),
        })
        .await;
        self.requests(prefix).await
    }

    /// Waits for request number `n`, counted from 1, and returns its body.
    pub async fn nth_body(&self, prefix: &str, n: usize) -> Value {
        self.wait_for(prefix, n).await.remove(n - 1).body
    }
}
