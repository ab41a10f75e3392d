//! Creates the certificates of all components, and the keys that sign permits and Picket tokens.

mod issuer;
mod renew;

pub use issuer::{ClusterIdentity, ClusterIssuer, PublicKeys, cluster_roles, generate_key};
pub use renew::{CertificateFacts, ensure, list_certificates, renew};

use ed25519_dalek::{SigningKey, VerifyingKey};
use picket_core::ids::Principal;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use sha2::{Digest as _, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DEMO_CA_NAME: &str = "picket demonstration CA";
const PRODUCTION_CA_NAME: &str = "picket CA";
/// The only host name in the certificate of the sign-in process.
pub const SIGN_IN_HOST_NAME: &str = "sign-in.picket";
/// The only host name in the certificate of the hub's endpoint.
pub const HUB_HOST_NAME: &str = "hub.picket";
/// The life of a principal's certificate. The CA does not expire, because it identifies the group.
const CERTIFICATE_LIFE: Duration = Duration::from_secs(365 * 86_400);
/// A new certificate is valid from this long ago, because clocks differ.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3_600);
/// The key that signs Picket tokens. Only the sign-in process may have it.
pub const TOKEN_SIGNING_KEY_FILE: &str = "token-signing.key";
/// The key that verifies Picket tokens. Every node needs it.
pub const TOKEN_VERIFYING_KEY_FILE: &str = "token-verify.pub";

/// Why the files cannot be created or read.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    #[error("{}: {error}", path.display())]
    Io {
        /// The file that could not be accessed.
        path: PathBuf,
        error: std::io::Error,
    },
    /// The file already exists. Replacing a CA would invalidate all of its certificates, and
    /// replacing a certificate would lock out its owner.
    #[error("{} exists already; choose an empty folder, or another name", .0.display())]
    Exists(PathBuf),
    #[error("cannot create the certificate of {who}: {error}")]
    Certificate {
        /// The principal, or the CA's name.
        who: String,
        error: rcgen::Error,
    },
    #[error("{} does not contain an Ed25519 key of 64 hexadecimal digits", .0.display())]
    Key(PathBuf),
    #[error("cannot generate a signing key: the system's random number generator failed")]
    Randomness,
    #[error("the CA is not a valid certificate: {0}")]
    NoCertificate(String),
}

/// Creates a demonstration CA in `dir`. Its name marks it as one, and real actuators refuse it.
///
/// # Errors
/// Same as [`init`].
pub fn init_demo(dir: &Path, principals: &[Principal], hosts: &[String]) -> Result<(), PkiError> {
    create_ca_and_certificates(dir, DEMO_CA_NAME, principals, hosts)
}

/// Creates a CA in `dir`, a certificate and a key for each principal, and the permit-signing key.
/// Certificates of nodes are valid for `node-N.picket`, `localhost`, `127.0.0.1`, `::1` and
/// `hosts`.
///
/// The CA's private key is in `ca.key`. Only issuing and renewing need it.
///
/// # Errors
/// `Exists` if the directory already holds a CA.
pub fn init(dir: &Path, principals: &[Principal], hosts: &[String]) -> Result<(), PkiError> {
    create_ca_and_certificates(dir, PRODUCTION_CA_NAME, principals, hosts)
}

fn create_ca_and_certificates(
    dir: &Path,
    ca_name: &str,
    principals: &[Principal],
    hosts: &[String],
) -> Result<(), PkiError> {
    fs::create_dir_all(dir).map_err(|error| PkiError::Io {
        path: dir.to_owned(),
        error,
    })?;
    let ca_path = dir.join("ca.pem");
    if ca_path.exists() {
        return Err(PkiError::Exists(ca_path));
    }
    let (issuer, ca_certificate) = create_authority(dir, "ca", ca_name)?;
    for principal in principals {
        issue_certificate(dir, &issuer, principal, hosts)?;
    }
    create_signing_key(dir)?;
    // Write the CA certificate last, so that its presence means that all other files exist.
    write_with_mode(&ca_path, ca_certificate.as_bytes(), 0o644)
}

/// Creates a CA and writes `STEM.key`. Returns it with its certificate in PEM.
fn create_authority(
    dir: &Path,
    stem: &str,
    ca_name: &str,
) -> Result<(Issuer<'static, KeyPair>, String), PkiError> {
    let failed = |error| PkiError::Certificate {
        who: ca_name.to_owned(),
        error,
    };
    let ca_key = generate_key_pair().map_err(failed)?;
    let mut ca = CertificateParams::default();
    ca.distinguished_name = distinguished_name_with_cn(ca_name);
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    let ca_certificate = ca.self_signed(&ca_key).map_err(failed)?;
    write_with_mode(
        &dir.join(format!("{stem}.key")),
        ca_key.serialize_pem().as_bytes(),
        0o600,
    )?;
    Ok((Issuer::new(ca, ca_key), ca_certificate.pem()))
}

/// Creates certificates for more principals with the CA in `dir`, which must contain `ca.key`.
/// `hosts` is the same as for [`init`].
///
/// # Errors
/// `Exists` if one of them already has a certificate there. Nothing is created then.
pub fn issue_certificates(
    dir: &Path,
    principals: &[Principal],
    hosts: &[String],
) -> Result<(), PkiError> {
    let taken = principals
        .iter()
        .map(|p| dir.join(format!("{}.pem", p.file_stem())))
        .find(|path| path.exists());
    if let Some(path) = taken {
        return Err(PkiError::Exists(path));
    }
    let issuer = load_ca(dir)?;
    principals
        .iter()
        .try_for_each(|principal| issue_certificate(dir, &issuer, principal, hosts))
}

/// File stem of the certificate that the gateway presents to senders of telemetry.
pub const GATEWAY_TLS_FILE_STEM: &str = "gateway-tls";

/// Creates the certificate and key with which the gateway serves TLS under the names `hosts`, and
/// replaces existing ones. The certificate names no principal, so the coordinator accepts no
/// commands with it.
///
/// # Errors
/// Returns an error if `dir` does not contain `ca.pem` and `ca.key`, or a host is not a valid name
/// or address.
pub fn issue_gateway_tls(dir: &Path, hosts: &[String]) -> Result<(), PkiError> {
    let issuer = load_ca(dir)?;
    let failed = |error| PkiError::Certificate {
        who: GATEWAY_TLS_FILE_STEM.to_owned(),
        error,
    };
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = distinguished_name_with_cn(GATEWAY_TLS_FILE_STEM);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    let key = generate_key_pair().map_err(failed)?;
    let certificate = params.signed_by(&key, &issuer).map_err(failed)?;
    write_with_mode(
        &dir.join(format!("{GATEWAY_TLS_FILE_STEM}.key")),
        key.serialize_pem().as_bytes(),
        0o600,
    )?;
    write_with_mode(
        &dir.join(format!("{GATEWAY_TLS_FILE_STEM}.pem")),
        certificate.pem().as_bytes(),
        0o644,
    )
}

fn read_file(dir: &Path, name: &str) -> Result<String, PkiError> {
    let path = dir.join(name);
    picket_files::read_text(&path).map_err(|error| PkiError::Io { path, error })
}

/// The library's default is P-384, which makes each signature and handshake many times slower.
fn generate_key_pair() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn load_ca(dir: &Path) -> Result<Issuer<'static, KeyPair>, PkiError> {
    load_authority(dir, "ca")
}

fn load_authority(dir: &Path, stem: &str) -> Result<Issuer<'static, KeyPair>, PkiError> {
    let failed = |error| PkiError::Certificate {
        who: "the CA".to_owned(),
        error,
    };
    let key = KeyPair::from_pem(&read_file(dir, &format!("{stem}.key"))?).map_err(failed)?;
    Issuer::from_ca_cert_pem(&read_file(dir, &format!("{stem}.pem"))?, key).map_err(failed)
}

fn issue_certificate(
    dir: &Path,
    issuer: &Issuer<'_, KeyPair>,
    principal: &Principal,
    hosts: &[String],
) -> Result<(), PkiError> {
    match principal {
        Principal::SignIn => {
            create_key_pair(dir, TOKEN_SIGNING_KEY_FILE, TOKEN_VERIFYING_KEY_FILE)?;
        }
        Principal::Hub => issuer::ensure_issuer(dir)?,
        _ => {}
    }
    let key = generate_key_pair().map_err(|error| PkiError::Certificate {
        who: principal.to_string(),
        error,
    })?;
    write_with_mode(
        &dir.join(format!("{}.key", principal.file_stem())),
        key.serialize_pem().as_bytes(),
        0o600,
    )?;
    sign_and_write(dir, issuer, principal, hosts, &key, SystemTime::now())
}

fn sign_and_write(
    dir: &Path,
    issuer: &Issuer<'_, KeyPair>,
    principal: &Principal,
    hosts: &[String],
    key: &KeyPair,
    now: SystemTime,
) -> Result<(), PkiError> {
    let failed = |error| PkiError::Certificate {
        who: principal.to_string(),
        error,
    };
    let mut params = certificate_params(principal, hosts).map_err(failed)?;
    set_life(&mut params, now, CERTIFICATE_LIFE);
    let certificate = params.signed_by(key, issuer).map_err(failed)?;
    write_with_mode(
        &dir.join(format!("{}.pem", principal.file_stem())),
        certificate.pem().as_bytes(),
        0o644,
    )
}

fn set_life(params: &mut CertificateParams, now: SystemTime, life: Duration) {
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(since_epoch.as_secs());
    (params.not_before, params.not_after) = (now - CLOCK_SKEW_MAX, now + life);
    // The default comes from the key, which a renewal keeps.
    params.serial_number = Some(rcgen::SerialNumber::from(since_epoch.as_nanos() as u64));
}

/// Creates a new permit-signing key. The old one is kept next to it, with the suffix
/// `old_suffix`.
pub fn replace_signing_key(dir: &Path, old_suffix: &str) -> Result<(), PkiError> {
    for name in ["permit-signing.key", "permit-verify.pub"] {
        let (from, to) = (dir.join(name), dir.join(format!("{name}.{old_suffix}")));
        let copied = fs::copy(&from, &to).and_then(|_| fs::File::open(to)?.sync_all());
        copied.map_err(|error| PkiError::Io { path: from, error })?;
    }
    create_signing_key(dir)
}

/// Returns the id of the cluster that uses this CA: the digest of its certificate, in 32 hex
/// digits.
///
/// # Errors
/// Returns an error if the text is not a PEM certificate.
pub fn cluster_id(ca_pem: &str) -> Result<String, PkiError> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(ca_pem.as_bytes())
        .map_err(|e| PkiError::NoCertificate(e.to_string()))?;
    Ok(certificate_id(&pem.contents))
}

pub(crate) fn certificate_id(der: &[u8]) -> String {
    hex::encode(&Sha256::digest(der)[..16])
}

fn create_signing_key(dir: &Path) -> Result<(), PkiError> {
    create_key_pair(dir, "permit-signing.key", "permit-verify.pub")
}

fn create_key_pair(dir: &Path, private: &str, public: &str) -> Result<(), PkiError> {
    let mut seed = [0; 32];
    picket_tls::provider()
        .secure_random
        .fill(&mut seed)
        .map_err(|_| PkiError::Randomness)?;
    let signing = SigningKey::from_bytes(&seed);
    write_with_mode(&dir.join(private), hex::encode(seed).as_bytes(), 0o600)?;
    write_with_mode(
        &dir.join(public),
        hex::encode(signing.verifying_key().to_bytes()).as_bytes(),
        0o644,
    )
}

fn distinguished_name_with_cn(name: &str) -> DistinguishedName {
    let mut whole = DistinguishedName::new();
    whole.push(DnType::CommonName, name);
    whole
}

fn certificate_params(
    principal: &Principal,
    hosts: &[String],
) -> Result<CertificateParams, rcgen::Error> {
    let server_names = match principal {
        Principal::Node(id) => {
            let mut names = vec![
                node_host_name(*id),
                "localhost".to_owned(),
                "127.0.0.1".to_owned(),
                "::1".to_owned(),
            ];
            let others = hosts.iter().filter(|host| !names.contains(host));
            let others: Vec<_> = others.cloned().collect();
            names.extend(others);
            Some(names)
        }
        // With any other name, it could pose as a node.
        Principal::SignIn => Some(vec![SIGN_IN_HOST_NAME.to_owned()]),
        Principal::Hub => Some(vec![HUB_HOST_NAME.to_owned()]),
        _ => None,
    };
    let mut params = if let Some(names) = server_names {
        let mut params = CertificateParams::new(names)?;
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params
    } else {
        let mut params = CertificateParams::default();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params
    };
    params.distinguished_name = distinguished_name_with_cn(&principal.to_string());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Returns the host name in a node's certificate. Callers check it, so the certificate proves which
/// node answers, whatever its address.
#[must_use]
pub fn node_host_name(id: u64) -> String {
    format!("node-{id}.picket")
}

/// Replaces a file in one step, because running processes read it.
///
/// # Errors
/// Returns an error if the folder cannot be written.
pub fn write_with_mode(path: &Path, bytes: &[u8], mode: u32) -> Result<(), PkiError> {
    picket_files::write_atomically(path, bytes, mode).map_err(|error| PkiError::Io {
        path: path.to_owned(),
        error,
    })
}

/// Returns true for a demonstration CA.
///
/// # Errors
/// Returns an error if the text is not a certificate.
pub fn is_demonstration_ca(ca_pem: &str) -> Result<bool, PkiError> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(ca_pem.as_bytes())
        .map_err(|e| PkiError::NoCertificate(e.to_string()))?;
    let certificate = pem
        .parse_x509()
        .map_err(|e| PkiError::NoCertificate(e.to_string()))?;
    let name = certificate
        .subject()
        .iter_common_name()
        .next()
        .and_then(|n| n.as_str().ok());
    Ok(name == Some(DEMO_CA_NAME))
}

fn read_hex_key(path: &Path) -> Result<[u8; 32], PkiError> {
    let text = picket_files::read_text(path).map_err(|error| PkiError::Io {
        path: path.to_owned(),
        error,
    })?;
    let bytes = hex::decode(text.trim()).map_err(|_| PkiError::Key(path.to_owned()))?;
    bytes.try_into().map_err(|_| PkiError::Key(path.to_owned()))
}

/// Reads the key that nodes sign permits with.
///
/// # Errors
/// Returns an error if `permit-signing.key` is missing or invalid.
pub fn read_signing_key(dir: &Path) -> Result<SigningKey, PkiError> {
    Ok(SigningKey::from_bytes(&read_hex_key(
        &dir.join("permit-signing.key"),
    )?))
}

/// Reads the key that actuators verify permits with.
///
/// # Errors
/// Returns an error if `permit-verify.pub` is missing or invalid.
pub fn read_verifying_key(dir: &Path) -> Result<VerifyingKey, PkiError> {
    let path = dir.join("permit-verify.pub");
    VerifyingKey::from_bytes(&read_hex_key(&path)?).map_err(|_| PkiError::Key(path))
}

/// Reads the key that the sign-in process signs tokens with. It is made with the certificate of
/// [`Principal::SignIn`].
///
/// # Errors
/// Returns an error if the file is missing or invalid.
pub fn read_token_signing_key(dir: &Path) -> Result<SigningKey, PkiError> {
    let seed = read_hex_key(&dir.join(TOKEN_SIGNING_KEY_FILE))?;
    Ok(SigningKey::from_bytes(&seed))
}

/// Reads the key that verifies tokens.
///
/// # Errors
/// Returns an error if the file is missing or invalid.
pub fn read_token_verifying_key(dir: &Path) -> Result<VerifyingKey, PkiError> {
    let path = dir.join(TOKEN_VERIFYING_KEY_FILE);
    VerifyingKey::from_bytes(&read_hex_key(&path)?).map_err(|_| PkiError::Key(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::{TlsIdentity, principal_of};
    use picket_core::ids::AgentKind;
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn creates_certificate_and_private_key_per_principal() {
        let dir = tempfile::tempdir().unwrap();
        let all = [
            Principal::Node(1),
            Principal::Agent(AgentKind::Sre),
            Principal::Human("kim/../x".into()),
        ];
        init(dir.path(), &all, &["coordinator.example".into()]).unwrap();
        for principal in &all {
            let stem = principal.file_stem();
            let pem = fs::read(dir.path().join(format!("{stem}.pem"))).unwrap();
            assert_eq!(
                &principal_of(&CertificateDer::from_pem_slice(&pem).unwrap()).unwrap(),
                principal
            );
            let mode = fs::metadata(dir.path().join(format!("{stem}.key")))
                .unwrap()
                .permissions()
                .mode();
            assert_eq!(mode & 0o777, 0o600);
            let identity = TlsIdentity::read(dir.path(), principal).unwrap();
            identity.server_config().unwrap();
            identity.client_config().unwrap();
        }
        assert_eq!(
            fs::metadata(dir.path().join("permit-signing.key"))
                .unwrap()
                .permissions()
                .mode()
                & 0o777,
            0o600
        );
        assert_eq!(
            read_signing_key(dir.path()).unwrap().verifying_key(),
            read_verifying_key(dir.path()).unwrap()
        );
        assert!(matches!(
            init(dir.path(), &all, &[]),
            Err(PkiError::Exists(_))
        ));
    }

    #[test]
    fn issue_uses_the_same_ca_and_replaces_nothing() {
        let dir = tempfile::tempdir().unwrap();
        init_demo(dir.path(), &[Principal::Node(1)], &[]).unwrap();
        let ca = fs::read(dir.path().join("ca.pem")).unwrap();
        issue_certificates(dir.path(), &[Principal::Node(4)], &["four.example".into()]).unwrap();
        assert_eq!(fs::read(dir.path().join("ca.pem")).unwrap(), ca);
        let check = |who: &Principal| {
            let pem = fs::read(dir.path().join(format!("{}.pem", who.file_stem()))).unwrap();
            let der = CertificateDer::from_pem_slice(&pem).unwrap();
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
            let (_, authority) = x509_parser::pem::parse_x509_pem(&ca).unwrap();
            let authority = authority.parse_x509().unwrap();
            assert_eq!(parsed.issuer(), authority.subject(), "{who}");
            assert_eq!(&principal_of(&der).unwrap(), who);
        };
        check(&Principal::Node(1));
        check(&Principal::Node(4));
        let both = [Principal::Node(5), Principal::Node(4)];
        assert!(matches!(
            issue_certificates(dir.path(), &both, &[]),
            Err(PkiError::Exists(_))
        ));
        assert!(!dir.path().join("node-5.pem").exists());
    }

    #[test]
    fn gateway_tls_certificate_is_replaceable_and_names_no_principal() {
        let dir = tempfile::tempdir().unwrap();
        init(dir.path(), &[Principal::Gateway], &[]).unwrap();
        let issue = || {
            issue_gateway_tls(dir.path(), &["otlp.example".into(), "127.0.0.1".into()]).unwrap();
            fs::read(dir.path().join("gateway-tls.pem")).unwrap()
        };
        let first = issue();
        assert_ne!(issue(), first);
        assert!(principal_of(&CertificateDer::from_pem_slice(&first).unwrap()).is_err());
        assert!(issue_gateway_tls(&dir.path().join("nowhere"), &[]).is_err());
    }

    #[test]
    fn recognises_demonstration_ca() {
        let dir = tempfile::tempdir().unwrap();
        init_demo(&dir.path().join("demo"), &[], &[]).unwrap();
        init(&dir.path().join("real"), &[], &[]).unwrap();
        let ca =
            |name: &str| picket_files::read_text(dir.path().join(name).join("ca.pem")).unwrap();
        assert!(is_demonstration_ca(&ca("demo")).unwrap());
        assert!(!is_demonstration_ca(&ca("real")).unwrap());
        assert!(is_demonstration_ca("not a certificate").is_err());
    }
}
