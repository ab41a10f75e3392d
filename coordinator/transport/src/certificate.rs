//! A certificate and its key that are read for each handshake, so that a renewal needs no restart.

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// A file that cannot be used, and why.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", path.display())]
pub struct CertificateFileError {
    pub path: PathBuf,
    pub why: String,
}

/// The files `STEM.pem` and `STEM.key` of a folder.
#[derive(Debug)]
pub struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
    last_usable: Mutex<Pair>,
}

/// Loading a key costs as much as a signature, so it is done only when a file has changed.
#[derive(Debug)]
struct Pair {
    /// Tells whether the key's file has changed.
    private: PrivateKeyDer<'static>,
    loaded: Arc<CertifiedKey>,
}

impl CertificateFiles {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// Returns an error if a file is missing or invalid, or the key is not that of the certificate.
    pub fn open(dir: &Path, stem: &str) -> Result<Arc<Self>, CertificateFileError> {
        let certificate = dir.join(format!("{stem}.pem"));
        let key = dir.join(format!("{stem}.key"));
        let last_usable = Mutex::new(read_pair(&certificate, &key, None)?);
        Ok(Arc::new(Self {
            certificate,
            key,
            last_usable,
        }))
    }

    /// Returns what the files hold now. While they are missing or do not match, as in the middle of
    /// a replacement, it returns the last pair that did.
    #[must_use]
    pub fn current(&self) -> Arc<CertifiedKey> {
        let mut last = self
            .last_usable
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Ok(pair) = read_pair(&self.certificate, &self.key, Some(&*last)) {
            *last = pair;
        }
        Arc::clone(&last.loaded)
    }
}

fn unusable(path: &Path, why: impl ToString) -> CertificateFileError {
    CertificateFileError {
        path: path.to_owned(),
        why: why.to_string(),
    }
}

/// Reads all certificates in a PEM file.
///
/// # Errors
/// Returns an error if the file cannot be read or holds none.
pub fn read_certificates(
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, CertificateFileError> {
    let text = picket_files::read_text(path).map_err(|e| unusable(path, e))?;
    let found = CertificateDer::pem_slice_iter(text.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| unusable(path, e))?;
    if found.is_empty() {
        return Err(unusable(path, "it holds no certificate"));
    }
    Ok(found)
}

fn read_pair(
    certificate: &Path,
    key: &Path,
    known: Option<&Pair>,
) -> Result<Pair, CertificateFileError> {
    let chain = read_certificates(certificate)?;
    let text = picket_files::read_text(key).map_err(|e| unusable(key, e))?;
    let private = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|e| unusable(key, e))?;
    let loaded = match known {
        Some(known) if known.private == private && known.loaded.cert == chain => {
            Arc::clone(&known.loaded)
        }
        _ => CertifiedKey::from_der(chain, private.clone_key(), &picket_tls::provider())
            .map(Arc::new)
            .map_err(|e| unusable(key, e))?,
    };
    Ok(Pair { private, loaded })
}

impl ResolvesClientCert for CertificateFiles {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ResolvesServerCert for CertificateFiles {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}
