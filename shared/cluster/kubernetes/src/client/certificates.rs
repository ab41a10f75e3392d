//! Reads and checks certificates by the rules of `kubectl`, where those of rustls are stricter.

use super::rare_keys::RareKey;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::sync::Arc;
use tower::BoxError;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

/// Returns the certificates of a bundle, without those that are damaged.
pub(super) fn usable_roots(pem: &[u8]) -> Vec<Vec<u8>> {
    CertificateDer::pem_slice_iter(pem)
        .flatten()
        .filter(|der| RootCertStore::empty().add(der.clone()).is_ok())
        .map(|der| der.to_vec())
        .collect()
}

/// A client's certificate and its key, in PEM.
pub(super) struct ClientIdentity {
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
}

impl ClientIdentity {
    /// Takes the place of rustls's own loader, which refuses a certificate of X.509 version 1.
    /// `openssl x509 -req` writes those, and the API server accepts them.
    pub fn into_resolver(self, provider: &CryptoProvider) -> Result<SingleCertAndKey, BoxError> {
        let chain: Vec<_> = CertificateDer::pem_slice_iter(&self.certificate)
            .flatten()
            .collect();
        let certified = chain
            .first()
            .and_then(|der| parse_x509_certificate(der).ok())
            .map(|(_, leaf)| leaf.public_key().subject_public_key.data.to_vec())
            .ok_or("the client certificate cannot be read; expected PEM")?;
        let key = PrivateKeyDer::from_pem_slice(&self.key)
            .map_err(|_| "the client key cannot be read; expected PEM without a password")?;
        let (is_certified, key) = match provider.key_provider.load_private_key(key.clone_key()) {
            Ok(key) => (
                key.public_key().is_none_or(|own| own.ends_with(&certified)),
                key,
            ),
            Err(_) => {
                let key = RareKey::parse(&key).ok_or(
                    "the client key is not supported; use RSA, P-256, P-384, P-521 or Ed25519",
                )?;
                (
                    key.matches(&certified),
                    Arc::new(key) as Arc<dyn SigningKey>,
                )
            }
        };
        if !is_certified {
            return Err("the client key does not belong to the client certificate".into());
        }
        Ok(CertifiedKey::new(chain, key).into())
    }
}

/// Trusts a server whose certificate a root has issued, or is itself among the roots. rustls refuses
/// the latter if it is marked as a CA, as `openssl req -x509` marks it.
#[derive(Debug)]
pub(super) struct PinnedOrIssued {
    roots: Vec<Vec<u8>>,
    issued: Arc<WebPkiServerVerifier>,
}

impl PinnedOrIssued {
    pub fn new(roots: &[Vec<u8>], provider: Arc<CryptoProvider>) -> Result<Self, BoxError> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots.iter().map(|der| der.as_slice().into()));
        Ok(Self {
            roots: roots.to_vec(),
            issued: WebPkiServerVerifier::builder_with_provider(store.into(), provider).build()?,
        })
    }
}

fn is_valid_at(certificate: &[u8], now: UnixTime) -> bool {
    let now = ASN1Time::from_timestamp(now.as_secs().cast_signed());
    match (parse_x509_certificate(certificate), now) {
        (Ok((_, parsed)), Ok(now)) => parsed.validity().is_valid_at(now),
        _ => false,
    }
}

impl ServerCertVerifier for PinnedOrIssued {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.roots.iter().any(|root| **root == **leaf) && is_valid_at(leaf, now) {
            verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        self.issued
            .verify_server_cert(leaf, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.issued.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.issued.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issued.supported_verify_schemes()
    }
}
