//! A text that is hidden when it is printed.

use picket_core::ports::{PortError, PortResult};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::io::Read as _;
use std::path::Path;

/// A token, key or secret address. `Debug` and serialisation hide its value.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

/// The text shown instead of a secret.
const HIDDEN: &str = "(hidden)";
/// Maximum size of a secret's file. Tokens and signing secrets are far shorter.
const BYTES_MAX: u64 = 4096;

impl Secret {
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the secret. Use it only where it is sent or used as a key.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns true if no secret is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads a secret from a file of at most 4096 bytes and trims white space.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be read. `Refused` if its content is not a token: empty,
    /// too long, or with white space or control characters. Errors never contain the content.
    pub fn read(path: &Path) -> PortResult<Self> {
        let what = || format!("the secret file {}", path.display());
        let refused = |why: &str| PortError::refused(what(), why);
        let unavailable = |e: std::io::Error| PortError::Unavailable { what: what(), why: format!("{e}; is it mounted and readable?") };
        let mut bytes = Vec::new();
        std::fs::File::open(path).map_err(unavailable)?.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unavailable)?;
        if bytes.len() as u64 > BYTES_MAX {
            return Err(refused("it is longer than 4096 bytes; the file must contain only the token"));
        }
        let text = picket_token_file::text::decode(&bytes).map_err(|why| refused(&format!("it {why}")))?;
        let text = text.trim();
        if text.is_empty() {
            return Err(refused("it is empty"));
        }
        if text.chars().any(|c| c.is_whitespace() || c.is_control()) {
            return Err(refused("it contains more than one word; the file must contain only the token"));
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty() { "(none)" } else { HIDDEN })
    }
}

impl Serialize for Secret {
    /// Printed settings show that a secret is set, but not its value.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(if self.is_empty() { "" } else { HIDDEN })
    }
}

impl JsonSchema for Secret {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Secret".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "writeOnly": true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_not_shown() {
        let secret = Secret::new("xoxb-very-secret");
        assert_eq!(format!("{secret:?}"), "(hidden)");
        assert_eq!(serde_json::to_string(&secret).unwrap(), "\"(hidden)\"");
        assert_eq!((format!("{:?}", Secret::default()).as_str(), secret.expose()), ("(none)", "xoxb-very-secret"));
    }

    #[test]
    fn a_file_holds_one_token() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        let read = |content: &[u8]| {
            std::fs::write(&path, content).unwrap();
            Secret::read(&path)
        };
        for saved in [&b" abc123\n"[..], b"\xef\xbb\xbfabc123\r\n", b"\xff\xfea\0b\0c\x001\x002\x003\0"] {
            assert_eq!(read(saved).unwrap().expose(), "abc123");
        }
        for bad in [&b""[..], b"\n", b"one two", b"a\x01b", b"\xff\xfe", &[b'a'; 5000]] {
            assert!(matches!(read(bad), Err(PortError::Refused { .. })));
        }
        assert!(matches!(Secret::read(&folder.path().join("missing")), Err(PortError::Unavailable { .. })));
    }
}
