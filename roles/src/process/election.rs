//! Elects one active process among the replicas of a role, by a lease of the coordinator.

use picket_core::coordination::{Answer, Command};
use picket_core::ids::{Principal, RequestId};
use picket_core::limits::LimitRule;
use picket_core::ports::{Coordinator, PortError, PortResult};
use picket_core::scope::{FencingToken, Scope};
use std::time::Duration;

/// The pause between two calls of [`Candidate::campaign`].
pub const CAMPAIGN_INTERVAL: Duration = Duration::from_secs(2);
/// How long the others wait for a process that was killed. It outlasts the election of a new Raft
/// leader, and ends before the role would count as silent.
pub const LEASE_TTL_MS: i64 = 15_000;
/// Leaves time for a second renewal before the lease ends.
pub const CALL_DEADLINE: Duration = Duration::from_secs(5);

/// The result of an election for one process.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    Elected,
    /// Another process holds the lease.
    Standby,
}

/// One replica in an election.
///
/// It tells a lease that another holds from a coordinator that cannot answer, and it keeps its
/// lease through an outage of the coordinator. It gives no guarantee that only one process is
/// active, so it suits work that may be done twice.
pub struct Candidate<C> {
    coordinator: C,
    scope: Scope,
    token: Option<FencingToken>,
}

impl<C: Coordinator> Candidate<C> {
    /// `coordinator` must authenticate as `role`.
    #[must_use]
    pub fn new(coordinator: C, role: &Principal) -> Self {
        Self {
            coordinator,
            scope: Scope::election(role),
            token: None,
        }
    }

    /// Renews the lease, or takes it if it is free.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not say who leads, for example without a quorum.
    pub async fn campaign(&mut self) -> PortResult<Standing> {
        let ttl_ms = LEASE_TTL_MS;
        if let Some(token) = self.token {
            let scope = self.scope.clone();
            let renew = Command::RenewLease {
                scope,
                token,
                ttl_ms,
            };
            match self.submit(renew).await? {
                Answer::Leased { .. } => return Ok(Standing::Elected),
                other if is_refused_by(&other, LimitRule::NotAllowed) => self.token = None,
                other => return Err(unexpected_answer_error(other)),
            }
        }
        let scopes = vec![self.scope.clone()];
        match self
            .submit(Command::AcquireLease { scopes, ttl_ms })
            .await?
        {
            Answer::Leased { tokens, .. } => {
                self.token = tokens.get(&self.scope).copied();
                Ok(Standing::Elected)
            }
            other if is_refused_by(&other, LimitRule::TargetBusy) => Ok(Standing::Standby),
            other => Err(unexpected_answer_error(other)),
        }
    }

    /// Releases the lease, so that another process takes over without waiting for it to expire.
    pub async fn resign(&mut self) {
        let Some(token) = self.token.take() else {
            return;
        };
        let scope = self.scope.clone();
        if let Err(error) = self.submit(Command::ReleaseLease { scope, token }).await {
            tracing::warn!(%error, "cannot release the lease of the election; it will expire");
        }
    }

    async fn submit(&self, command: Command) -> PortResult<Answer> {
        let id = RequestId(format!("election-{:016x}", rand::random::<u64>()));
        let call = tokio::time::timeout(CALL_DEADLINE, self.coordinator.submit(id, command));
        call.await.map_err(|_| PortError::Timeout {
            what: "the coordinator".to_owned(),
        })?
    }
}

fn is_refused_by(answer: &Answer, rule: LimitRule) -> bool {
    matches!(answer, Answer::Refused { violations } if violations.iter().any(|one| one.rule == rule))
}

fn unexpected_answer_error(answer: Answer) -> PortError {
    let why = match answer {
        Answer::Refused { violations } => {
            let reasons: Vec<_> = violations.into_iter().map(|one| one.reason).collect();
            reasons.join("; ")
        }
        other => format!("{other:?}"),
    };
    PortError::refused("the coordinator", why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use Standing::{Elected, Standby};
    use ed25519_dalek::SigningKey;
    use picket_core::time::{Clock, Timestamp};
    use picket_state_machine::{InMemoryCoordinator, Settings};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, Ordering};

    #[tokio::test]
    async fn one_candidate_leads_until_it_stops_or_resigns() {
        let now = Arc::new(AtomicI64::new(1_767_600_000_000));
        let read = now.clone();
        let clock: Clock = Arc::new(move || Timestamp(read.load(Ordering::Relaxed)));
        let key = SigningKey::from_bytes(&[1; 32]);
        let coordinator = InMemoryCoordinator::new(Settings::default(), key, clock);
        let pass_a_second = || {
            now.fetch_add(1000, Ordering::Relaxed);
            coordinator.tick();
        };
        let candidate = |who| Candidate::new(coordinator.handle_for(who), &Principal::Notifier);
        let (mut first, mut second) = (
            candidate(Principal::Notifier),
            candidate(Principal::Notifier),
        );
        assert!(candidate(Principal::Dashboard).campaign().await.is_err());
        for _ in 0..2 * LEASE_TTL_MS / 1000 {
            assert_eq!(first.campaign().await.unwrap(), Elected);
            assert_eq!(second.campaign().await.unwrap(), Standby);
            pass_a_second();
        }

        (0..LEASE_TTL_MS / 1000).for_each(|_| pass_a_second());
        assert_eq!(second.campaign().await.unwrap(), Elected);
        assert_eq!(first.campaign().await.unwrap(), Standby);

        second.resign().await;
        assert_eq!(first.campaign().await.unwrap(), Elected);
    }
}
