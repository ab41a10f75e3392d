use super::*;
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use picket_core::ports::{ClusterReader as _, PortError};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// An API server that accepts one token and records the tokens of all requests.
#[derive(Clone, Default)]
struct MockApiServer {
    takes: Arc<Mutex<String>>,
    shown: Arc<Mutex<Vec<String>>>,
}

impl MockApiServer {
    async fn serve_and_return_url(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new()
            .fallback(handle_request)
            .with_state(self.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        url
    }

    fn accept_token(&self, token: &str) {
        token.clone_into(&mut self.takes.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Returns the tokens of all requests since the last call.
    fn take_received_tokens(&self) -> Vec<String> {
        std::mem::take(&mut *self.shown.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn handle_request(State(api): State<MockApiServer>, headers: HeaderMap) -> Response {
    let shown = headers
        .get("authorization")
        .and_then(|v| v.to_str().ok())
        .and_then(|v| v.strip_prefix("Bearer "))
        .unwrap_or_default();
    api.shown
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .push(shown.to_owned());
    if shown != *api.takes.lock().unwrap_or_else(PoisonError::into_inner) {
        let status = serde_json::json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "Unauthorized", "reason": "Unauthorized", "code": 401 });
        return (StatusCode::UNAUTHORIZED, axum::Json(status)).into_response();
    }
    axum::Json(serde_json::json!({ "metadata": {}, "items": [], "status": { "allowed": true } }))
        .into_response()
}

/// Writes a token file with an old modification time, so that the reader does not assume that it is
/// still being written.
fn write_backdated_token(path: &Path, token: &str) {
    std::fs::write(path, token).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(60))
        .unwrap();
}

#[tokio::test]
async fn uses_renewed_token_without_restart() {
    picket_tls::install();
    let (api, folder) = (MockApiServer::default(), tempfile::tempdir().unwrap());
    let path = folder.path().join("token");
    write_backdated_token(&path, "of-the-first-hour");
    api.accept_token("of-the-first-hour");
    let file = path.display().to_string();
    let cluster = Cluster {
        name: "east".into(),
        api_url: api.serve_and_return_url().await,
        read_token_file: file.clone(),
        write_token_file: file,
        ..Cluster::default()
    };
    let (observer, actuator) = (
        build_cluster_reader(&cluster).await.unwrap(),
        build_kubernetes_executor(&cluster).unwrap(),
    );
    observer
        .read(&Default::default(), &Default::default())
        .await
        .unwrap();
    let requests = api.take_received_tokens().len();
    actuator.check_permissions().await.unwrap();
    assert!(
        api.take_received_tokens()
            .iter()
            .all(|token| token == "of-the-first-hour")
    );

    // The old token has expired and there is no new one. No request may be sent twice.
    api.accept_token("of-the-second-hour");
    let refused = observer
        .read(&Default::default(), &Default::default())
        .await;
    assert!(
        matches!(&refused, Err(PortError::Unavailable { why, .. }) if why.contains("refuses the token")),
        "{refused:?}"
    );
    let shown = api.take_received_tokens();
    assert!(
        (1..=requests).contains(&shown.len())
            && shown.iter().all(|token| token == "of-the-first-hour"),
        "{shown:?}"
    );

    write_backdated_token(&path, "of-the-second-hour");
    observer
        .read(&Default::default(), &Default::default())
        .await
        .unwrap();
    actuator.check_permissions().await.unwrap();
    assert_eq!(
        api.take_received_tokens().last().unwrap(),
        "of-the-second-hour"
    );
}
