//! The connection for commands to one node. It is opened on demand and reopened after a failure.

use bytes::Bytes;
use picket_coordinator_transport::client::{ALPN, call_kind};
use picket_coordinator_transport::connection::{CallFailure, Connection};
use picket_coordinator_transport::frame::{FRAME_MAX_BYTES, Frame, FrameReader};
use rustls::pki_types::ServerName;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// While a call waits for its answer, it pings the node at this interval.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Why a command was not answered.
#[derive(Debug)]
pub(crate) enum CallError {
    /// No connection could be opened. Nothing was sent.
    Dial(io::Error),
    /// The connection failed. The command may or may not have been sent.
    Failed(CallFailure),
}

/// A reconnecting connection to one node.
pub(crate) struct NodeConnection {
    /// `host:port`.
    address: String,
    tls: TlsConnector,
    /// Deadline for connecting, including the handshake, and for the answer to a ping.
    patience: Duration,
    current: Mutex<Option<Arc<Connection>>>,
    /// Allows one attempt to connect at a time. Other calls wait for it.
    dialing: tokio::sync::Mutex<()>,
}

impl NodeConnection {
    /// Connects to `address` (`host:port`) on first use. `tls` must come from
    /// [`tls_connector_for_commands`].
    pub(crate) fn new(address: &str, tls: TlsConnector, patience: Duration) -> Self {
        picket_dns::remember_address(address);
        Self {
            address: address.to_owned(),
            tls,
            patience,
            current: Mutex::default(),
            dialing: tokio::sync::Mutex::default(),
        }
    }

    fn lock_connection(&self) -> MutexGuard<'_, Option<Arc<Connection>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connection_if_open(&self) -> Option<Arc<Connection>> {
        self.lock_connection()
            .clone()
            .filter(|connection| connection.is_open())
    }

    async fn get_or_connect(&self) -> io::Result<Arc<Connection>> {
        if let Some(connection) = self.connection_if_open() {
            return Ok(connection);
        }
        let _dialing = self.dialing.lock().await;
        if let Some(connection) = self.connection_if_open() {
            return Ok(connection);
        }
        let connection = self.dial().await?;
        *self.lock_connection() = Some(connection.clone());
        Ok(connection)
    }

    async fn dial(&self) -> io::Result<Arc<Connection>> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
        let (host, _) = self
            .address
            .rsplit_once(':')
            .ok_or_else(|| invalid(format!("`{}` is not host:port", self.address)))?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(|e| invalid(e.to_string()))?;
        let stream = picket_dns::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection::start(
            self.tls.connect(name, stream).await?,
            FrameReader::with_max_frame_bytes(FRAME_MAX_BYTES),
        ))
    }

    /// Sends a command (the request as JSON) and waits for the answer. If the node stops
    /// responding, this fails before `timeout`.
    pub(crate) async fn submit(&self, text: &Bytes, timeout: Duration) -> Result<Frame, CallError> {
        let begun = Instant::now();
        let dialed = tokio::time::timeout(self.patience.min(timeout), self.get_or_connect()).await;
        let connection = dialed
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(CallError::Dial)?;
        let put = |out: &mut Vec<u8>| {
            out.extend_from_slice(text);
            Ok::<_, Infallible>(())
        };
        let sent = connection
            .send(call_kind::SUBMIT, put)
            .map_err(CallError::Failed)?;
        tokio::select! {
            biased;
            answer = sent.wait_for_answer(timeout.saturating_sub(begun.elapsed())) => answer.map_err(CallError::Failed),
            never = ping_periodically(&connection, self.patience) => match never {},
        }
    }
}

/// Pings the node periodically. If a ping gets no answer, the connection is closed, and every
/// call waiting on it fails.
async fn ping_periodically(connection: &Arc<Connection>, timeout: Duration) -> Infallible {
    loop {
        tokio::time::sleep(PING_INTERVAL).await;
        if let Ok(ping) =
            connection.send(call_kind::PING, |_: &mut Vec<u8>| Ok::<_, Infallible>(()))
        {
            // Ignore the error: the waiting call fails by itself when the connection closes.
            let _ = ping.wait_for_answer(timeout).await;
        }
    }
}

impl Drop for NodeConnection {
    fn drop(&mut self) {
        if let Some(connection) = self.lock_connection().take() {
            connection.close_with_reason("the client closed the connection".to_owned());
        }
    }
}

/// Returns a connector with the given TLS configuration and the ALPN name of the command protocol.
pub(crate) fn tls_connector_for_commands(tls: &rustls::ClientConfig) -> TlsConnector {
    let mut tls = tls.clone();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    TlsConnector::from(Arc::new(tls))
}
