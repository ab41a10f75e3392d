//! The accept loop and the handshake of every TLS server. Each connection has a task of its own, so
//! a slow handshake does not block the others.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinError, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

pub type TlsStream = tokio_rustls::server::TlsStream<TcpStream>;

/// A connection holds its slot until the server drops it.
pub type Slot = OwnedSemaphorePermit;

#[derive(Clone, Copy)]
pub struct ListenerSettings {
    /// While all slots are taken, further connections wait in the kernel's queue.
    pub slots: usize,
    pub handshake_timeout: Duration,
    /// Sets `TCP_NODELAY` on each connection.
    pub no_delay: bool,
    /// Reports that a connection could not be accepted, and returns how long to pause.
    pub on_accept_error: fn(&io::Error) -> Duration,
}

impl ListenerSettings {
    #[must_use]
    pub fn new(slots: usize, handshake_timeout: Duration) -> Self {
        Self {
            slots,
            handshake_timeout,
            no_delay: true,
            on_accept_error: |error| {
                // Most likely the process is out of file descriptors. Wait until other connections
                // have closed theirs.
                tracing::warn!(%error, "a connection could not be accepted");
                Duration::from_millis(50)
            },
        }
    }
}

/// Owns a port and the tasks of its connections, which return a `T`. Dropping it ends them all.
pub struct TlsListener<T = ()> {
    listener: TcpListener,
    acceptor: TlsAcceptor,
    settings: ListenerSettings,
    slots: Arc<Semaphore>,
    tasks: JoinSet<T>,
}

impl<T: Send + 'static> TlsListener<T> {
    pub fn new(listener: TcpListener, tls: Arc<ServerConfig>, settings: ListenerSettings) -> Self {
        Self {
            listener,
            acceptor: TlsAcceptor::from(tls),
            settings,
            slots: Arc::new(Semaphore::new(settings.slots.min(Semaphore::MAX_PERMITS))),
            tasks: JoinSet::new(),
        }
    }

    /// Spawns the task that `admit` returns for each connection. `None` closes the connection.
    pub async fn serve<F: Future<Output = T> + Send + 'static>(
        &mut self,
        mut admit: impl FnMut(Incoming, Slot) -> Option<F>,
    ) -> Infallible {
        loop {
            _ = self.serve_until_task_ends(&mut admit).await;
        }
    }

    /// Like [`Self::serve`], but returns the result of the next task that ends. It is cancel safe.
    ///
    /// # Errors
    /// Returns an error if that task panicked.
    pub async fn serve_until_task_ends<F: Future<Output = T> + Send + 'static>(
        &mut self,
        mut admit: impl FnMut(Incoming, Slot) -> Option<F>,
    ) -> Result<T, JoinError> {
        loop {
            let accept = async {
                let slot = self.slots.clone().acquire_owned().await;
                let slot = slot.expect("nothing closes the semaphore");
                loop {
                    match self.listener.accept().await {
                        Ok(accepted) => return (accepted, slot),
                        Err(error) => {
                            tokio::time::sleep((self.settings.on_accept_error)(&error)).await;
                        }
                    }
                }
            };
            let ((stream, from), slot) = tokio::select! {
                Some(ended) = self.tasks.join_next() => return ended,
                accepted = accept => accepted,
            };
            let incoming = Incoming {
                from,
                stream,
                acceptor: self.acceptor.clone(),
                settings: self.settings,
            };
            if let Some(task) = admit(incoming, slot) {
                self.tasks.spawn(task);
            }
        }
    }

    /// Ends all connections, and waits until their tasks are gone.
    pub async fn shutdown(mut self) {
        self.tasks.shutdown().await;
    }

    /// # Errors
    /// Returns the error of the system.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection before its handshake.
pub struct Incoming {
    pub from: SocketAddr,
    stream: TcpStream,
    acceptor: TlsAcceptor,
    settings: ListenerSettings,
}

impl Incoming {
    /// # Errors
    /// Returns an error if the handshake fails or takes too long.
    pub async fn handshake(self) -> Result<TlsStream, HandshakeError> {
        if self.settings.no_delay {
            self.stream
                .set_nodelay(true)
                .map_err(HandshakeError::Failed)?;
        }
        tokio::time::timeout(
            self.settings.handshake_timeout,
            self.acceptor.accept(self.stream),
        )
        .await
        .map_err(|_| HandshakeError::TimedOut)?
        .map_err(HandshakeError::Failed)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("the handshake timed out")]
    TimedOut,
    #[error("the handshake failed: {0}")]
    Failed(io::Error),
}
