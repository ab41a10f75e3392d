//! A connection to another node that is opened on demand and reopened after a failure.

use super::addresses::AddressBook;
use super::wire::ALPN;
use crate::pki;
use crate::tls::{TlsError, TlsIdentity, principal_of};
use picket_coordinator_transport::connection::{CallFailure, Connection};
use picket_coordinator_transport::frame::{self, Frame, FrameReader};
use picket_core::ids::Principal;
use picket_core::membership::seat_of;
use picket_core::retry::Backoff;
use rand::{RngExt as _, SeedableRng as _};
use rustls::pki_types::ServerName;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Deadline for connecting to another node, including the first frame, which identifies the caller.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Shortest and longest pause between two attempts to connect.
const RECONNECT_BACKOFF: Backoff = Backoff {
    first_ms: 25,
    max_ms: 500,
};

/// Why a call to another node failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No connection could be made.
    #[error("node {0} cannot be reached: {1}")]
    Unreachable(u64, String),
    /// The connection broke, or the answer was invalid.
    #[error("the call to node {0} failed: {1}")]
    Failed(u64, String),
}

/// Builds the first frame of a connection, `(kind, body)`, from the id of the target node. The
/// frame identifies the caller, and the target accepts it by answering with kind 0.
pub type GreetingBuilder = Arc<dyn Fn(u64) -> (u8, Vec<u8>) + Send + Sync>;

/// A connection whose greeting was accepted, or why there is none.
type Dialed = Result<(TlsStream<TcpStream>, FrameReader), String>;

/// Opens TLS connections to the other coordinator nodes.
pub struct Dialer {
    tls: TlsConnector,
    addresses: AddressBook,
    greeting: GreetingBuilder,
}

impl Dialer {
    /// Creates a dialer that authenticates as `identity` and finds nodes in `addresses`.
    ///
    /// # Errors
    /// Returns an error if the certificates cannot be used.
    pub fn new(
        identity: &TlsIdentity,
        addresses: AddressBook,
        greeting: GreetingBuilder,
    ) -> Result<Self, TlsError> {
        let mut config = identity.client_config()?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(Self {
            tls: TlsConnector::from(Arc::new(config)),
            addresses,
            greeting,
        })
    }

    async fn dial(self: Arc<Self>, node: u64) -> Dialed {
        let opened = tokio::time::timeout(DIAL_TIMEOUT, self.open(node)).await;
        match opened.map_err(|_| format!("no connection within {DIAL_TIMEOUT:?}"))?? {
            (stream, incoming, Frame { kind: 0, .. }) => Ok((stream, incoming)),
            (_, _, refusal) => Err(String::from_utf8_lossy(&refusal.body).into_owned()),
        }
    }

    /// Connects, sends the first frame, and returns the connection with the answer.
    pub(crate) async fn open(
        &self,
        node: u64,
    ) -> Result<(TlsStream<TcpStream>, FrameReader, Frame), String> {
        let seat = seat_of(node);
        let address = self
            .addresses
            .address_of(node)
            .ok_or("its address is not known here")?;
        let stream = picket_dns::connect(&address.to_string())
            .await
            .map_err(|e| format!("{address}: {e}"))?;
        stream.set_nodelay(true).map_err(|e| e.to_string())?;
        // The certificate must belong to the requested node, whatever the address.
        let name = ServerName::try_from(pki::node_host_name(seat)).map_err(|e| e.to_string())?;
        let mut stream = self
            .tls
            .connect(name, stream)
            .await
            .map_err(|e| format!("{address}: {e}"))?;
        let presented = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(|c| c.first())
            .ok_or("it presented no certificate")?;
        match principal_of(presented) {
            Ok(Principal::Node(presented)) if presented == seat => {}
            other => return Err(format!("{address} is {other:?}, not node {node}")),
        }
        if stream.get_ref().1.alpn_protocol() != Some(ALPN) {
            return Err(format!(
                "{address} does not support the protocol {}",
                String::from_utf8_lossy(ALPN)
            ));
        }
        let (kind, body) = (self.greeting)(node);
        write_first_frame(&mut stream, 0, kind, &body).await?;
        let mut incoming = FrameReader::new();
        incoming.allow_large_frames();
        let answer = read_first_frame(&mut stream, &mut incoming).await?;
        Ok((stream, incoming, answer))
    }
}

/// Sends the greeting of a connection, or the answer to it.
pub(crate) async fn write_first_frame(
    stream: &mut (impl AsyncWrite + Unpin),
    call: u64,
    kind: u8,
    body: &[u8],
) -> Result<(), String> {
    let mut out = Vec::new();
    frame::append_frame(&mut out, call, kind, |out: &mut Vec<u8>| {
        out.extend_from_slice(body);
        Ok::<_, String>(())
    })
    .map_err(|e| e.to_string())?;
    stream.write_all(&out).await.map_err(|e| e.to_string())?;
    stream.flush().await.map_err(|e| e.to_string())
}

/// Reads what the other side sent with [`write_first_frame`].
pub(crate) async fn read_first_frame(
    stream: &mut (impl AsyncRead + Unpin),
    incoming: &mut FrameReader,
) -> Result<Frame, String> {
    loop {
        if let Some(frame) = incoming.next_frame().map_err(|e| e.to_string())? {
            return Ok(frame);
        }
        let read = incoming.fill_buffer(stream).await;
        if read.map_err(|e| e.to_string())? == 0 {
            return Err("the connection was closed during the greeting".to_owned());
        }
    }
}

#[derive(Default)]
struct ReconnectBackoffState {
    count: u32,
    not_before: Option<(Instant, String)>,
    /// The attempt outlives a caller that gives up. A vote waits for less time than a handshake
    /// takes on a busy machine, so no election could succeed if each vote began a new one.
    attempt: Option<JoinHandle<Dialed>>,
}

/// A reconnecting connection to one node.
pub struct PeerLink {
    node: u64,
    dialer: Arc<Dialer>,
    current: RwLock<Option<Arc<Connection>>>,
    /// State of the reconnect back-off. Its lock also allows only one attempt to connect at a time.
    backoff: Mutex<ReconnectBackoffState>,
}

impl PeerLink {
    /// Creates the link without connecting.
    pub fn new(node: u64, dialer: Arc<Dialer>) -> Self {
        let backoff = Mutex::new(ReconnectBackoffState::default());
        Self {
            node,
            dialer,
            current: RwLock::default(),
            backoff,
        }
    }

    pub const fn node(&self) -> u64 {
        self.node
    }

    fn current_connection(&self) -> Option<Arc<Connection>> {
        self.current
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
            .filter(|c| c.is_open())
    }

    /// Returns the open connection, or opens a new one.
    ///
    /// # Errors
    /// Returns an error if connecting fails, or failed so recently that the back-off still lasts.
    pub async fn connection(&self) -> Result<Arc<Connection>, CallError> {
        if let Some(connection) = self.current_connection() {
            return Ok(connection);
        }
        let mut backoff = self.backoff.lock().await;
        if let Some(connection) = self.current_connection() {
            return Ok(connection);
        }
        if let Some((until, why)) = &backoff.not_before
            && Instant::now() < *until
        {
            return Err(CallError::Unreachable(self.node, why.clone()));
        }
        let dial = || tokio::spawn(Arc::clone(&self.dialer).dial(self.node));
        let dialed = backoff.attempt.get_or_insert_with(dial).await;
        backoff.attempt = None;
        match dialed.unwrap_or_else(|error| Err(error.to_string())) {
            Ok((stream, incoming)) => {
                let connection = Connection::start(stream, incoming);
                *backoff = ReconnectBackoffState::default();
                *self.current.write().unwrap_or_else(PoisonError::into_inner) =
                    Some(connection.clone());
                Ok(connection)
            }
            Err(why) => {
                backoff.count = backoff.count.saturating_add(1);
                let pause = RECONNECT_BACKOFF.delay(backoff.count, random_fraction());
                backoff.not_before = Some((Instant::now() + pause, why.clone()));
                Err(CallError::Unreachable(self.node, why))
            }
        }
    }

    /// Same as [`PeerLink::connection`], but waits until the back-off is over instead of failing at
    /// once. For callers that would retry immediately.
    ///
    /// # Errors
    /// Returns an error if connecting fails.
    pub async fn connection_after_backoff(&self) -> Result<Arc<Connection>, CallError> {
        if let Some(connection) = self.current_connection() {
            return Ok(connection);
        }
        let not_before = self
            .backoff
            .lock()
            .await
            .not_before
            .as_ref()
            .map(|(until, _)| *until);
        if let Some(until) = not_before {
            tokio::time::sleep_until(until).await;
        }
        self.connection().await
    }

    /// Sends a call and waits for its answer.
    ///
    /// # Errors
    /// Returns an error if there is no connection or no answer in time.
    pub async fn call<E: std::fmt::Display>(
        &self,
        kind: u8,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
        timeout: Duration,
    ) -> Result<Frame, CallError> {
        let begun = Instant::now();
        let connection = tokio::time::timeout(timeout, self.connection()).await;
        let connection = connection.map_err(|_| {
            CallError::Unreachable(self.node, format!("no connection within {timeout:?}"))
        })??;
        let sent = connection
            .send(kind, write)
            .map_err(|e| self.to_call_error(&e))?;
        sent.wait_for_answer(timeout.saturating_sub(begun.elapsed()))
            .await
            .map_err(|e| self.to_call_error(&e))
    }

    /// Converts a transport failure into an error that names the node.
    pub fn to_call_error(&self, lost: &CallFailure) -> CallError {
        CallError::Failed(self.node, lost.to_string())
    }
}

impl Drop for PeerLink {
    fn drop(&mut self) {
        if let Some(connection) = self
            .current
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
        {
            connection.close_with_reason("this node closed the connection".to_owned());
        }
    }
}

/// Returns a random number from 0 to 1.
fn random_fraction() -> f64 {
    let mut seed = [0; 8];
    // If the random source fails, the back-off has no jitter, which is harmless.
    let _ = picket_tls::provider().secure_random.fill(&mut seed);
    rand::rngs::SmallRng::seed_from_u64(u64::from_le_bytes(seed)).random_range(0.0..=1.0)
}
