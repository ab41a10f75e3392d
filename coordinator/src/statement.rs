//! Signs statements with the key of a certificate. This proves who made a decision that the
//! coordinator does not process.
//!
//! A signature is text: the signer's certificates and the signature itself in hexadecimal,
//! separated by full stops.

use crate::tls::{TlsError, TlsIdentity, crypto_provider, principal_of, unusable};
use picket_core::action::Digest;
use picket_core::ids::Principal;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Maximum length of a signature. Chains of certificates are much shorter.
const SIGNATURE_MAX_BYTES: usize = 64 << 10;
/// Far more than the processes and people that sign at one time.
const VERIFIED_CHAINS_MAX: usize = 1024;

/// By the digest of the chain. Checking a chain costs as much as checking a signature.
pub(crate) type VerifiedChains = Mutex<BTreeMap<Digest, Signer>>;

#[derive(Clone)]
pub(crate) struct Signer {
    principal: Principal,
    public_key: Vec<u8>,
    /// From the check of the chain until its first certificate expires, in Unix time.
    valid_s: Range<u64>,
}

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
        let Some((chain, signature)) = signature.rsplit_once('.') else {
            return Err(unusable("the signature has no certificate"));
        };
        let signer = self.signer_with(chain, UnixTime::now())?;
        let signature = hex::decode(signature).map_err(unusable)?;
        // The first algorithm of a scheme is the one that signs. Each other would cost a whole check.
        let schemes = crypto_provider().signature_verification_algorithms.mapping;
        let mut algorithms = schemes.iter().filter_map(|(_, all)| all.first());
        if !algorithms.any(|algorithm| {
            algorithm
                .verify_signature(&signer.public_key, statement, &signature)
                .is_ok()
        }) {
            return Err(unusable("the signature does not match the statement"));
        }
        Ok(signer.principal)
    }

    /// Returns the owner of a chain of certificates, if that is valid at `now`.
    fn signer_with(&self, chain: &str, now: UnixTime) -> Result<Signer, TlsError> {
        let chains = &self.verified_chains;
        let known = || chains.lock().unwrap_or_else(PoisonError::into_inner);
        let digest = Digest::of(chain.as_bytes());
        if let Some(signer) = known().get(&digest)
            && signer.valid_s.contains(&now.as_secs())
        {
            return Ok(signer.clone());
        }
        let decode = |text| hex::decode(text).map(CertificateDer::from);
        let chain: Result<Vec<_>, _> = chain.split('.').map(decode).collect();
        let chain = chain.map_err(unusable)?;
        let [certificate, others @ ..] = chain.as_slice() else {
            return Err(unusable("the signature has no certificate"));
        };
        WebPkiClientVerifier::builder_with_provider(self.root_certificates(), crypto_provider())
            .build()
            .map_err(unusable)?
            .verify_client_cert(certificate, others, now)
            .map_err(unusable)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(unusable)?;
        let ends_s = chain.iter().map(|link| {
            let (_, parsed) = x509_parser::parse_x509_certificate(link).ok()?;
            u64::try_from(parsed.validity().not_after.timestamp()).ok()
        });
        let signer = Signer {
            principal: principal_of(certificate)?,
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            valid_s: now.as_secs()..ends_s.min().flatten().unwrap_or(0),
        };
        let mut known = known();
        if known.len() >= VERIFIED_CHAINS_MAX {
            known.clear();
        }
        known.insert(digest, signer.clone());
        Ok(signer)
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
        let (chain, _) = signature.rsplit_once('.').unwrap();
        let in_a_century = UnixTime::now().as_secs() + 100 * 365 * 86_400;
        let expired = UnixTime::since_unix_epoch(std::time::Duration::from_secs(in_a_century));
        assert!(reader.signer_with(chain, expired).is_err());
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
