//! TLS between a joined cluster and the hub's endpoint.
//!
//! The endpoint proves that it has the certificate of [`picket_core::ids::Principal::Hub`] from the
//! CA with a known id. The dialled host name does not count, so it can change without new
//! certificates.

use super::{TlsError, TlsIdentity, crypto_provider, read_roots, unusable};
use crate::pki::{HUB_HOST_NAME, certificate_id};
use picket_coordinator_transport::certificate::CertificateFiles;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use std::path::Path;
use std::sync::Arc;

impl TlsIdentity {
    /// Builds the configuration of the hub's endpoint. A peer has a certificate from the issuer in
    /// `dir`, or none while it joins.
    ///
    /// # Errors
    /// Returns an error if `issuer.pem` cannot be read.
    pub fn hub_server_config(&self, dir: &Path) -> Result<rustls::ServerConfig, TlsError> {
        let (_, issuers) = read_roots(&dir.join("issuer.pem"))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(issuers, crypto_provider())
            .allow_unauthenticated()
            .build()
            .map_err(unusable)?;
        let chain = ChainWithCa {
            files: self.files.clone(),
            ca: self.ca.clone(),
        };
        let mut config = rustls::ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(chain));
        // A resumed session would keep the certificate from before a renewal.
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        Ok(config)
    }

    /// Builds the configuration with which a role of a joined cluster connects to its hub.
    ///
    /// # Errors
    /// Same as [`joining_client_config`].
    pub fn hub_client_config(&self) -> Result<rustls::ClientConfig, TlsError> {
        let mut config = joining_client_config(&certificate_id(&self.ca))?;
        config.client_auth_cert_resolver = self.files.clone();
        Ok(config)
    }
}

/// Builds the configuration of a cluster that has no certificate yet. `ca_id` is the
/// [`crate::pki::cluster_id`] from its token.
///
/// # Errors
/// Returns an error if the TLS library supports no safe protocol version.
pub fn joining_client_config(ca_id: &str) -> Result<rustls::ClientConfig, TlsError> {
    let provider = crypto_provider();
    let verifier = HubVerifier {
        ca_id: ca_id.to_owned(),
        algorithms: provider.signature_verification_algorithms,
    };
    Ok(rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

/// Presents the CA after the certificate, because a joining cluster knows only its id.
#[derive(Debug)]
struct ChainWithCa {
    files: Arc<CertificateFiles>,
    ca: CertificateDer<'static>,
}

impl ResolvesServerCert for ChainWithCa {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let own = self.files.current();
        let mut chain = own.cert.clone();
        chain.push(self.ca.clone());
        Some(Arc::new(CertifiedKey::new(chain, own.key.clone())))
    }
}

#[derive(Debug)]
struct HubVerifier {
    ca_id: String,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for HubVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _dialled: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let ca = others.iter().find(|one| certificate_id(one) == self.ca_id);
        let ca = ca.ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        let mut roots = rustls::RootCertStore::empty();
        roots.add(ca.clone())?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, others, now, algorithms)?;
        let name = ServerName::try_from(HUB_HOST_NAME);
        verify_server_name(&parsed, &name.map_err(|e| Error::General(e.to_string()))?)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
