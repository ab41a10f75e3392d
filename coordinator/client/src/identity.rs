use picket_core::ports::{PortError, PortResult};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::sync::Arc;

fn refusal_error(what: &str, why: impl ToString) -> PortError {
    PortError::refused(what, why.to_string())
}

/// Builds a TLS configuration that trusts only the given CA and presents the given certificate.
pub(crate) fn mutual_tls_config(
    ca_pem: &str,
    cert_pem: &str,
    key_pem: &str,
) -> PortResult<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
        let certificate = certificate.map_err(|e| refusal_error("the CA file", e))?;
        roots
            .add(certificate)
            .map_err(|e| refusal_error("the CA file", e))?;
    }
    if roots.is_empty() {
        return Err(refusal_error(
            "the CA file",
            "it holds no certificate; expected PEM",
        ));
    }
    let chain = CertificateDer::pem_slice_iter(cert_pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| refusal_error("the certificate file", e))?;
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes())
        .map_err(|e| refusal_error("the key file", e))?;
    rustls::ClientConfig::builder_with_provider(Arc::new(picket_tls::provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| refusal_error("TLS", e))?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .map_err(|e| refusal_error("the certificate and key", e))
}
