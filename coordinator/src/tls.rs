//! Mutual TLS. Both sides present a certificate of Picket's CA, and its common name identifies the
//! principal.

use crate::raft::wire::ALPN;
use picket_coordinator_transport::client;
use picket_core::ids::Principal;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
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

/// A certificate with its key and CA.
pub struct TlsIdentity {
    roots: Arc<rustls::RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl TlsIdentity {
    /// Reads `ca.pem` and the principal's certificate and key from `dir`.
    ///
    /// # Errors
    /// Returns an error if a file is missing or contains no PEM data.
    pub fn read(dir: &Path, principal: &Principal) -> Result<Self, TlsError> {
        let bad = |path: &Path, why: String| TlsError::File {
            path: path.to_owned(),
            why,
        };
        let text =
            |path: &Path| picket_files::read_text(path).map_err(|e| bad(path, e.to_string()));
        let certificates = |path: &Path| -> Result<Vec<CertificateDer<'static>>, TlsError> {
            let found = CertificateDer::pem_slice_iter(text(path)?.as_bytes())
                .collect::<Result<Vec<_>, _>>()
                .map_err(|e| bad(path, e.to_string()))?;
            if found.is_empty() {
                Err(bad(path, "it holds no certificate".to_owned()))
            } else {
                Ok(found)
            }
        };
        let ca = dir.join("ca.pem");
        let mut roots = rustls::RootCertStore::empty();
        for certificate in certificates(&ca)? {
            roots
                .add(certificate)
                .map_err(|e| bad(&ca, e.to_string()))?;
        }
        let stem = principal.file_stem();
        let chain = certificates(&dir.join(format!("{stem}.pem")))?;
        let key_path = dir.join(format!("{stem}.key"));
        let key = PrivateKeyDer::from_pem_slice(text(&key_path)?.as_bytes())
            .map_err(|e| bad(&key_path, e.to_string()))?;
        Ok(Self {
            roots: Arc::new(roots),
            chain,
            key,
        })
    }

    pub(crate) fn root_certificates(&self) -> Arc<rustls::RootCertStore> {
        self.roots.clone()
    }

    pub(crate) fn certificate_chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    pub(crate) const fn private_key(&self) -> &PrivateKeyDer<'static> {
        &self.key
    }

    /// Builds the configuration for accepting connections. The handshake fails for peers without a
    /// certificate of this CA.
    ///
    /// # Errors
    /// Returns an error if certificate and key do not match.
    pub fn server_config(&self) -> Result<rustls::ServerConfig, TlsError> {
        let unusable = |e: &dyn std::fmt::Display| TlsError::Unusable(e.to_string());
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone())
                .build()
                .map_err(|e| unusable(&e))?;
        let mut config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| unusable(&e))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|e| unusable(&e))?;
        config.alpn_protocols = vec![
            ALPN.to_vec(),
            client::ALPN.to_vec(),
            b"h2".to_vec(),
            b"http/1.1".to_vec(),
        ];
        Ok(config)
    }

    /// Builds the configuration for connecting to a node.
    ///
    /// # Errors
    /// Returns an error if certificate and key do not match.
    pub fn client_config(&self) -> Result<rustls::ClientConfig, TlsError> {
        let unusable = |e: &dyn std::fmt::Display| TlsError::Unusable(e.to_string());
        rustls::ClientConfig::builder_with_provider(Arc::new(
            rustls::crypto::ring::default_provider(),
        ))
        .with_safe_default_protocol_versions()
        .map_err(|e| unusable(&e))?
        .with_root_certificates(self.roots.clone())
        .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
        .map_err(|e| unusable(&e))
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
