//! Credentials and TLS settings for a lock server.

use std::fmt;
use std::path::PathBuf;

/// Credentials and TLS certificates for connecting to a lock server. Each is optional.
#[derive(Clone, Default)]
pub struct LockServerAccess {
    /// The user name and password. An empty name selects the server's default user.
    pub account: Option<(String, String)>,
    /// The server's CA in PEM; `None` trusts the system's roots.
    pub ca_pem: Option<Vec<u8>>,
    /// The client's certificate chain and key in PEM.
    pub identity_pem: Option<(Vec<u8>, Vec<u8>)>,
}

impl fmt::Debug for LockServerAccess {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("account", &self.account.as_ref().map(|(name, _)| name))
            .field("ca_pem", &self.ca_pem.is_some())
            .field("identity_pem", &self.identity_pem.is_some())
            .finish()
    }
}

/// A password, certificate or key file cannot be read.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path}: cannot be read ({error}); the file is configured in orchestration.distributed_locks"
)]
pub struct AccessError {
    path: PathBuf,
    error: std::io::Error,
}

impl LockServerAccess {
    /// Reads the files that the configuration names.
    ///
    /// # Errors
    /// Returns an error that names the unreadable file.
    pub fn read(named: &picket_core::config::ServerAccess) -> Result<Self, AccessError> {
        let optional = |path: &str| match path {
            "" => Ok(None),
            path => picket_files::read_pem(path)
                .map(Some)
                .map_err(|error| AccessError {
                    path: path.into(),
                    error,
                }),
        };
        let password = optional(&named.password_file)?
            .map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
        let account = password.map(|password| (named.username.clone(), password));
        let certificate = optional(&named.client_cert_file)?;
        let key = optional(&named.client_key_file)?;
        Ok(Self {
            account,
            ca_pem: optional(&named.ca_file)?,
            identity_pem: certificate.zip(key),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::config::ServerAccess;

    #[test]
    fn files_are_read_and_secrets_are_not_shown() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.to_string_lossy().into_owned()
        };
        let named = ServerAccess {
            username: "picket".into(),
            password_file: file("password", "hush\n"),
            ..ServerAccess::default()
        };
        let access = LockServerAccess::read(&named).unwrap();
        assert_eq!(
            access.account,
            Some(("picket".to_owned(), "hush".to_owned()))
        );
        assert!(!format!("{access:?}").contains("hush"));
        let missing = ServerAccess {
            ca_file: "/nonexistent/ca.pem".into(),
            ..named
        };
        let error = LockServerAccess::read(&missing).unwrap_err();
        assert!(error.to_string().contains("/nonexistent/ca.pem"));
        let open = LockServerAccess::read(&ServerAccess::default()).unwrap();
        assert!(open.account.is_none());
    }
}
