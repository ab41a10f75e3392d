//! Caches AWS credentials and renews them before they expire.

use super::sources::CredentialsFetcher;
use crate::clock::Clock;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Credentials are renewed this long before they expire.
const REFRESH_MARGIN_S: i64 = 300;

/// A set of AWS credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AccessKeys {
    pub id: String,
    pub secret: Secret,
    pub token: Option<Secret>,
    /// Seconds since the Unix epoch; `None` if they do not expire.
    pub expires_s: Option<i64>,
}

/// Caches AWS credentials and fetches new ones shortly before they expire.
pub(super) struct CredentialsCache {
    sources: CredentialsFetcher,
    cached: Mutex<Option<AccessKeys>>,
    clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for CredentialsCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl CredentialsCache {
    pub(super) fn new(sources: CredentialsFetcher, clock: Arc<dyn Clock>) -> Self {
        Self {
            sources,
            cached: Mutex::new(None),
            clock,
        }
    }

    /// Returns the credentials. If new ones are needed, one caller fetches
    /// them while the others wait.
    pub(super) async fn get(&self) -> PortResult<AccessKeys> {
        let mut cached = self.cached.lock().await;
        let now = self.clock.now_s();
        if let Some(keys) = cached.as_ref().filter(|keys| {
            keys.expires_s
                .is_none_or(|expires| expires - REFRESH_MARGIN_S > now)
        }) {
            return Ok(keys.clone());
        }
        match self.sources.fetch().await {
            Ok(keys) => Ok(cached.insert(keys).clone()),
            // Keep using the old credentials until they expire.
            Err(why) => match cached
                .as_ref()
                .filter(|keys| keys.expires_s.is_none_or(|expires| expires > now))
            {
                Some(keys) => Ok(keys.clone()),
                None => Err(PortError::Unavailable {
                    what: "AWS credentials".to_owned(),
                    why,
                }),
            },
        }
    }

    /// Drops credentials that AWS refused, so that the next call fetches new ones.
    pub(super) async fn discard(&self, refused: &AccessKeys) {
        let mut cached = self.cached.lock().await;
        if cached.as_ref() == Some(refused) {
            *cached = None;
        }
    }
}
