//! Address of the PostgreSQL server, and TLS for the connection.

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore};
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{Client, Config, Error, Socket};
use tokio_rustls::TlsConnector;

/// Maximum size of the file with CA certificates.
const CA_BYTES_MAX: u64 = 1 << 20;
/// Timeout for a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connection settings for a PostgreSQL server.
#[derive(Clone)]
pub struct PostgresSettings {
    config: Config,
    tls: Tls,
    /// Whether to create the extension `vector` if it is missing.
    pub(super) creates_pgvector: bool,
}

impl PostgresSettings {
    /// Parses an address such as `postgresql://picket@db.example/picket`. Connections to another
    /// machine use TLS and verify the server's name, unless the address contains `sslmode=disable`.
    /// Without `ca_file`, the client trusts the certificate authorities of the system.
    ///
    /// # Errors
    /// Returns the reason if the address or a file is invalid. The text never contains the address,
    /// which may hold a password.
    pub fn new(url: &str, password: Option<&str>, ca_file: Option<&Path>) -> Result<Self, String> {
        let address = super::address::Address::parse(url);
        let mut config: Config = address
            .rest
            .parse()
            .map_err(|error| super::error_text(&error))?;
        if config.get_hosts().is_empty() {
            return Err("it names no server".to_owned());
        }
        if let Some(password) = password {
            config.password(password);
        }
        config
            .application_name("picket")
            .connect_timeout(CONNECT_TIMEOUT);
        // By default, the client sends everything unencrypted if the server claims not to support
        // TLS.
        if config.get_ssl_mode() == SslMode::Prefer {
            config.ssl_mode(if config.get_hosts().iter().all(is_local) {
                SslMode::Disable
            } else {
                SslMode::Require
            });
        }
        let tls = if config.get_ssl_mode() == SslMode::Disable {
            Tls::off()
        } else {
            Tls::new(
                ca_file.or(address.ca_file.as_deref()),
                address.accepts_any_name,
            )?
        };
        Ok(Self {
            config,
            tls,
            creates_pgvector: false,
        })
    }

    /// Makes the store create the `vector` extension if it is missing. By default, the store uses
    /// the extension only if it is already installed.
    #[must_use]
    pub fn with_pgvector_creation(self) -> Self {
        Self {
            creates_pgvector: true,
            ..self
        }
    }

    /// Returns the hosts and the name of the database, without the password.
    #[must_use]
    pub fn display_address(&self) -> String {
        let host = |host: &Host| match host {
            Host::Tcp(name) => name.clone(),
            Host::Unix(folder) => folder.display().to_string(),
        };
        let hosts: Vec<_> = self.config.get_hosts().iter().map(host).collect();
        format!(
            "{}, database {}",
            hosts.join(", "),
            self.config
                .get_dbname()
                .or_else(|| self.config.get_user())
                .unwrap_or("postgres")
        )
    }

    /// Connects to the server. The connection closes when the client is dropped.
    pub(super) async fn connect(&self) -> Result<Client, Error> {
        let addresses = self.resolve_hosts().await.unwrap_or_default();
        let rounds = addresses.iter().map(Vec::len).max().unwrap_or_default();
        let mut round = 0;
        loop {
            // The client takes one address for each host, and TLS still verifies the host's name.
            let mut config = self.config.clone();
            for of_host in &addresses {
                config.hostaddr(of_host[round % of_host.len()].ip());
            }
            round += 1;
            match config.connect(self.tls.clone()).await {
                Ok((client, connection)) => {
                    // The result is ignored, because the call that waits for an answer receives
                    // the same error.
                    tokio::spawn(connection);
                    return Ok(client);
                }
                Err(error) if round >= rounds => return Err(error),
                Err(_) => {}
            }
        }
    }

    /// Returns the addresses of each host, also while DNS is down. With `None`, the client finds
    /// the hosts itself, and reports why it cannot.
    async fn resolve_hosts(&self) -> Option<Vec<Vec<SocketAddr>>> {
        if !self.config.get_hostaddrs().is_empty() {
            return None;
        }
        let mut addresses = Vec::new();
        for host in self.config.get_hosts() {
            let Host::Tcp(name) = host else {
                return None;
            };
            let found = picket_dns::resolve(name, 0).await.ok();
            addresses.push(found.filter(|found| !found.is_empty())?);
        }
        Some(addresses)
    }
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => {
            name == "localhost"
                || name
                    .parse::<std::net::IpAddr>()
                    .is_ok_and(|address| address.is_loopback())
        }
    }
}

/// Lets the client use rustls. `None` disables TLS.
#[derive(Clone)]
pub(super) struct Tls(Option<Arc<ClientConfig>>);

impl Tls {
    const fn off() -> Self {
        Self(None)
    }

    fn new(ca_file: Option<&Path>, accepts_any_name: bool) -> Result<Self, String> {
        if accepts_any_name && ca_file.is_none() {
            return Err("sslmode=verify-ca needs sslrootcert or store.ca_file".to_owned());
        }
        let mut roots = RootCertStore::empty();
        let certificates = match ca_file {
            Some(file)
                if file
                    .metadata()
                    .is_ok_and(|found| found.len() > CA_BYTES_MAX) =>
            {
                return Err(format!(
                    "{}: the file is larger than the limit of {CA_BYTES_MAX} bytes",
                    file.display()
                ));
            }
            Some(file) => {
                let read = CertificateDer::pem_file_iter(file)
                    .and_then(Iterator::collect::<Result<Vec<_>, _>>);
                read.map_err(|error| format!("{}: {error}", file.display()))?
            }
            None => rustls_native_certs::load_native_certs().certs,
        };
        let (added, _) = roots.add_parsable_certificates(certificates);
        if added == 0 {
            return Err(
                "found no CA certificate with which to verify the server's certificate".to_owned(),
            );
        }
        let provider = Arc::new(picket_tls::provider());
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
        let verifier = verifier.build().map_err(|error| error.to_string())?;
        let builder =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| error.to_string())?;
        let config = match accepts_any_name {
            true => builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(AnyName(verifier))),
            false => builder.with_webpki_verifier(verifier),
        };
        let config = config.with_no_client_auth();
        Ok(Self(Some(Arc::new(config))))
    }
}

/// Checks everything about a certificate except its name.
#[derive(Debug)]
struct AnyName(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // The name is checked last.
        match self.0.verify_server_cert(own, chain, name, ocsp, now) {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            checked => checked,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Hashes a certificate with the hash of its own signature (RFC 5929, `tls-server-end-point`).
fn end_point_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    // The first id of each pair is RSA's, and the second ECDSA's.
    let hash = match parsed.signature_algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" => &ring::digest::SHA256,
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => &ring::digest::SHA384,
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => &ring::digest::SHA512,
        _ => return None,
    };
    Some(ring::digest::digest(hash, certificate).as_ref().to_vec())
}

impl MakeTlsConnect<Socket> for Tls {
    type Stream = EncryptedStream;
    type TlsConnect = TlsHandshake;
    type Error = io::Error;

    fn make_tls_connect(&mut self, name: &str) -> io::Result<TlsHandshake> {
        // The client also calls this function for connections without TLS.
        let Some(config) = self.0.clone() else {
            return Ok(TlsHandshake(None));
        };
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        Ok(TlsHandshake(Some((config.into(), name))))
    }
}

/// A TLS handshake with the named server. `None` if TLS is disabled.
pub(super) struct TlsHandshake(Option<(TlsConnector, ServerName<'static>)>);

impl TlsConnect<Socket> for TlsHandshake {
    type Stream = EncryptedStream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<EncryptedStream>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move {
            let (connector, name) = self
                .0
                .ok_or_else(|| io::Error::other("TLS is switched off"))?;
            Ok(EncryptedStream(Box::new(
                connector.connect(name, socket).await?,
            )))
        })
    }
}

pub(super) struct EncryptedStream(Box<tokio_rustls::client::TlsStream<Socket>>);

impl TlsStream for EncryptedStream {
    fn channel_binding(&self) -> ChannelBinding {
        let chain = self.0.get_ref().1.peer_certificates();
        let hash = chain.and_then(|chain| end_point_hash(chain.first()?));
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for EncryptedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for EncryptedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requires_tls_only_for_remote_hosts() {
        for (rest, mode) in [
            ("db.example/picket", SslMode::Require),
            ("10.0.0.7/picket", SslMode::Require),
            ("db.example/picket?sslmode=disable", SslMode::Disable),
            ("localhost/picket", SslMode::Disable),
            ("127.0.0.1,db.example/picket", SslMode::Require),
            ("%2Frun%2Fpostgresql/picket", SslMode::Disable),
        ] {
            let address = format!("postgresql://picket@{rest}");
            let settings = PostgresSettings::new(&address, None, None).unwrap();
            assert_eq!(settings.config.get_ssl_mode(), mode, "{address}");
        }
        let Err(why) = PostgresSettings::new(
            "postgresql://db.example/picket",
            None,
            Some(Path::new("/no/ca.pem")),
        ) else {
            panic!("a missing file was accepted")
        };
        assert!(why.contains("/no/ca.pem"), "{why}");
    }
}
