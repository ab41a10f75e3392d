//! TLS for the gateway: the server certificate, and a listener that accepts only TLS connections.

use axum::serve::Listener;
use picket_listener::{HandshakeError, Incoming, ListenerSettings, Slot, TlsStream};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};
use tokio::net::TcpListener;

/// Minimum time between two checks for a changed certificate or key file.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of concurrent handshakes. Further connections wait in the kernel's queue.
const HANDSHAKES_MAX: usize = 256;
/// Timeout for a handshake.
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(10);
/// Minimum time between two log messages about failed handshakes.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A certificate or key file that cannot be used, and the reason.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", path.display())]
pub struct CertificateError {
    path: PathBuf,
    why: String,
}

/// The gateway's certificate and key. After the files change, new connections use the new
/// certificate.
#[derive(Debug)]
pub struct ServerCertificate {
    certificate_file: PathBuf,
    key_file: PathBuf,
    cached: Mutex<CachedCertificate>,
}

#[derive(Debug)]
struct CachedCertificate {
    key: Arc<CertifiedKey>,
    /// Versions of the files at the last read, even if the files were invalid.
    versions: FileVersions,
    checked_at: Instant,
}

/// Inode, modification time and size of both files. They change when a file is written or replaced.
type FileVersions = [Option<(u64, SystemTime, u64)>; 2];

impl ServerCertificate {
    /// Reads the certificate and the key from PEM files.
    ///
    /// # Errors
    /// Returns the file that cannot be used, and the reason.
    pub fn open(
        certificate_file: impl Into<PathBuf>,
        key_file: impl Into<PathBuf>,
    ) -> Result<Self, CertificateError> {
        let (certificate_file, key_file) = (certificate_file.into(), key_file.into());
        let versions = [file_version(&certificate_file), file_version(&key_file)];
        let key = read_certified_key(&certificate_file, &key_file)?;
        Ok(Self {
            certificate_file,
            key_file,
            cached: Mutex::new(CachedCertificate {
                key,
                versions,
                checked_at: Instant::now(),
            }),
        })
    }

    fn current(&self) -> Arc<CertifiedKey> {
        // The values are consistent even if another thread panicked while it held the lock.
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.checked_at.elapsed() >= FILE_CHECK_INTERVAL {
            cached.checked_at = Instant::now();
            self.refresh(&mut cached);
        }
        Arc::clone(&cached.key)
    }

    /// Reads the files again if they have changed. If only one of them has been replaced so far,
    /// they do not match, and the gateway keeps the last certificate.
    fn refresh(&self, cached: &mut CachedCertificate) {
        let versions = [
            file_version(&self.certificate_file),
            file_version(&self.key_file),
        ];
        if versions == cached.versions {
            return;
        }
        cached.versions = versions;
        match read_certified_key(&self.certificate_file, &self.key_file) {
            Ok(key) => {
                tracing::info!(file = %self.certificate_file.display(), "a new certificate was read");
                cached.key = key;
            }
            Err(error) => {
                tracing::warn!(%error, "the new certificate cannot be used; keeping the previous one")
            }
        }
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

fn file_version(path: &Path) -> Option<(u64, SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.ino(), metadata.modified().ok()?, metadata.len()))
}

fn read_certified_key(
    certificate_file: &Path,
    key_file: &Path,
) -> Result<Arc<CertifiedKey>, CertificateError> {
    let bad = |path: &Path, why: String| CertificateError {
        path: path.to_owned(),
        why,
    };
    let bytes =
        |path: &Path| picket_files::read_pem(path).map_err(|error| bad(path, error.to_string()));
    let chain: Vec<CertificateDer<'static>> =
        CertificateDer::pem_slice_iter(&bytes(certificate_file)?)
            .collect::<Result<_, _>>()
            .map_err(|error| bad(certificate_file, format!("no certificate in PEM: {error}")))?;
    if chain.is_empty() {
        return Err(bad(
            certificate_file,
            "contains no PEM certificate".to_owned(),
        ));
    }
    let key = PrivateKeyDer::from_pem_slice(&bytes(key_file)?)
        .map_err(|error| bad(key_file, format!("contains no PEM private key: {error}")))?;
    let certified = CertifiedKey::from_der(chain, key, &crypto_provider());
    certified.map(Arc::new).map_err(|error| {
        bad(
            key_file,
            format!("is not the key of {}: {error}", certificate_file.display()),
        )
    })
}

fn crypto_provider() -> CryptoProvider {
    picket_tls::provider()
}

/// Returns connections after a successful handshake. Handshakes run concurrently, so a slow one
/// does not block the others.
pub(super) struct TlsListener {
    listener: picket_listener::TlsListener<Result<(TlsStream, SocketAddr), String>>,
    logged_at: Option<Instant>,
}

impl TlsListener {
    pub(super) fn new(
        listener: TcpListener,
        certificate: Arc<ServerCertificate>,
    ) -> Result<Self, rustls::Error> {
        let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(certificate);
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let settings = ListenerSettings {
            no_delay: false,
            on_accept_error,
            ..ListenerSettings::new(HANDSHAKES_MAX, HANDSHAKE_DEADLINE)
        };
        Ok(Self {
            listener: picket_listener::TlsListener::new(listener, Arc::new(config), settings),
            logged_at: None,
        })
    }

    /// Counts and logs a failed handshake. The sender sees only a closed connection, so the log
    /// must contain the reason.
    fn report_failure(&mut self, why: &str) {
        metrics::counter!("picket_gateway_tls_failures_total").increment(1);
        if self
            .logged_at
            .is_none_or(|at| at.elapsed() >= FAILURE_LOG_INTERVAL)
        {
            self.logged_at = Some(Instant::now());
            tracing::warn!(why, "TLS handshake with a sender failed");
        }
    }
}

impl Listener for TlsListener {
    type Io = TlsStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let admit = |incoming, slot| Some(handshake(incoming, slot));
            match self.listener.serve_until_task_ends(admit).await {
                Ok(Ok(connection)) => return connection,
                Ok(Err(why)) => self.report_failure(&why),
                Err(error) => self.report_failure(&error.to_string()),
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

async fn handshake(incoming: Incoming, _slot: Slot) -> Result<(TlsStream, SocketAddr), String> {
    let sender = incoming.from;
    match incoming.handshake().await {
        Ok(stream) => Ok((stream, sender)),
        Err(HandshakeError::Failed(error)) => {
            Err(format!("{sender}: {error}{}", handshake_error_hint(&error)))
        }
        Err(HandshakeError::TimedOut) => Err(format!("{sender}: timed out")),
    }
}

/// Does what axum does on the gateway's ports without TLS.
fn on_accept_error(error: &std::io::Error) -> Duration {
    use std::io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    if matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset
    ) {
        return Duration::ZERO;
    }
    tracing::error!("accept error: {error}");
    Duration::from_secs(1)
}

/// Returns a hint about the sender's settings, if the error indicates what is wrong.
fn handshake_error_hint(error: &std::io::Error) -> &'static str {
    match error
        .get_ref()
        .and_then(|error| error.downcast_ref::<rustls::Error>())
    {
        Some(rustls::Error::InvalidMessage(_)) => {
            " (the sender does not use TLS: its endpoint must begin with https://)"
        }
        Some(rustls::Error::AlertReceived(_)) => {
            " (the sender does not trust the certificate: configure it with the CA and with an \
             address that the certificate is valid for)"
        }
        _ => "",
    }
}
