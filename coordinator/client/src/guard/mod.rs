//! A lease that is renewed until its guard is dropped. The guard reports in time when the lease
//! can no longer be relied on.

mod tenure;

pub use tenure::{Granted, Tenure, Terms};

use crate::client::CoordinatorClient;
use picket_core::coordination::{Answer, Command, LeasePriority};
use picket_core::ids::Principal;
use picket_core::limits::Violation;
use picket_core::ports::{Coordinator as _, PortError, PortResult};
use picket_core::scope::{FencingToken, Scope};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Interval between polls while queued for a lease. The coordinator removes a request from the
/// queue after 10 s without a poll.
const QUEUE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a failed renewal.
const RENEW_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The scopes to lease, the TTL, and the timing assumptions of a [`LeaseGuard`].
#[derive(Clone, Debug, PartialEq)]
pub struct LeaseOptions {
    /// The resources to lease: sorted, without duplicates, at most 16.
    pub scopes: Vec<Scope>,
    /// From 1 s to 1 h. It must be longer than `clock_jump_ms`, or the lease
    /// could never be relied on.
    pub ttl_ms: i64,
    /// The coordinator's timing settings, from which the guard computes when the lease may expire.
    pub terms: Terms,
}

impl LeaseOptions {
    /// Returns options for a one-minute lease of these scopes, assuming the coordinator's default
    /// timing settings.
    #[must_use]
    pub fn new(mut scopes: Vec<Scope>) -> Self {
        scopes.sort();
        scopes.dedup();
        Self {
            scopes,
            ttl_ms: 60_000,
            terms: Terms::default(),
        }
    }

    /// Returns options for the lease that makes one replica of `principal` the active one. With
    /// [`LeaseGuard::queue`], the others wait until it ends.
    #[must_use]
    pub fn election(principal: &Principal) -> Self {
        Self::new(vec![Scope::election(principal)])
    }
}

/// Why a lease was lost.
#[derive(Clone, Debug, PartialEq)]
pub enum Loss {
    /// No renewal was confirmed before the lease could have expired.
    Unconfirmed,
    /// A request with higher priority was waiting, and the grace period before preemption is over.
    Preempted,
    /// The coordinator refused the renewal.
    Refused(Vec<Violation>),
}

#[derive(Clone, Debug)]
struct LeaseState {
    tenure: Tenure,
    lost: Option<Loss>,
}

/// A lease that is renewed in the background. Dropping the guard releases the lease if possible;
/// [`LeaseGuard::release`] waits for the confirmation.
///
/// The lease can be relied on while [`LeaseGuard::is_held`] returns true. The time counts from when
/// the request was sent, on this machine's monotonic clock, and ends *before* the coordinator frees
/// the scopes; see the module of [`Tenure`]. In a process that was paused, the cancellation comes
/// late, but `is_held` is correct as soon as the process runs again. Every write under the lease
/// must carry its fencing token.
#[derive(Debug)]
pub struct LeaseGuard {
    client: CoordinatorClient,
    tokens: BTreeMap<Scope, FencingToken>,
    state: watch::Receiver<LeaseState>,
    stop: CancellationToken,
    renewing: JoinHandle<()>,
    released: bool,
}

impl LeaseGuard {
    /// Leases scopes that are free.
    ///
    /// # Errors
    /// `Refused` if a scope is leased or has a queue, or if the options are invalid; otherwise the
    /// same as [`Coordinator::submit`].
    ///
    /// [`Coordinator::submit`]: picket_core::ports::Coordinator::submit
    pub async fn acquire(client: &CoordinatorClient, options: LeaseOptions) -> PortResult<Self> {
        check_ttl(&options)?;
        let sent = Instant::now();
        let command = Command::AcquireLease {
            scopes: options.scopes.clone(),
            ttl_ms: options.ttl_ms,
        };
        let (tokens, granted) = parse_grant(client.submit_once(command).await?)?;
        Self::start_holding_lease(client, &options, sent, tokens, granted).await
    }

    /// Queues for the scopes and returns once they are leased. If the future is dropped, the
    /// place in the queue expires.
    ///
    /// # Errors
    /// Same as [`LeaseGuard::acquire`], except that a leased scope only delays the call.
    pub async fn queue(
        client: &CoordinatorClient,
        options: LeaseOptions,
        priority: LeasePriority,
    ) -> PortResult<Self> {
        check_ttl(&options)?;
        let request = client.next_request_id();
        let command = Command::QueueLease {
            scopes: options.scopes.clone(),
            ttl_ms: options.ttl_ms,
            priority,
        };
        loop {
            match client.submit(request.clone(), command.clone()).await {
                Ok(Answer::Waiting { .. }) => tokio::time::sleep(QUEUE_POLL_INTERVAL).await,
                Ok(answer) => {
                    client.mark_answered(request);
                    let (tokens, _) = parse_grant(answer)?;
                    // An earlier poll may have granted the lease, with its answer lost. Renew the
                    // lease to get a known start time.
                    return Self::renew_and_start_holding_lease(client, &options, tokens).await;
                }
                // Poll again: whether or not this poll arrived, the next one returns the queue
                // position or the lease.
                Err(
                    PortError::Timeout { .. }
                    | PortError::Unavailable { .. }
                    | PortError::Full { .. },
                ) => {
                    tokio::time::sleep(QUEUE_POLL_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn renew_and_start_holding_lease(
        client: &CoordinatorClient,
        options: &LeaseOptions,
        tokens: BTreeMap<Scope, FencingToken>,
    ) -> PortResult<Self> {
        let sent = Instant::now();
        let Some(renewal) = renew_command(&tokens, options.ttl_ms) else {
            return Err(missing_tokens_error());
        };
        let (tokens, granted) = parse_grant(client.submit_once(renewal).await?)?;
        Self::start_holding_lease(client, options, sent, tokens, granted).await
    }

    async fn start_holding_lease(
        client: &CoordinatorClient,
        options: &LeaseOptions,
        sent: Instant,
        tokens: BTreeMap<Scope, FencingToken>,
        granted: Granted,
    ) -> PortResult<Self> {
        let tenure = Tenure::begin(options.terms, options.ttl_ms, sent, granted);
        let Some(renewal) = renew_command(&tokens, options.ttl_ms) else {
            return Err(missing_tokens_error());
        };
        let (sender, state) = watch::channel(LeaseState { tenure, lost: None });
        let stop = CancellationToken::new();
        let renewer = LeaseRenewer {
            client: client.clone(),
            renewal,
            state: sender,
            stop: stop.clone(),
        };
        let renewing = tokio::spawn(renewer.run());
        Ok(Self {
            client: client.clone(),
            tokens,
            state,
            stop,
            renewing,
            released: false,
        })
    }

    /// Returns one fencing token per scope. Every write under the lease must carry
    /// the token of its scope.
    #[must_use]
    pub const fn tokens(&self) -> &BTreeMap<Scope, FencingToken> {
        &self.tokens
    }

    /// Returns true if the lease can be relied on now.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Returns how long the lease can be relied on if no further renewal succeeds.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let state = self.state.borrow();
        if state.lost.is_some() {
            return Duration::ZERO;
        }
        state
            .tenure
            .until()
            .saturating_duration_since(Instant::now())
    }

    /// Returns when the lease will be preempted, if a request with higher priority is waiting.
    /// Finish the work and release the lease before then.
    #[must_use]
    pub fn preempt_at(&self) -> Option<Instant> {
        self.state.borrow().tenure.notice()
    }

    /// Waits for a preemption notice, and returns when the lease will be preempted. Returns `None`
    /// if the lease is lost without a notice.
    pub async fn noticed(&self) -> Option<Instant> {
        let mut state = self.state.clone();
        let changed = state
            .wait_for(|s| s.lost.is_some() || s.tenure.notice().is_some())
            .await;
        changed.ok().and_then(|s| s.tenure.notice())
    }

    /// Returns a token that is cancelled as soon as the lease can no longer be relied on. Pass it
    /// to the work done under the lease.
    #[must_use]
    pub fn cancellation(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Waits until the lease is lost, and returns why.
    pub async fn lost(&self) -> Loss {
        let mut state = self.state.clone();
        match state.wait_for(|s| s.lost.is_some()).await {
            Ok(state) => state.lost.clone().unwrap_or(Loss::Unconfirmed),
            Err(_) => Loss::Unconfirmed,
        }
    }

    /// Releases the lease and waits for the confirmation.
    ///
    /// # Errors
    /// Same as [`Coordinator::submit`](picket_core::ports::Coordinator::submit). The
    /// lease then ends by its TTL.
    pub async fn release(mut self) -> PortResult<()> {
        self.released = true;
        self.stop_renewing();
        match release_command(&self.tokens) {
            // A refusal means that the lease had already ended.
            Some(command) => self.client.submit_once(command).await.map(|_| ()),
            None => Ok(()),
        }
    }

    fn stop_renewing(&self) {
        self.renewing.abort();
        self.stop.cancel();
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        self.stop_renewing();
        if let (false, Some(command), Ok(runtime)) = (
            self.released,
            release_command(&self.tokens),
            tokio::runtime::Handle::try_current(),
        ) {
            let client = self.client.clone();
            // If the release fails, the lease expires after its TTL.
            let _releasing = runtime.spawn(async move { client.submit_once(command).await });
        }
    }
}

/// The background task that renews a lease until it is lost.
struct LeaseRenewer {
    client: CoordinatorClient,
    renewal: Command,
    state: watch::Sender<LeaseState>,
    stop: CancellationToken,
}

impl LeaseRenewer {
    async fn run(self) {
        let loss = loop {
            let (until, renew_at) = {
                let state = self.state.borrow();
                (state.tenure.until(), state.tenure.renew_at())
            };
            tokio::time::sleep_until(renew_at.min(until).into()).await;
            match tokio::time::timeout_at(until.into(), self.renew()).await {
                Ok(Ok(())) => {}
                Ok(Err(refused)) => break Loss::Refused(refused),
                Err(_) if self.state.borrow().tenure.notice().is_some() => break Loss::Preempted,
                Err(_) => break Loss::Unconfirmed,
            }
        };
        // Cancel first, so that the work is already cancelled when `lost` returns.
        self.stop.cancel();
        self.state.send_modify(|s| s.lost = Some(loss));
    }

    /// Retries until a renewal succeeds or is refused.
    async fn renew(&self) -> Result<(), Vec<Violation>> {
        loop {
            let sent = Instant::now();
            match self.client.submit_once(self.renewal.clone()).await {
                Ok(Answer::Leased {
                    expires_at,
                    preempt_at,
                    ..
                }) => {
                    self.state.send_modify(|s| {
                        s.tenure.confirm(
                            sent,
                            Granted {
                                expires_at,
                                preempt_at,
                            },
                        )
                    });
                    return Ok(());
                }
                Ok(Answer::Refused { violations }) => return Err(violations),
                Ok(other) => tracing::warn!(?other, "unexpected answer to a lease renewal"),
                Err(error) => tracing::debug!(%error, "failed to renew a lease; retrying"),
            }
            tokio::time::sleep(RENEW_RETRY_DELAY).await;
        }
    }
}

fn check_ttl(options: &LeaseOptions) -> PortResult<()> {
    if options.terms.reliance(options.ttl_ms).is_zero() {
        let why = format!(
            "a lease of {} ms is too short to rely on: leaders' clocks may differ by {} ms",
            options.ttl_ms, options.terms.clock_jump_ms
        );
        return Err(PortError::refused("the lease", why));
    }
    Ok(())
}

fn parse_grant(answer: Answer) -> PortResult<(BTreeMap<Scope, FencingToken>, Granted)> {
    match answer {
        Answer::Leased {
            tokens,
            expires_at,
            preempt_at,
        } => Ok((
            tokens,
            Granted {
                expires_at,
                preempt_at,
            },
        )),
        Answer::Refused { violations } => {
            let why = violations
                .iter()
                .map(|v| v.reason.as_str())
                .collect::<Vec<_>>()
                .join("; ");
            Err(PortError::refused("the lease", why))
        }
        other => Err(PortError::Damaged {
            what: "the answer to a lease".to_owned(),
            why: format!("{other:?}"),
        }),
    }
}

fn missing_tokens_error() -> PortError {
    PortError::Damaged {
        what: "the answer to a lease".to_owned(),
        why: "it has no tokens".to_owned(),
    }
}

/// Builds the command that renews the lease. The first scope and its token identify the whole
/// lease.
fn renew_command(tokens: &BTreeMap<Scope, FencingToken>, ttl_ms: i64) -> Option<Command> {
    tokens
        .iter()
        .next()
        .map(|(scope, token)| Command::RenewLease {
            scope: scope.clone(),
            token: *token,
            ttl_ms,
        })
}

fn release_command(tokens: &BTreeMap<Scope, FencingToken>) -> Option<Command> {
    tokens
        .iter()
        .next()
        .map(|(scope, token)| Command::ReleaseLease {
            scope: scope.clone(),
            token: *token,
        })
}
