//! Renews certificates. A certificate keeps its key, so only one file changes.

use super::{PkiError, init, issue_certificates, load_ca, read_file, sign_and_write};
use crate::tls::principal_of;
use picket_core::ids::Principal;
use rcgen::KeyPair;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use x509_parser::extensions::GeneralName;

/// What a principal's certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    pub principal: Principal,
    pub valid_from: SystemTime,
    pub expires_at: SystemTime,
    hosts: Vec<String>,
}

impl CertificateFacts {
    /// Reads a certificate without verifying it. Returns `None` if it names no principal.
    #[must_use]
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let time = |s: i64| UNIX_EPOCH + Duration::from_secs(u64::try_from(s).unwrap_or(0));
        let names = parsed.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let hosts = names.filter_map(host_of).collect();
        Some(Self {
            principal: principal_of(certificate).ok()?,
            valid_from: time(parsed.validity().not_before.timestamp()),
            expires_at: time(parsed.validity().not_after.timestamp()),
            hosts,
        })
    }

    /// Returns the time that is left; zero once the certificate has expired.
    #[must_use]
    pub fn time_left(&self, now: SystemTime) -> Duration {
        self.expires_at.duration_since(now).unwrap_or_default()
    }

    fn life(&self) -> Duration {
        self.time_left(self.valid_from)
    }

    /// Returns true after a third of the certificate's life.
    #[must_use]
    pub fn is_due(&self, now: SystemTime) -> bool {
        self.time_left(now) < self.life() / 3 * 2
    }

    /// Returns true in the last third of the certificate's life, when renewal has failed for long.
    #[must_use]
    pub fn is_overdue(&self, now: SystemTime) -> bool {
        self.time_left(now) < self.life() / 3
    }
}

fn host_of(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(host) => Some((*host).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

/// Lists the principals' certificates that lie in `dir` with their keys.
#[must_use]
pub fn list_certificates(dir: &Path) -> Vec<CertificateFacts> {
    let read = |path: &Path| {
        let text = picket_files::read_text(path).ok()?;
        let facts = CertificateFacts::of(&CertificateDer::from_pem_slice(text.as_bytes()).ok()?)?;
        let stem = facts.principal.file_stem();
        (path.ends_with(format!("{stem}.pem")) && dir.join(format!("{stem}.key")).exists())
            .then_some(facts)
    };
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut found: Vec<_> = paths
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "pem"))
        .filter_map(|path| read(&path))
        .collect();
    found.sort_by(|a, b| a.principal.cmp(&b.principal));
    found
}

/// Renews the certificates in `dir` that are due at `now`, and those of nodes that lack one of
/// `hosts`. Returns their owners.
///
/// # Errors
/// Returns an error if one must be renewed and `dir` lacks `ca.key` or cannot be written.
pub fn renew(dir: &Path, hosts: &[String], now: SystemTime) -> Result<Vec<Principal>, PkiError> {
    let mut renewed = Vec::new();
    for mut old in list_certificates(dir) {
        let known = old.hosts.len();
        if matches!(old.principal, Principal::Node(_)) {
            for host in hosts {
                // An address has several spellings.
                let host = host
                    .parse::<IpAddr>()
                    .map_or_else(|_| host.clone(), |address| address.to_string());
                if !old.hosts.contains(&host) {
                    old.hosts.push(host);
                }
            }
        }
        if old.hosts.len() == known && !old.is_due(now) {
            continue;
        }
        let key = read_file(dir, &format!("{}.key", old.principal.file_stem()))?;
        let key = KeyPair::from_pem(&key).map_err(|error| PkiError::Certificate {
            who: old.principal.to_string(),
            error,
        })?;
        sign_and_write(dir, &load_ca(dir)?, &old.principal, &old.hosts, &key, now)?;
        renewed.push(old.principal);
    }
    Ok(renewed)
}

/// Creates the CA and the certificates that `dir` lacks, and renews the others if they are due. A
/// second call changes nothing.
///
/// # Errors
/// Same as [`init`] and [`renew`].
pub fn ensure(dir: &Path, principals: &[Principal], hosts: &[String]) -> Result<(), PkiError> {
    if !dir.join("ca.pem").exists() {
        return init(dir, principals, hosts);
    }
    let is_missing = |who: &&Principal| !dir.join(format!("{}.pem", who.file_stem())).exists();
    let missing: Vec<_> = principals.iter().filter(is_missing).cloned().collect();
    issue_certificates(dir, &missing, hosts)?;
    renew(dir, hosts, SystemTime::now()).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::{CERTIFICATE_LIFE, certificate_params};
    use crate::tls::TlsIdentity;

    #[test]
    fn open_identity_follows_a_renewal_that_keeps_key_and_hosts() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, node) = (dir.path(), Principal::Node(1));
        let all = [node.clone(), Principal::Dashboard];
        ensure(dir, &all[..1], &["first.example".into()]).unwrap();
        let identity = TlsIdentity::read(dir, &node).unwrap();
        let presented = || CertificateFacts::of(&identity.certified_key().cert[0]).unwrap();
        let (first, key) = (presented(), read_file(dir, "node-1.key").unwrap());
        ensure(dir, &all, &["first.example".into(), "0::1".into()]).unwrap();
        assert_eq!(presented(), first);

        let later = SystemTime::now() + CERTIFICATE_LIFE / 2;
        assert!(first.is_due(later) && !first.is_overdue(later));
        assert_eq!(renew(dir, &[], later).unwrap().len(), 2);
        assert!(!presented().is_due(later));
        assert_eq!(presented().hosts, first.hosts);
        assert_eq!(renew(dir, &["10.0.0.7".into()], later).unwrap(), [node]);
        assert!(presented().hosts.contains(&"10.0.0.7".to_owned()));
        assert_eq!(read_file(dir, "node-1.key").unwrap(), key);

        std::fs::write(dir.join("node-1.pem"), "half a file").unwrap();
        assert!(!presented().is_due(later), "the last good one should stay");
    }

    #[test]
    fn expired_certificate_is_refused_and_one_without_expiry_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, kim) = (dir.path(), Principal::Human("kim".into()));
        init(dir, std::slice::from_ref(&kim), &[]).unwrap();
        let identity = TlsIdentity::read(dir, &kim).unwrap();
        let is_accepted = || {
            let signature = identity.sign(b"text").unwrap();
            identity.signer_of(b"text", &signature).is_ok()
        };
        let key = KeyPair::from_pem(&read_file(dir, "human-kim.key").unwrap()).unwrap();
        let (ca, now) = (load_ca(dir).unwrap(), SystemTime::now());
        sign_and_write(dir, &ca, &kim, &[], &key, now - CERTIFICATE_LIFE * 2).unwrap();
        assert!(!is_accepted());
        renew(dir, &[], now).unwrap();
        assert!(is_accepted());

        let lasting = certificate_params(&kim, &[]).unwrap();
        let lasting = lasting.signed_by(&key, &ca).unwrap();
        std::fs::write(dir.join("human-kim.pem"), lasting.pem()).unwrap();
        assert!(renew(dir, &[], now).unwrap().is_empty());
        assert!(is_accepted());
    }
}
