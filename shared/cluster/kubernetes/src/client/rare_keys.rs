//! Signs with the client keys that `kubectl` accepts and ring does not: P-521, and RSA with fewer
//! than 2048 or more than 4096 bits.

use p521::ecdsa::signature::Signer as _;
use rsa::pkcs1::{DecodeRsaPrivateKey as _, EncodeRsaPublicKey as _};
use rsa::pkcs8::DecodePrivateKey as _;
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{Signer, SigningKey};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::sync::Arc;

#[derive(Clone)]
pub(super) enum RareKey {
    Rsa(Arc<rsa::PrivateKey>),
    P521(Arc<p521::ecdsa::SigningKey>),
}

impl RareKey {
    pub fn parse(key: &PrivateKeyDer<'_>) -> Option<Self> {
        let der = key.secret_der();
        let rsa = rsa::PrivateKey::from_pkcs1_der(der).ok();
        if let Some(key) = rsa.or_else(|| rsa::PrivateKey::from_pkcs8_der(der).ok()) {
            return Some(Self::Rsa(Arc::new(key)));
        }
        let curve = p521::SecretKey::from_sec1_der(der).ok();
        let key = curve.or_else(|| p521::SecretKey::from_pkcs8_der(der).ok())?;
        Some(Self::P521(Arc::new(key.into())))
    }

    /// Returns true if `certified`, the public key in a certificate, is this key's.
    pub fn matches(&self, certified: &[u8]) -> bool {
        match self {
            Self::Rsa(key) => key
                .to_public_key()
                .to_pkcs1_der()
                .is_ok_and(|own| own.as_bytes() == certified),
            Self::P521(key) => p521::ecdsa::VerifyingKey::from_sec1_bytes(certified)
                .is_ok_and(|certified| certified == *key.verifying_key()),
        }
    }
}

impl fmt::Debug for RareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a key for {:?}", self.scheme())
    }
}

impl SigningKey for RareKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered
            .contains(&self.scheme())
            .then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn algorithm(&self) -> rustls::SignatureAlgorithm {
        match self {
            Self::Rsa(_) => rustls::SignatureAlgorithm::RSA,
            Self::P521(_) => rustls::SignatureAlgorithm::ECDSA,
        }
    }
}

impl Signer for RareKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        match self {
            Self::Rsa(key) => {
                let padding = rsa::Pss::<Sha256>::new_blinded();
                key.sign_with_rng(&mut rand::rng(), padding, &Sha256::digest(message))
                    .map_err(|error| rustls::Error::General(error.to_string()))
            }
            Self::P521(key) => {
                let signature: p521::ecdsa::Signature = key.sign(message);
                Ok(signature.to_der().as_bytes().to_vec())
            }
        }
    }

    fn scheme(&self) -> SignatureScheme {
        match self {
            Self::Rsa(_) => SignatureScheme::RSA_PSS_SHA256,
            Self::P521(_) => SignatureScheme::ECDSA_NISTP521_SHA512,
        }
    }
}
