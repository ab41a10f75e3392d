//! Reads a secret from a file.

use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use std::io::Read as _;
use std::path::Path;

/// Maximum size of a secret's file. Tokens and signing secrets are far shorter.
const SECRET_FILE_BYTES_MAX: u64 = 4096;

/// Reads a secret from a file of at most 4096 bytes and trims white space.
///
/// # Errors
/// `Unavailable` if the file cannot be read. `Refused` if its content is not a token: empty,
/// too long, or with white space or control characters. Errors never contain the content.
pub fn read_secret(path: &Path) -> PortResult<Secret> {
    let what = || format!("the secret file {}", path.display());
    let refused = |why: &str| PortError::refused(what(), why);
    let unavailable = |e: std::io::Error| PortError::Unavailable {
        what: what(),
        why: format!("{e}; is it mounted and readable?"),
    };
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .map_err(unavailable)?
        .take(SECRET_FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(unavailable)?;
    if bytes.len() as u64 > SECRET_FILE_BYTES_MAX {
        return Err(refused(
            "it is longer than 4096 bytes; the file must contain only the token",
        ));
    }
    let text = picket_files::text::decode(&bytes).map_err(|why| refused(&format!("it {why}")))?;
    let text = text.trim();
    if text.is_empty() {
        return Err(refused("it is empty"));
    }
    if text.chars().any(|c| c.is_whitespace() || c.is_control()) {
        return Err(refused(
            "it contains more than one word; the file must contain only the token",
        ));
    }
    Ok(Secret::new(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_files_with_one_token() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        let read = |content: &[u8]| {
            std::fs::write(&path, content).unwrap();
            read_secret(&path)
        };
        for saved in [
            &b" abc123\n"[..],
            b"\xef\xbb\xbfabc123\r\n",
            b"\xff\xfea\0b\0c\x001\x002\x003\0",
        ] {
            assert_eq!(read(saved).unwrap().expose(), "abc123");
        }
        for bad in [
            &b""[..],
            b"\n",
            b"one two",
            b"a\x01b",
            b"\xff\xfe",
            &[b'a'; 5000],
        ] {
            assert!(matches!(read(bad), Err(PortError::Refused { .. })));
        }
        assert!(matches!(
            read_secret(&folder.path().join("missing")),
            Err(PortError::Unavailable { .. })
        ));
    }
}
