//! Accepts connections. The TLS handshake identifies the peer before any request is read.

use axum::Router;
use axum::body::Body;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use picket_core::ids::Principal;
use picket_listener::{Incoming, ListenerSettings, TlsListener};
use rustls::pki_types::CertificateDer;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tower::ServiceExt as _;

/// Further connections wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 512;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Also closes idle connections. The client drops them sooner.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the principal that a verified certificate names.
pub type Identify = fn(&CertificateDer<'_>) -> Option<Principal>;

/// Serves `router` to the dashboard and to users with a certificate, until the future is dropped.
pub async fn serve(
    listener: TcpListener,
    mut tls: rustls::ServerConfig,
    identify: Identify,
    router: Router,
) -> Infallible {
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let settings = ListenerSettings::new(CONNECTIONS_MAX, HANDSHAKE_TIMEOUT);
    let mut listener = TlsListener::new(listener, Arc::new(tls), settings);
    let serving = listener.serve(move |incoming, slot| {
        let served = serve_connection(incoming, identify, router.clone());
        Some(async move {
            if let Err(why) = served.await {
                tracing::debug!(why, "a connection ended");
            }
            drop(slot);
        })
    });
    serving.await
}

async fn serve_connection(
    incoming: Incoming,
    identify: Identify,
    router: Router,
) -> Result<(), String> {
    let stream = incoming.handshake().await.map_err(|e| e.to_string())?;
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let peer = match certificates.first().and_then(identify) {
        Some(peer @ (Principal::Dashboard | Principal::Human(_))) => peer,
        _ => return Err("the peer is neither the dashboard nor a user".to_owned()),
    };
    let service = service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(peer.clone());
        router.clone().oneshot(request.map(Body::new))
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service)
        .await
        .map_err(|e| e.to_string())
}
