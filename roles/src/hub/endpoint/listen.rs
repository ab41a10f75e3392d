//! Accepts the connections of joined clusters on one port. The protocol in the TLS handshake says
//! whether a connection is for the endpoint itself or for the coordinator.

use super::calls::{self, Caller};
use super::{Hub, Members, count_refusal};
use crate::hub::link::wire;
use anyhow::{Context as _, bail};
use axum::body::Body;
use axum::response::IntoResponse as _;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use picket_coordinator::pki::ClusterIdentity;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_transport::client;
use picket_coordinator_transport::stamp::{self, Stamp};
use picket_core::ids::Principal;
use picket_listener::{Incoming, ListenerSettings, TlsListener, TlsStream};
use rustls::pki_types::ServerName;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that have shown no valid certificate yet: in all, and from one address.
const STRANGERS_MAX: usize = 512;
const STRANGERS_PER_ADDRESS_MAX: usize = 64;
/// Such a connection ends after this time, which is enough to join.
const STRANGER_LIFE: Duration = Duration::from_secs(15);
/// A cluster that has just joined may not be in this process's list yet.
const LISTING_DELAY_MAX: Duration = Duration::from_secs(3);
const CALLS_PER_CONNECTION_MAX: u32 = 64;
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
const NODE_DIAL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
struct Endpoint {
    hub: Arc<Hub>,
    to_nodes: TlsConnector,
}

/// Accepts connections until the future is dropped, which ends all of them.
///
/// # Errors
/// Returns an error if the certificates cannot be read.
pub async fn serve(hub: Arc<Hub>, listener: TcpListener) -> anyhow::Result<()> {
    let dir = hub.wiring.pki_dir();
    let identity = TlsIdentity::read(dir, &Principal::Hub)?;
    let (mut server, mut to_nodes) = (identity.hub_server_config(dir)?, identity.client_config()?);
    server.alpn_protocols = vec![wire::ALPN.to_vec(), client::ALPN.to_vec(), b"h2".to_vec()];
    to_nodes.alpn_protocols = vec![stamp::ALPN.to_vec()];
    let endpoint = Endpoint {
        hub,
        to_nodes: TlsConnector::from(Arc::new(to_nodes)),
    };
    // Each stranger holds a clone of its address's entry.
    let mut strangers: HashMap<IpAddr, Arc<()>> = HashMap::new();
    // The loop never waits for a slot, because it refuses strangers beyond their limits.
    let settings = ListenerSettings::new(usize::MAX, HANDSHAKE_TIMEOUT);
    let mut listener = TlsListener::new(listener, Arc::new(server), settings);
    let serving = listener.serve(|incoming, _| {
        let from = incoming.from;
        let count = |entry: &Arc<()>| Arc::strong_count(entry) - 1;
        strangers.retain(|_, entry| count(entry) > 0);
        let all: usize = strangers.values().map(count).sum();
        let entry = strangers.entry(from.ip()).or_default();
        if all >= STRANGERS_MAX || count(entry) >= STRANGERS_PER_ADDRESS_MAX {
            count_refusal("connections");
            return None;
        }
        let (endpoint, stranger) = (endpoint.clone(), entry.clone());
        Some(async move {
            if let Err(error) = endpoint.serve_connection(incoming, stranger).await {
                tracing::debug!(%from, "a connection ended: {error:#}");
            }
        })
    });
    match serving.await {}
}

fn is_listed(members: &Members, identity: &ClusterIdentity) -> bool {
    let member = members.get(&identity.cluster);
    member.is_some_and(|member| member.keys == identity.keys)
}

impl Endpoint {
    async fn serve_connection(&self, incoming: Incoming, stranger: Arc<()>) -> anyhow::Result<()> {
        let stream = incoming.handshake().await?;
        let session = stream.get_ref().1;
        let protocol = session.alpn_protocol().unwrap_or_default().to_vec();
        let certificate = session.peer_certificates().unwrap_or_default().first();
        let identity = certificate.and_then(ClusterIdentity::of);
        let Some(caller) = self.identify(identity).await else {
            anyhow::ensure!(protocol == wire::ALPN, "the peer is not a joined cluster");
            return timeout(STRANGER_LIFE, self.serve_calls(stream, None)).await?;
        };
        drop(stranger);
        let Ok(_slot) = caller.member.connections.try_acquire() else {
            caller.member.relay.note_busy_link();
            count_refusal("connections");
            bail!("{} has too many connections", caller.identity.cluster);
        };
        let identity = &*caller.identity;
        let serving = async {
            if protocol == wire::ALPN {
                self.serve_calls(stream, Some(caller.clone())).await
            } else {
                self.pass_to_node(stream, &protocol, &identity.role).await
            }
        };
        let mut members = self.hub.members.subscribe();
        let revoked = async {
            _ = members.wait_for(|all| !is_listed(all, identity)).await;
        };
        let life = identity.expires_at.duration_since(SystemTime::now());
        tokio::select! {
            ended = serving => ended,
            () = revoked => Err(anyhow::anyhow!("{} was removed", identity.cluster)),
            () = tokio::time::sleep(life.unwrap_or_default()) => Ok(()),
        }
    }

    /// Returns `None` unless the certificate has the keys with which its cluster is joined.
    async fn identify(&self, identity: Option<ClusterIdentity>) -> Option<Caller> {
        let identity = Arc::new(identity?);
        let mut members = self.hub.members.subscribe();
        let listed = async {
            let all = members.wait_for(|all| is_listed(all, &identity)).await;
            all.ok()?.get(&identity.cluster).cloned()
        };
        let Ok(Some(member)) = timeout(LISTING_DELAY_MAX, listed).await else {
            count_refusal("revoked");
            return None;
        };
        Some(Caller { identity, member })
    }

    async fn serve_calls(&self, stream: TlsStream, caller: Option<Caller>) -> anyhow::Result<()> {
        let calls_max = caller.as_ref().map_or(1, |_| CALLS_PER_CONNECTION_MAX);
        let hub = self.hub.clone();
        let service = service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
            let body = Body::new(request.into_body());
            // In a task of its own, a call runs to its end even if the connection does not.
            let answering = tokio::spawn(calls::answer(hub.clone(), caller.clone(), body));
            async move {
                let reply = answering.await;
                reply.map(|bytes| Body::from(bytes).into_response())
            }
        });
        let mut builder = Builder::new(TokioExecutor::new()).http2_only();
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(calls_max)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        let served = builder
            .serve_connection(TokioIo::new(stream), service)
            .await;
        served.map_err(|error| anyhow::anyhow!("{error}"))
    }

    /// Stamps the connection with its role and copies its bytes to a node and back.
    async fn pass_to_node(
        &self,
        stream: TlsStream,
        protocol: &[u8],
        role: &Principal,
    ) -> anyhow::Result<()> {
        anyhow::ensure!(
            role.cluster().is_some(),
            "{role} does not use the coordinator"
        );
        let mut node = self.dial_any_node().await?;
        let stamp = Stamp {
            protocol: String::from_utf8_lossy(protocol).into_owned(),
            principal: role.to_string(),
        };
        stamp.write(&mut node).await?;
        let (mut from_cluster, mut to_cluster) = tokio::io::split(stream);
        let (mut from_node, mut to_node) = tokio::io::split(node);
        // The node notices a cluster that has gone silent, so its end must end both directions.
        let copied = tokio::select! {
            up = tokio::io::copy(&mut from_cluster, &mut to_node) => up,
            down = tokio::io::copy(&mut from_node, &mut to_cluster) => down,
        };
        copied?;
        Ok(())
    }

    /// Begins with a random node, so that a retry avoids one that accepts but cannot serve.
    async fn dial_any_node(&self) -> anyhow::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let mut nodes: Vec<&String> = self.hub.wiring.config.mesh.coordinators.values().collect();
        let first = usize::from(rand::random::<u16>()) % nodes.len().max(1);
        nodes.rotate_left(first);
        for address in nodes {
            match timeout(NODE_DIAL_TIMEOUT, self.dial(address)).await {
                Ok(Ok(node)) => return Ok(node),
                Ok(Err(error)) => tracing::debug!("cannot reach the node at {address}: {error:#}"),
                Err(_) => {}
            }
        }
        bail!("no node of the coordinator accepts connections")
    }

    async fn dial(
        &self,
        address: &str,
    ) -> anyhow::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let (host, _) = address.rsplit_once(':').context("it is not host:port")?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
        let stream = picket_dns::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(self.to_nodes.connect(name, stream).await?)
    }
}
