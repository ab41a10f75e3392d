//! Reads files that people write: secret tokens, [texts](text) and [tables](table). Also
//! replaces files atomically.
//!
//! Tokens change: Kubernetes replaces the mounted token of a service account well before it
//! expires, and people or secret stores replace others. Callers must therefore ask for the token
//! before each use. The file is checked at most once a second, and read only if it has changed or
//! its token was refused.

pub mod spaces;
pub mod table;
pub mod text;
mod write;

pub use text::{read_pem, read_text, read_text_up_to};
pub use write::{write_atomically, write_atomically_with};

use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Minimum time between two checks of the file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A file that has not changed for this long counts as fully written. Not all writers replace the
/// file atomically.
const FULLY_WRITTEN_AFTER: Duration = Duration::from_secs(1);
/// Maximum size of a token's file. Real tokens are much shorter.
pub const TOKEN_BYTES_MAX: u64 = 64 << 10;

/// Why no token could be read from a file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", path.display())]
pub struct TokenFileError {
    path: PathBuf,
    why: String,
}

/// A token that is kept up to date from a file. `Debug` does not print the token.
pub struct TokenFile {
    path: PathBuf,
    cached: Mutex<CachedToken>,
}

struct CachedToken {
    token: Arc<str>,
    /// The version of the file that was last read; `None` if it may have been incomplete.
    version: Option<FileVersion>,
    checked_at: Option<Instant>,
}

/// Identifies a version of the file. It changes when the file is written to or replaced.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    modified: SystemTime,
    bytes: u64,
}

impl FileVersion {
    fn from_metadata(metadata: &Metadata) -> std::io::Result<Self> {
        Ok(Self {
            inode: metadata.ino(),
            modified: metadata.modified()?,
            bytes: metadata.len(),
        })
    }

    /// Returns true if the file was last modified long enough ago to count as fully written. A file
    /// server's clock may be ahead, so a time far in the future also counts.
    fn is_complete(&self, now: SystemTime) -> bool {
        match now.duration_since(self.modified) {
            Ok(age) => age >= FULLY_WRITTEN_AFTER,
            Err(ahead) => ahead.duration() >= FULLY_WRITTEN_AFTER,
        }
    }
}

impl std::fmt::Debug for TokenFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenFile")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl TokenFile {
    /// Opens the file and reads the token for the first time.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or contains no token.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, TokenFileError> {
        let path = path.into();
        match read_token(&path) {
            Ok((version, token)) => {
                let version = version.filter(|version| version.is_complete(SystemTime::now()));
                Ok(Self {
                    path,
                    cached: Mutex::new(CachedToken {
                        token,
                        version,
                        checked_at: None,
                    }),
                })
            }
            Err(why) => Err(TokenFileError { path, why }),
        }
    }

    /// Returns the current token.
    #[must_use]
    pub fn current(&self) -> Arc<str> {
        let mut cached = self.lock_cache();
        if cached
            .checked_at
            .is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
        {
            cached.checked_at = Some(Instant::now());
            self.refresh(&mut cached, SystemTime::now(), false);
        }
        cached.token.clone()
    }

    /// Returns a replacement for a token that a server refused, or `None` if the file still
    /// contains that token.
    #[must_use]
    pub fn replacement_for_refused_token(&self, refused: &str) -> Option<Arc<str>> {
        let mut cached = self.lock_cache();
        if *cached.token == *refused {
            self.refresh(&mut cached, SystemTime::now(), true);
        }
        (*cached.token != *refused).then(|| cached.token.clone())
    }

    fn lock_cache(&self) -> MutexGuard<'_, CachedToken> {
        // The values are consistent even if another thread panicked while holding the lock.
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the file if it has changed. If that fails, the last token stays in use, because a file
    /// may be missing while it is replaced, and some files are removed after they were read.
    fn refresh(&self, cached: &mut CachedToken, now: SystemTime, is_refused: bool) {
        let Ok(version) = std::fs::metadata(&self.path)
            .and_then(|metadata| FileVersion::from_metadata(&metadata))
        else {
            return;
        };
        if !version.is_complete(now) || (cached.version == Some(version) && !is_refused) {
            return;
        }
        match read_token(&self.path) {
            // The file changed while it was read. The next check reads it again.
            Ok((seen, _)) if seen != Some(version) => {}
            Ok((_, token)) => {
                if cached.token != token {
                    tracing::info!(file = %self.path.display(), "a new token was read");
                }
                (cached.token, cached.version) = (token, Some(version));
            }
            Err(why) => {
                if cached.version != Some(version) {
                    tracing::warn!(file = %self.path.display(), why, "the file contains no valid token; keeping the previous one");
                }
                cached.version = Some(version);
            }
        }
    }
}

/// Returns the token and the version of the file it was read from. The version is `None` if the
/// file changed meanwhile.
fn read_token(path: &Path) -> Result<(Option<FileVersion>, Arc<str>), String> {
    let unreadable = |error: std::io::Error| format!("cannot be read ({error})");
    let mut file = File::open(path).map_err(unreadable)?;
    let version = |file: &File| {
        file.metadata()
            .and_then(|metadata| FileVersion::from_metadata(&metadata))
            .map_err(unreadable)
    };
    let before = version(&file)?;
    let mut bytes = Vec::new();
    (&mut file)
        .take(TOKEN_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    if bytes.len() as u64 > TOKEN_BYTES_MAX {
        return Err(format!(
            "is longer than {TOKEN_BYTES_MAX} bytes, too long for a token"
        ));
    }
    let text = text::decode(&bytes).map_err(|error| error.to_string())?;
    let token = parse_token(&text).ok_or("holds no token: expected one word of printable ASCII")?;
    Ok((
        Some(before).filter(|before| version(&file).is_ok_and(|after| after == *before)),
        token.into(),
    ))
}

/// Strips surrounding white space and a byte-order mark from a token. Returns `None` if the result
/// is not valid in an HTTP header.
#[must_use]
pub fn parse_token(text: &str) -> Option<&str> {
    let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    (!text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic())).then_some(text)
}

#[cfg(test)]
mod tests;
