//! The bot token, either fixed or read from a file that may change.

use picket_core::secret::Secret;
use picket_files::TokenFile;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub enum BotToken {
    /// A fixed token.
    Fixed(Secret),
    /// The current content of a file.
    File(Arc<TokenFile>),
}

impl BotToken {
    /// Returns the current token.
    #[must_use]
    pub fn current(&self) -> Secret {
        match self {
            Self::Fixed(token) => token.clone(),
            Self::File(file) => Secret::new(&*file.current()),
        }
    }

    /// Returns a replacement for a token that Slack refused, or `None` if there is none.
    #[must_use]
    pub fn replacement_for_refused(&self, refused: &Secret) -> Option<Secret> {
        match self {
            Self::Fixed(_) => None,
            Self::File(file) => file
                .replacement_for_refused_token(refused.expose())
                .map(|token| Secret::new(&*token)),
        }
    }
}

impl From<Secret> for BotToken {
    fn from(token: Secret) -> Self {
        Self::Fixed(token)
    }
}

impl From<TokenFile> for BotToken {
    fn from(file: TokenFile) -> Self {
        Self::File(Arc::new(file))
    }
}
