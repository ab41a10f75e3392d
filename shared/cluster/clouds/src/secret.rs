//! Secrets that are never printed.

use std::fmt;

/// A key, a token or a password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(String);

impl Secret {
    pub(crate) const fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the secret. Use it only in the request that needs it.
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Maximum size of a file with a secret, such as a token or a profile.
const FILE_MAX_BYTES: u64 = 64 << 10;

/// Reads a file and trims its content.
///
/// # Errors
/// The error contains the path, but never the content.
pub(crate) async fn read_file(path: &std::path::Path) -> Result<String, String> {
    let failed = |why: &dyn fmt::Display| format!("{}: {why}", path.display());
    let size = tokio::fs::metadata(path).await.map_err(|e| failed(&e))?.len();
    if size > FILE_MAX_BYTES {
        return Err(failed(&format_args!("{size} bytes are too many for a secret")));
    }
    let bytes = tokio::fs::read(path).await.map_err(|e| failed(&e))?;
    Ok(picket_token_file::text::decode(&bytes).map_err(|e| failed(&e))?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_not_printed() {
        assert_eq!(format!("{:?}", Some(Secret::new("wJalrXUt".into()))), "Some((hidden))");
    }

    #[tokio::test]
    async fn rejects_oversized_file() {
        let dir = tempfile::tempdir().unwrap();
        let (good, long) = (dir.path().join("good"), dir.path().join("long"));
        std::fs::write(&good, "\u{feff}abc\r\n").unwrap();
        std::fs::write(&long, vec![b'a'; 70_000]).unwrap();
        assert_eq!(read_file(&good).await.as_deref(), Ok("abc"));
        assert!(read_file(&long).await.is_err());
        assert!(read_file(&dir.path().join("none")).await.unwrap_err().contains("none"));
    }
}
