//! Lets tests inject faults that occur between a client and a real API server.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// A shared handle that controls the faults of a running server.
#[derive(Clone, Debug, Default)]
pub struct ApiFaults {
    watches_stall: Arc<AtomicBool>,
    refuses_impersonation: Arc<AtomicBool>,
    expired: Arc<Mutex<Vec<String>>>,
}

impl ApiFaults {
    /// Stalled watches send no more events but keep their connections open.
    pub fn stall_watches(&self, stall: bool) {
        self.watches_stall.store(stall, Ordering::SeqCst);
    }

    /// Makes the server reject this bearer token.
    pub fn expire_token(&self, token: &str) {
        self.expired
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(format!("Bearer {token}"));
    }

    /// Keeps the actuator from the account for general changes, as after an upgrade.
    pub fn refuse_impersonation(&self, refuse: bool) {
        self.refuses_impersonation.store(refuse, Ordering::SeqCst);
    }

    pub(super) fn refuses_impersonation(&self) -> bool {
        self.refuses_impersonation.load(Ordering::SeqCst)
    }

    pub(super) fn watches_are_stalled(&self) -> bool {
        self.watches_stall.load(Ordering::SeqCst)
    }

    pub(super) fn has_expired(&self, headers: &HeaderMap) -> bool {
        let shown = headers
            .get(AUTHORIZATION)
            .and_then(|value| value.to_str().ok());
        let expired = self.expired.lock().unwrap_or_else(PoisonError::into_inner);
        shown.is_some_and(|shown| expired.iter().any(|token| token == shown))
    }
}
