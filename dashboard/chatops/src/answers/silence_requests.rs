//! Silences alerts after a user confirms with `picket incident silence`. That command sends the
//! confirmation over the bus, because only this process calls the Alertmanagers. Any bus client can
//! publish a confirmation, so it is accepted only if signed with a user's certificate key.

use super::silence::{AlertSilencer, publish_proposal};
use picket_core::action::Digest;
use picket_core::ids::{IncidentId, Principal};
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::time::Clock;
use picket_core::topic::Topic;
use picket_core::topics;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Time between two reads of the bus.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum age of a silence confirmation. Older ones are ignored, because they were sent before
/// this process started.
const CONFIRMATION_AGE_MAX_MS: i64 = 60_000;

/// A function that takes signed bytes and their signature, verifies it, and returns the signer.
pub type SignatureVerifier = Arc<dyn Fn(&[u8], &str) -> Result<Principal, String> + Send + Sync>;

/// A user's signed confirmation of a proposed silence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SilenceRequest {
    pub incident: IncidentId,
    /// Digest of the alerts that the command showed to the user.
    pub digest: Digest,
    /// The user name that the command reports, for logs only. The signature authenticates the user.
    pub by: String,
    /// Wall-clock time of the confirmation, in milliseconds.
    pub at: i64,
    /// The user's signature over [`SilenceRequest::bytes_to_sign`].
    #[serde(default)]
    pub signature: String,
}

impl SilenceRequest {
    /// Prefix of the bus topics on which users publish silence confirmations.
    pub const TOPIC_PREFIX: &'static str = Self::TOPICS.prefix;
    pub const TOPICS: Topic<Self> = topics::SILENCE_CONFIRMED.bind();

    /// Returns the bytes that the user signs.
    #[must_use]
    pub fn bytes_to_sign(&self) -> Vec<u8> {
        format!(
            "picket silence 1\n{}\n{}\n{}",
            self.incident, self.digest.0, self.at
        )
        .into_bytes()
    }

    /// Verifies the signature and returns the user who signed.
    fn verify_signer(&self, signer_of: &SignatureVerifier) -> PortResult<Principal> {
        let refused = |why: String| PortError::refused("the confirmation", why);
        if self.signature.is_empty() {
            return Err(refused(
                "it is not signed; confirm it with this release of `picket`".to_owned(),
            ));
        }
        match signer_of(&self.bytes_to_sign(), &self.signature) {
            Ok(person @ Principal::Human(_)) => Ok(person),
            Ok(other) => Err(refused(format!("{other} is not a person"))),
            Err(why) => Err(refused(why)),
        }
    }
}

/// Polls the bus for silence confirmations and applies them.
pub struct SilenceRequestListener<B> {
    pub bus: B,
    pub silences: Arc<AlertSilencer>,
    pub wall: Clock,
    pub signer_of: SignatureVerifier,
}

impl<B: Bus> SilenceRequestListener<B> {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut ticker = tokio::time::interval(POLL_INTERVAL);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut revision = 0;
        loop {
            ticker.tick().await;
            if let Err(error) = self.poll_confirmations(&mut revision).await {
                tracing::warn!(%error, "cannot read silence confirmations; retrying");
            }
        }
    }

    async fn poll_confirmations(&self, revision: &mut u64) -> PortResult<()> {
        for value in self
            .bus
            .latest(SilenceRequest::TOPIC_PREFIX, *revision)
            .await?
        {
            let request = serde_json::from_slice::<SilenceRequest>(&value.value);
            *revision = (*revision).max(value.revision);
            let Some(request) = request
                .ok()
                .filter(|request| ((self.wall)().0 - request.at).abs() <= CONFIRMATION_AGE_MAX_MS)
            else {
                continue;
            };
            let confirmed = match request.verify_signer(&self.signer_of) {
                Ok(person) => {
                    self.silences
                        .confirm(&request.incident, &request.digest, &person.to_string())
                        .await
                }
                Err(error) => {
                    tracing::warn!(incident = %request.incident, by = request.by, %error, "rejected a silence confirmation");
                    Err(error)
                }
            };
            let updated = match (confirmed, self.silences.proposal_for(&request.incident)) {
                (Ok(proposal), _) => proposal,
                (Err(error), Some(mut proposal)) => {
                    proposal.failed = Some(error.to_string());
                    proposal
                }
                (Err(_), None) => continue,
            };
            publish_proposal(&self.bus, &updated).await?;
        }
        Ok(())
    }
}
