//! Signs statements with the key of a certificate. This proves who made a decision that the
//! coordinator does not process.
//!
//! A signature is text: the signer's certificates and the signature itself in hexadecimal,
//! separated by full stops.

use crate::tls::{TlsError, TlsIdentity, crypto_provider, principal_of, unusable};
use picket_core::ids::Principal;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

/// Maximum length of a signature. Chains of certificates are much shorter.
const SIGNATURE_MAX_BYTES: usize = 64 << 10;

impl TlsIdentity {
    /// Signs a statement. The statement must begin with its purpose, so that the signature cannot
    /// be reused for another purpose.
    ///
    /// # Errors
    /// Returns an error if the key cannot sign.
    pub fn sign(&self, statement: &[u8]) -> Result<String, TlsError> {
        let (provider, own) = (crypto_provider(), self.certified_key());
        let signer = own.key.choose_scheme(
            &provider
                .signature_verification_algorithms
                .supported_schemes(),
        );
        let signature = signer
            .ok_or_else(|| unusable("the key has an unknown type"))?
            .sign(statement)
            .map_err(unusable)?;
        let parts: Vec<_> = own
            .cert
            .iter()
            .map(hex::encode)
            .chain([hex::encode(signature)])
            .collect();
        Ok(parts.join("."))
    }

    /// Returns the principal that signed the statement. Its certificate must come from this
    /// identity's CA, as for a TLS connection.
    ///
    /// # Errors
    /// Returns an error if the certificate is not valid now, or the signature does not match the
    /// statement.
    pub fn signer_of(&self, statement: &[u8], signature: &str) -> Result<Principal, TlsError> {
        if signature.len() > SIGNATURE_MAX_BYTES {
            return Err(unusable("the signature is too long"));
        }
        let parts: Vec<Vec<u8>> = signature
            .split('.')
            .map(hex::decode)
            .collect::<Result<_, _>>()
            .map_err(unusable)?;
        let [certificate, others @ .., signature] = parts.as_slice() else {
            return Err(unusable("the signature has no certificate"));
        };
        let certificate = CertificateDer::from(certificate.as_slice());
        let others: Vec<_> = others
            .iter()
            .map(|other| CertificateDer::from(other.as_slice()))
            .collect();
        let provider = crypto_provider();
        let algorithms = provider.signature_verification_algorithms;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(self.root_certificates(), provider)
                .build()
                .map_err(unusable)?;
        verifier
            .verify_client_cert(&certificate, &others, UnixTime::now())
            .map_err(unusable)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).map_err(unusable)?;
        let key = parsed.public_key().subject_public_key.data.as_ref();
        if !algorithms.all.iter().any(|algorithm| {
            algorithm
                .verify_signature(key, statement, signature)
                .is_ok()
        }) {
            return Err(unusable("the signature does not match the statement"));
        }
        principal_of(&certificate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki;

    #[test]
    fn identifies_signer_and_rejects_forgeries() {
        let (ours, theirs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let [kim, dashboard] = [Principal::Human("kim".into()), Principal::Dashboard];
        for dir in [&ours, &theirs] {
            pki::init(dir.path(), &[kim.clone(), dashboard.clone()], &[]).unwrap();
        }
        let identity =
            |dir: &tempfile::TempDir, who: &Principal| TlsIdentity::read(dir.path(), who).unwrap();
        let reader = identity(&ours, &dashboard);
        let signature = identity(&ours, &kim).sign(b"silence inc-1").unwrap();
        assert_eq!(reader.signer_of(b"silence inc-1", &signature).unwrap(), kim);
        assert!(reader.signer_of(b"silence inc-2", &signature).is_err());
        let foreign = identity(&theirs, &kim).sign(b"silence inc-1").unwrap();
        assert!(
            reader.signer_of(b"silence inc-1", &foreign).is_err(),
            "a signature with a certificate from another CA should be rejected"
        );
        // Combine one principal's certificate with another principal's signature.
        let of_dashboard = reader.sign(b"silence inc-1").unwrap();
        let (certificate, _) = signature.split_once('.').unwrap();
        let (_, signed) = of_dashboard.split_once('.').unwrap();
        for wrong in [
            certificate,
            &format!("{certificate}.{signed}"),
            "",
            ".",
            "x.y",
            &"ab.".repeat(SIGNATURE_MAX_BYTES),
        ] {
            assert!(reader.signer_of(b"silence inc-1", wrong).is_err());
        }
    }
}
