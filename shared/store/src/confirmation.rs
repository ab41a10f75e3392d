//! A user's signed confirmation of the remedies that a runbook recommends.

use crate::documents::RunbookMetadata;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::{DocumentId, Principal};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Verifies the signature of a statement. Returns the signer, or the reason for rejecting it.
pub type SignatureVerifier = Arc<dyn Fn(&[u8], &str) -> Result<Principal, String> + Send + Sync>;

/// The version of a runbook that a user reviewed, and the remedies that it recommends by cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunbookConfirmation {
    pub id: DocumentId,
    /// Identifies this version, so that the signature does not confirm another one.
    pub added_at: Timestamp,
    pub supports: Vec<(Cause, Vec<RemediationKind>)>,
}

impl RunbookConfirmation {
    #[must_use]
    pub fn for_document(document: &RunbookMetadata) -> Self {
        Self {
            id: document.id.clone(),
            added_at: document.added_at,
            supports: document.supports.clone(),
        }
    }

    /// Returns the bytes that the user signs.
    ///
    /// # Panics
    /// Does not panic, because serialization cannot fail.
    #[must_use]
    pub fn bytes_to_sign(&self) -> Vec<u8> {
        let mut statement = b"picket runbook 1\n".to_vec();
        statement.extend(serde_json::to_vec(self).expect("serialization cannot fail"));
        statement
    }
}
