//! Keeps the accounts in a file that only its owner can read.

use crate::accounts::Accounts;
use crate::failure::Failure;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) struct AccountFile {
    path: PathBuf,
    accounts: Mutex<Accounts>,
}

impl AccountFile {
    /// Reads the file. A damaged file is an error, because an empty one would offer a new first
    /// admin.
    pub(crate) fn open(path: PathBuf) -> Result<Self, Failure> {
        let read = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| error.to_string()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Accounts::new()),
            Err(error) => Err(error.to_string()),
        };
        let accounts = read.map_err(|why| {
            Failure::unavailable(format!(
                "{} cannot be read ({why}); restore it, or remove it to start without local users \
                 and service tokens",
                path.display()
            ))
        })?;
        Ok(Self {
            path,
            accounts: Mutex::new(accounts),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Accounts> {
        self.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Accounts) -> T) -> T {
        read(&self.lock())
    }

    /// Applies a change. It takes effect only if it succeeds and reaches the disk.
    pub(crate) fn change<T>(
        &self,
        change: impl FnOnce(&mut Accounts) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut accounts = self.lock();
        let mut changed = Accounts::clone(&accounts);
        let result = change(&mut changed)?;
        self.save(&changed)?;
        *accounts = changed;
        Ok(result)
    }

    fn save(&self, accounts: &Accounts) -> Result<(), Failure> {
        let json = serde_json::to_vec(accounts).map_err(io::Error::from);
        json.and_then(|json| write_private_file(&self.path, &json))
            .map_err(|error| {
                tracing::error!(file = %self.path.display(), %error, "cannot save the accounts");
                Failure::unavailable(format!(
                    "The sign-in process cannot write to its disk ({error}). Nothing was changed."
                ))
            })
    }
}

/// Replaces a file atomically with one that only its owner can read.
///
/// # Errors
/// Returns an error if the folder does not exist or cannot be written to.
pub fn write_private_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    picket_files::write_atomically(path, bytes, 0o600)
}
