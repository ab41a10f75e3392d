//! Reads files that contain credentials.

use std::fmt;

/// Maximum size of a file with a secret, such as a token or a profile.
const FILE_MAX_BYTES: u64 = 64 << 10;

/// Reads a file and trims its content.
///
/// # Errors
/// The error contains the path, but never the content.
pub(crate) async fn read_file(path: &std::path::Path) -> Result<String, String> {
    let failed = |why: &dyn fmt::Display| format!("{}: {why}", path.display());
    let size = tokio::fs::metadata(path)
        .await
        .map_err(|e| failed(&e))?
        .len();
    if size > FILE_MAX_BYTES {
        return Err(failed(&format_args!(
            "the file is too large for a secret ({size} bytes)"
        )));
    }
    let bytes = tokio::fs::read(path).await.map_err(|e| failed(&e))?;
    Ok(picket_files::text::decode(&bytes)
        .map_err(|e| failed(&e))?
        .trim()
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rejects_oversized_file() {
        let dir = tempfile::tempdir().unwrap();
        let (good, long) = (dir.path().join("good"), dir.path().join("long"));
        std::fs::write(&good, "\u{feff}abc\r\n").unwrap();
        std::fs::write(&long, vec![b'a'; 70_000]).unwrap();
        assert_eq!(read_file(&good).await.as_deref(), Ok("abc"));
        assert!(read_file(&long).await.is_err());
        assert!(
            read_file(&dir.path().join("none"))
                .await
                .unwrap_err()
                .contains("none")
        );
    }
}
