//! The issuer of the certificates of joined clusters. It is a CA of its own that only the hub's
//! endpoint trusts, so its key cannot make a certificate that a node or any other role accepts.

use super::{
    CertificateFacts, PkiError, certificate_params, create_authority, load_authority, set_life,
    write_with_mode,
};
use picket_core::action::Digest;
use picket_core::ids::{ClusterName, Principal};
use rcgen::{DnType, Issuer, KeyPair, SubjectPublicKeyInfo};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::{Duration, SystemTime};

const ISSUER_NAME: &str = "picket cluster issuer";
/// A cluster whose link is down for two thirds of this time may have to join again.
const CLUSTER_CERTIFICATE_LIFE: Duration = Duration::from_secs(30 * 86_400);

/// Returns the roles of a joined cluster, in the order of their keys and certificates.
#[must_use]
pub fn cluster_roles(cluster: &ClusterName) -> [Principal; 3] {
    [
        Principal::Gateway,
        Principal::Observer(cluster.clone()),
        Principal::Actuator(cluster.clone()),
    ]
}

/// Creates the issuer, unless it exists.
pub(super) fn ensure_issuer(dir: &Path) -> Result<(), PkiError> {
    let path = dir.join("issuer.pem");
    if path.exists() {
        return Ok(());
    }
    let (_, certificate) = create_authority(dir, "issuer", ISSUER_NAME)?;
    write_with_mode(&path, certificate.as_bytes(), 0o644)
}

fn key_error(error: rcgen::Error) -> PkiError {
    let who = "a joined cluster".to_owned();
    PkiError::Certificate { who, error }
}

/// Returns a new private key in PEM.
///
/// # Errors
/// Returns an error if the system's random number generator fails.
pub fn generate_key() -> Result<String, PkiError> {
    Ok(super::generate_key_pair()
        .map_err(key_error)?
        .serialize_pem())
}

/// The public keys of [`cluster_roles`], in PEM.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PublicKeys([String; 3]);

impl PublicKeys {
    /// Derives them from the private keys.
    ///
    /// # Errors
    /// Returns an error if one of those is invalid.
    pub fn of(private: &[String; 3]) -> Result<Self, PkiError> {
        let public = |pem: &String| {
            let key = KeyPair::from_pem(pem).map_err(key_error);
            key.map(|key| key.public_key_pem())
        };
        let [gateway, observer, actuator] = private.each_ref().map(public);
        Ok(Self([gateway?, observer?, actuator?]))
    }

    /// Returns the digest under which the coordinator knows these keys.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(self.0.join("\0").as_bytes())
    }
}

/// Signs the certificates of joined clusters.
pub struct ClusterIssuer(Issuer<'static, KeyPair>);

impl ClusterIssuer {
    /// Reads `issuer.pem` and `issuer.key`.
    ///
    /// # Errors
    /// Returns an error if either is missing or invalid.
    pub fn read(dir: &Path) -> Result<Self, PkiError> {
        load_authority(dir, "issuer").map(Self)
    }

    /// Returns the certificates of [`cluster_roles`] in PEM. The cluster chooses only the keys.
    ///
    /// # Errors
    /// Returns an error if a key is invalid.
    pub fn certify(
        &self,
        cluster: &ClusterName,
        keys: &PublicKeys,
        now: SystemTime,
    ) -> Result<Vec<String>, PkiError> {
        let sign = |(role, key): (&Principal, &String)| -> Result<String, rcgen::Error> {
            let mut params = certificate_params(role, &[])?;
            let name = &mut params.distinguished_name;
            name.push(DnType::OrganizationName, cluster.as_str());
            name.push(DnType::OrganizationalUnitName, keys.digest().0);
            set_life(&mut params, now, CLUSTER_CERTIFICATE_LIFE);
            let key = SubjectPublicKeyInfo::from_pem(key)?;
            Ok(params.signed_by(&key, &self.0)?.pem())
        };
        let roles = cluster_roles(cluster);
        let signed = roles.iter().zip(&keys.0).map(sign);
        signed.collect::<Result<_, _>>().map_err(key_error)
    }
}

/// The owner of a certificate from the [`ClusterIssuer`].
#[derive(Clone, Debug)]
pub struct ClusterIdentity {
    pub cluster: ClusterName,
    /// One of [`cluster_roles`].
    pub role: Principal,
    /// The certificate counts only while the coordinator lists these keys for the cluster.
    pub keys: Digest,
    pub expires_at: SystemTime,
}

impl ClusterIdentity {
    /// Reads a verified certificate. Returns `None` unless it names a role of a cluster.
    #[must_use]
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let facts = CertificateFacts::of(certificate)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let subject = parsed.subject();
        let cluster = ClusterName::from(subject.iter_organization().next()?.as_str().ok()?);
        let keys = subject.iter_organizational_unit().next()?.as_str().ok()?;
        let is_role = cluster_roles(&cluster).contains(&facts.principal);
        is_role.then_some(Self {
            cluster,
            role: facts.principal,
            keys: Digest(keys.to_owned()),
            expires_at: facts.expires_at,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::{init, issue_certificate};
    use crate::tls::TlsIdentity;

    #[test]
    fn stolen_issuer_key_makes_no_admin() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, admin) = (dir.path(), Principal::Human("mallory".into()));
        init(dir, &[Principal::Hub], &[]).unwrap();
        let issuer = ClusterIssuer::read(dir).unwrap();
        issue_certificate(dir, &issuer.0, &admin, &[]).unwrap();
        let forged = TlsIdentity::read(dir, &admin).unwrap();
        // This verifies the certificate as a node does.
        let signature = forged.sign(b"text").unwrap();
        assert!(forged.signer_of(b"text", &signature).is_err());
        assert!(ClusterIdentity::of(&forged.certified_key().cert[0]).is_none());
    }
}
