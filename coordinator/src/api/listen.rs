//! Accepts connections. The TLS handshake identifies the caller before any request is read.

use super::slots::ConnectionSlots;
use super::{Caller, Node, client_calls, node_calls, reads};
use crate::raft::wire::ALPN;
use crate::tls::principal_of;
use axum::Router;
use axum::body::Body;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use picket_coordinator_transport::client;
use picket_coordinator_transport::stamp::{self, Stamp};
use picket_core::ids::{ClusterName, Principal};
use picket_listener::{Incoming, ListenerSettings, TlsListener, TlsStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

/// Handshakes in progress at once. Further connections wait in the kernel's accept queue.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Commands in progress on one connection, and HTTP requests.
const CALLS_MAX: (usize, u32) = (1024, 256);
/// The same for a joined cluster, which must not take all of a node's calls and watches.
const STAMPED_CALLS_MAX: (usize, u32) = (8, 8);
/// Time between two checks that a stamped connection may stay open.
const STAMP_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Accepts connections until `stop` is cancelled, then drops all of them at once: every caller
/// retries.
pub async fn run(
    listener: TcpListener,
    tls: Arc<rustls::ServerConfig>,
    node: Arc<Node>,
    stop: CancellationToken,
) {
    let router = super::router(node.clone());
    let slots = ConnectionSlots::default();
    let settings = ListenerSettings::new(HANDSHAKES_MAX, HANDSHAKE_TIMEOUT);
    let mut listener = TlsListener::new(listener, tls, settings);
    let serving = listener.serve(|incoming, handshake| {
        let (router, node, slots) = (router.clone(), node.clone(), slots.clone());
        Some(async move {
            let ended = match tls_handshake(incoming).await {
                Ok((stream, caller)) => {
                    drop(handshake);
                    serve_connection(stream, caller, &slots, router, node).await
                }
                Err(why) => Err(why),
            };
            if let Err(why) = ended {
                tracing::debug!(why, "a connection ended");
            }
        })
    });
    stop.run_until_cancelled(serving).await;
    listener.shutdown().await;
}

async fn tls_handshake(incoming: Incoming) -> Result<(TlsStream, Caller), String> {
    let stream = incoming.handshake().await.map_err(|e| e.to_string())?;
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let certificate = certificates
        .first()
        .ok_or("the peer presented no certificate")?;
    let caller = Caller(principal_of(certificate).map_err(|e| e.to_string())?);
    Ok((stream, caller))
}

async fn serve_connection(
    mut stream: TlsStream,
    Caller(peer): Caller,
    slots: &ConnectionSlots,
    router: Router,
    node: Arc<Node>,
) -> Result<(), String> {
    let protocol = stream.get_ref().1.alpn_protocol();
    let protocol = protocol.unwrap_or_default().to_vec();
    if protocol != stamp::ALPN {
        if let Some(cluster) = peer.cluster()
            && node
                .machine
                .read(|state| state.fleet().members.contains_key(cluster))
        {
            return Err(format!(
                "{cluster} may connect only through the hub's endpoint"
            ));
        }
        let caller = Caller(peer);
        return serve_caller(stream, &protocol, caller, CALLS_MAX, slots, router, node).await;
    }
    if peer != Principal::Hub {
        return Err(format!("{peer} may not stamp a connection"));
    }
    let stamp = tokio::time::timeout(HANDSHAKE_TIMEOUT, Stamp::read(&mut stream))
        .await
        .map_err(|_| "the stamp timed out".to_owned())?
        .map_err(|e| e.to_string())?;
    let stamped: Principal = stamp.principal.parse()?;
    let Some(cluster) = stamped.cluster().cloned() else {
        return Err(format!("{stamped} is not a role of a cluster"));
    };
    require_joined(&node, &cluster).await?;
    let (protocol, caller) = (stamp.protocol.as_bytes(), Caller(stamped));
    let serving = serve_caller(
        stream,
        protocol,
        caller,
        STAMPED_CALLS_MAX,
        slots,
        router,
        node.clone(),
    );
    tokio::select! {
        ended = serving => ended,
        why = wait_until_not_joined(&node, &cluster) => Err(why),
    }
}

/// Also fails while this node has no quorum. The cluster knows only one address, so it reaches
/// another node only if this one ends the connection.
async fn require_joined(node: &Node, cluster: &ClusterName) -> Result<(), String> {
    if reads::wait_for_read_index(node, "a stamp").await.is_err() {
        return Err("this node has no quorum".to_owned());
    }
    if node
        .machine
        .read(|state| state.fleet().keys_of(cluster).is_none())
    {
        return Err(format!("{cluster} is not a joined cluster"));
    }
    Ok(())
}

async fn wait_until_not_joined(node: &Node, cluster: &ClusterName) -> String {
    loop {
        tokio::time::sleep(STAMP_CHECK_INTERVAL).await;
        if let Err(why) = require_joined(node, cluster).await {
            return why;
        }
    }
}

async fn serve_caller(
    stream: TlsStream,
    protocol: &[u8],
    caller: Caller,
    (commands_max, requests_max): (usize, u32),
    slots: &ConnectionSlots,
    router: Router,
    node: Arc<Node>,
) -> Result<(), String> {
    let Some(_slot) = slots.try_reserve(&caller.0) else {
        metrics::counter!("picket_coordinator_connections_refused_total").increment(1);
        return Err(format!(
            "the connection limit for {} or for all clients is reached",
            caller.0
        ));
    };
    match protocol {
        ALPN => return node_calls::serve(node, &caller.0, stream).await,
        client::ALPN => return client_calls::serve(node, caller.0, commands_max, stream).await,
        _ => {}
    }
    let service = service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(caller.clone());
        router.clone().oneshot(request.map(Body::new))
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(requests_max)
        .keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5));
    builder
        .serve_connection(TokioIo::new(stream), service)
        .await
        .map_err(|e| e.to_string())
}
