//! Mutual TLS. Both sides present a certificate of Picket's CA, and its common name identifies the
//! principal.

mod hub;

pub use hub::joining_client_config;

use crate::raft::wire::ALPN;
use crate::statement::VerifiedChains;
use picket_coordinator_transport::certificate::{
    CertificateFileError, CertificateFiles, read_certificates,
};
use picket_coordinator_transport::{client, stamp};
use picket_core::ids::Principal;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{}: {why}; create certificates with `picket pki`", path.display())]
    File {
        /// The missing or unreadable file.
        path: PathBuf,
        why: String,
    },
    /// Certificate, key and CA do not match.
    #[error("the certificates cannot be used: {0}")]
    Unusable(String),
    /// The certificate's common name is not a principal.
    #[error("the peer's certificate names no principal: {0}")]
    NoPrincipal(String),
}

impl From<CertificateFileError> for TlsError {
    fn from(CertificateFileError { path, why }: CertificateFileError) -> Self {
        Self::File { path, why }
    }
}

pub(crate) fn unusable(why: impl std::fmt::Display) -> TlsError {
    TlsError::Unusable(why.to_string())
}

pub(crate) fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(picket_tls::provider())
}

/// Returns the first CA in a file, and all of them.
fn read_roots(path: &Path) -> Result<(CertificateDer<'static>, Arc<RootCertStore>), TlsError> {
    let mut certificates = read_certificates(path)?;
    let mut roots = RootCertStore::empty();
    for certificate in &certificates {
        roots.add(certificate.clone()).map_err(|e| TlsError::File {
            path: path.to_owned(),
            why: e.to_string(),
        })?;
    }
    Ok((certificates.swap_remove(0), Arc::new(roots)))
}

/// A certificate with its key and CA. Each handshake uses the certificate that the files hold then.
#[derive(Clone)]
pub struct TlsIdentity {
    ca: CertificateDer<'static>,
    roots: Arc<RootCertStore>,
    files: Arc<CertificateFiles>,
    pub(crate) verified_chains: Arc<VerifiedChains>,
}

impl TlsIdentity {
    /// Reads `ca.pem` and the principal's certificate and key from `dir`.
    ///
    /// # Errors
    /// Returns an error if a file is missing or contains no PEM data, or certificate and key do not
    /// match.
    pub fn read(dir: &Path, principal: &Principal) -> Result<Self, TlsError> {
        let (ca, roots) = read_roots(&dir.join("ca.pem"))?;
        let files = CertificateFiles::open(dir, &principal.file_stem())?;
        Ok(Self {
            ca,
            roots,
            files,
            verified_chains: Arc::default(),
        })
    }

    pub(crate) fn root_certificates(&self) -> Arc<RootCertStore> {
        self.roots.clone()
    }

    pub(crate) fn certified_key(&self) -> Arc<CertifiedKey> {
        self.files.current()
    }

    /// Builds the configuration for accepting connections. The handshake fails for peers without a
    /// certificate of this CA.
    ///
    /// # Errors
    /// Returns an error if the CA cannot be used.
    pub fn server_config(&self) -> Result<rustls::ServerConfig, TlsError> {
        let verifier =
            WebPkiClientVerifier::builder_with_provider(self.roots.clone(), crypto_provider())
                .build()
                .map_err(unusable)?;
        let mut config = rustls::ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(self.files.clone());
        config.alpn_protocols = vec![
            ALPN.to_vec(),
            client::ALPN.to_vec(),
            stamp::ALPN.to_vec(),
            b"h2".to_vec(),
            b"http/1.1".to_vec(),
        ];
        // A resumed session would outlive the certificate with which it began.
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        Ok(config)
    }

    /// Builds the configuration for connecting to a node.
    ///
    /// # Errors
    /// Returns an error if the TLS library supports no safe protocol version.
    pub fn client_config(&self) -> Result<rustls::ClientConfig, TlsError> {
        Ok(
            rustls::ClientConfig::builder_with_provider(crypto_provider())
                .with_safe_default_protocol_versions()
                .map_err(unusable)?
                .with_root_certificates(self.roots.clone())
                .with_client_cert_resolver(self.files.clone()),
        )
    }
}

/// Returns the principal named by a verified certificate.
///
/// # Errors
/// Returns an error if the common name is not a principal.
pub fn principal_of(certificate: &CertificateDer<'_>) -> Result<Principal, TlsError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|e| TlsError::NoPrincipal(e.to_string()))?;
    let mut names = parsed.subject().iter_common_name();
    let name = names
        .next()
        .and_then(|n| n.as_str().ok())
        .ok_or_else(|| TlsError::NoPrincipal("it has no common name".to_owned()))?;
    if names.next().is_some() {
        return Err(TlsError::NoPrincipal(
            "it has several common names".to_owned(),
        ));
    }
    name.parse().map_err(TlsError::NoPrincipal)
}
