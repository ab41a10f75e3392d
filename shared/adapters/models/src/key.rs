//! API keys for model providers.

use picket_core::config::{ModelServer, ReasonerProvider};
use picket_files::{TokenFile, parse_token};
use std::fmt;
use std::sync::Arc;

/// The API key for a model provider. `Debug` does not print it.
#[derive(Clone)]
pub struct ApiKey(KeySource);

#[derive(Clone)]
enum KeySource {
    Text(Arc<str>),
    /// A key in a file, which is read again when it changes.
    File(Arc<TokenFile>),
}

impl PartialEq for ApiKey {
    fn eq(&self, other: &Self) -> bool {
        self.reveal() == other.reveal()
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ApiKey(hidden)")
    }
}

/// The key file is unreadable or invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}; the file is configured in diagnostics.models")]
pub struct KeyError(#[from] picket_files::TokenFileError);

impl ApiKey {
    /// Reads the key from the configured file, or else from the environment through `variable`.
    /// Returns `None` if there is no key.
    ///
    /// # Errors
    /// Returns an error if a file is configured but is unreadable or empty.
    pub fn read(
        server: &ModelServer,
        provider: ReasonerProvider,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, KeyError> {
        let path = &server.api_key_file;
        if !path.is_empty() {
            return Ok(Some(Self(KeySource::File(Arc::new(TokenFile::open(
                path,
            )?)))));
        }
        let name = server.key_variable(provider);
        Ok(if name.is_empty() {
            None
        } else {
            variable(name).and_then(|text| Self::from_text(&text))
        })
    }

    /// Returns `None` if the text is not valid in an HTTP header.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        parse_token(text).map(|key| Self(KeySource::Text(key.into())))
    }

    /// Returns the secret. Use it only for the request header.
    pub(super) fn reveal(&self) -> Arc<str> {
        match &self.0 {
            KeySource::Text(key) => key.clone(),
            KeySource::File(file) => file.current(),
        }
    }

    /// Returns whether the key file now contains a key other than `refused`, which the server has
    /// rejected.
    pub(super) fn is_renewed(&self, refused: &str) -> bool {
        matches!(&self.0, KeySource::File(file) if file.replacement_for_refused_token(refused).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_key_from_file_or_environment_and_hides_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key").to_string_lossy().into_owned();
        std::fs::write(&path, "sk-hush\n").unwrap();
        let named = ModelServer {
            api_key_file: path.clone(),
            ..ModelServer::default()
        };
        let from_file = || ApiKey::read(&named, ReasonerProvider::Openai, |_| None);
        let key = from_file().unwrap().unwrap();
        assert_eq!(&*key.reveal(), "sk-hush");
        assert!(!format!("{key:?}").contains("hush"));
        std::fs::write(&path, "\n").unwrap();
        let error = from_file().unwrap_err().to_string();
        assert!(error.contains("holds no token"), "{error}");
        let environment = |name: &str| (name == "OPENAI_API_KEY").then(|| "sk-env".to_owned());
        for (provider, expected) in [
            (ReasonerProvider::Openai, ApiKey::from_text("sk-env")),
            (ReasonerProvider::Anthropic, None),
        ] {
            let key = ApiKey::read(&ModelServer::default(), provider, environment);
            assert_eq!(key.unwrap(), expected, "{provider:?}");
        }
        assert_eq!(ApiKey::from_text("two\nlines"), None);
    }
}
