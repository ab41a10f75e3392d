//! A client that takes leases and writes to registers with their tokens. Sometimes it sleeps past
//! the end of a lease and writes anyway.

use crate::clock;
use crate::history::{LockRequest, LockResponse, Operation};
use crate::node;
use crate::register::Register;
use picket_coordinator_client::CoordinatorClient;
use picket_core::coordination::{Answer, Command, LeasePriority};
use picket_core::limits::LimitRule;
use picket_core::ports::Coordinator as _;
use picket_core::scope::{FencingToken, Scope};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A lease counts as active only until this long before its end, because the two clocks involved
/// are read at different moments.
const LEASE_END_MARGIN_MS: u64 = 250;
/// Maximum number of polls for a place in the queue.
const QUEUE_POLLS_MAX: u32 = 30;

/// The state that all writers share: the registers and the flag that stops the writers.
pub struct SharedState {
    /// One register for each scope.
    pub registers: Vec<Register>,
    /// Set when the writers must finish.
    pub closing: AtomicBool,
}

/// Returns the scope that protects a register.
#[must_use]
pub fn register_scope(number: usize) -> Scope {
    Scope::External("chaos".into(), format!("register-{number}"))
}

/// A command with its answer.
#[derive(Clone, Debug)]
pub struct AcknowledgedCommand {
    pub request_id: String,
    pub command: Command,
    pub answer: Answer,
}

/// A lease granted to this writer.
#[derive(Clone, Copy, Debug)]
pub struct GrantedLease {
    /// The number of its scope.
    pub scope: usize,
    pub token: u64,
    /// The lease is valid at least until this time.
    pub holds_until_us: u64,
}

/// The calls, leases and errors that one test client recorded for the checks after the run.
#[derive(Debug, Default)]
pub struct ClientCallHistory {
    /// The writer's calls, each with the index of its scope.
    pub operations: Vec<(usize, Operation)>,
    /// The commands that the coordinator acknowledged.
    pub acknowledged: Vec<AcknowledgedCommand>,
    /// The leases that the writer was granted.
    pub granted: Vec<GrantedLease>,
    /// Number of calls without an answer.
    pub unknown: u64,
    /// Number of writes attempted after the end of the lease.
    pub late_writes: u64,
    /// Answers that the coordinator must never give.
    pub unexpected: Vec<String>,
}

pub struct RegisterWriter {
    pub number: u32,
    client: CoordinatorClient,
    shared: Arc<SharedState>,
    rng: ChaCha8Rng,
    asked: u64,
    record: ClientCallHistory,
}

/// A lease that the writer currently uses.
struct ActiveLease {
    tokens: Vec<(usize, u64)>,
    ttl_ms: u64,
}

impl RegisterWriter {
    /// Creates a writer with its own identity and random numbers.
    #[must_use]
    pub fn new(
        number: u32,
        client: CoordinatorClient,
        shared: Arc<SharedState>,
        seed: u64,
    ) -> Self {
        let rng = ChaCha8Rng::seed_from_u64(seed ^ (u64::from(number) << 32));
        Self {
            number,
            client,
            shared,
            rng,
            asked: 0,
            record: ClientCallHistory::default(),
        }
    }

    async fn sleep_random_ms(&mut self, ms: std::ops::Range<u64>) {
        let ms = self.rng.random_range(ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Acquires and uses leases in a loop until `closing` is set.
    pub async fn run_until_closed(mut self) -> ClientCallHistory {
        while !self.shared.closing.load(Ordering::Relaxed) {
            if self.rng.random_bool(0.15) {
                self.read_holder().await;
            }
            if let Some(lease) = self.take_lease().await {
                self.use_lease(lease).await;
            }
            self.sleep_random_ms(10..120).await;
        }
        self.record
    }

    fn next_id(&mut self) -> String {
        self.asked += 1;
        format!("w{}-{}", self.number, self.asked)
    }

    fn record_call(&mut self, scopes: &[usize], operation: Operation) {
        self.record.unknown += u64::from(!operation.is_answered());
        self.record
            .operations
            .extend(scopes.iter().map(|scope| (*scope, operation)));
    }

    fn record_acknowledged_command(
        &mut self,
        request_id: &str,
        command: &Command,
        answer: &Answer,
    ) {
        let (request_id, command, answer) =
            (request_id.to_owned(), command.clone(), answer.clone());
        self.record.acknowledged.push(AcknowledgedCommand {
            request_id,
            command,
            answer,
        });
    }

    const fn valid_until_us(began_us: u64, ttl_ms: u64) -> u64 {
        began_us + (ttl_ms.saturating_sub(LEASE_END_MARGIN_MS)) * 1_000
    }

    async fn read_holder(&mut self) {
        let began_us = clock::now_us();
        // A failed read gives no information.
        let Ok(status) = self.client.status().await else {
            return;
        };
        let ended_us = clock::now_us();
        for number in 0..self.shared.registers.len() {
            let seen = status
                .leases
                .iter()
                .find(|lease| lease.scope == register_scope(number))
                .map(|lease| lease.token.0);
            let response = LockResponse::Seen(seen);
            let operation = Operation {
                client: self.number,
                asked: LockRequest::ReadHolder,
                response,
                began_us,
                ended_us,
                holds_until_us: 0,
            };
            self.record_call(&[number], operation);
        }
    }

    /// Takes a lease on one or two scopes, at once or through the queue.
    async fn take_lease(&mut self) -> Option<ActiveLease> {
        let count = self.shared.registers.len();
        let first = self.rng.random_range(0..count);
        let ttl_ms = self.rng.random_range(1_000..3_000);
        if self.rng.random_bool(0.4) {
            return self.take_lease_through_queue(first, ttl_ms).await;
        }
        let mut numbers = vec![first];
        if self.rng.random_bool(0.15) && first + 1 < count {
            numbers.push(first + 1);
        }
        let command = Command::AcquireLease {
            scopes: numbers.iter().map(|n| register_scope(*n)).collect(),
            ttl_ms: ttl_ms as i64,
        };
        let (began_us, request_id) = (clock::now_us(), self.next_id());
        let answer = self
            .client
            .submit(request_id.as_str().into(), command.clone())
            .await;
        let holds_until_us = Self::valid_until_us(began_us, ttl_ms);
        let mut call = Operation {
            client: self.number,
            asked: LockRequest::Take,
            response: LockResponse::Unknown,
            began_us,
            ended_us: clock::now_us(),
            holds_until_us,
        };
        match answer {
            Ok(answer @ Answer::Leased { .. }) => {
                self.record_granted_lease(&numbers, call, ttl_ms, &request_id, &command, &answer)
            }
            Ok(answer) if is_refusal(&answer, LimitRule::TargetBusy) => {
                // For a request with two scopes, the refusal does not say which one was busy.
                if numbers.len() == 1 {
                    call.response = LockResponse::Refused;
                    self.record_call(&numbers, call);
                }
                self.record_acknowledged_command(&request_id, &command, &answer);
                None
            }
            Ok(answer) => {
                self.record
                    .unexpected
                    .push(format!("{request_id} {command:?}: {answer:?}"));
                None
            }
            Err(_) => {
                call.ended_us = u64::MAX;
                self.record_call(&numbers, call);
                None
            }
        }
    }

    /// Polls with the same id until the lease is granted. It queues for one scope only, because a
    /// request that waits for two can reserve a free scope, which the lock model does not cover.
    async fn take_lease_through_queue(
        &mut self,
        number: usize,
        ttl_ms: u64,
    ) -> Option<ActiveLease> {
        let command = Command::QueueLease {
            scopes: vec![register_scope(number)],
            ttl_ms: ttl_ms as i64,
            priority: LeasePriority::Repair,
        };
        let (began_us, request_id) = (clock::now_us(), self.next_id());
        // A lower bound for when the lease is granted. An earlier poll whose response was lost may
        // already have acquired it.
        let mut since_us = began_us;
        let mut call = Operation {
            client: self.number,
            asked: LockRequest::Take,
            response: LockResponse::Unknown,
            began_us,
            ended_us: u64::MAX,
            holds_until_us: 0,
        };
        let mut before_us = began_us;
        for _ in 0..QUEUE_POLLS_MAX {
            let asked_us = clock::now_us();
            let answer = self
                .client
                .submit(request_id.as_str().into(), command.clone())
                .await;
            let ended_us = clock::now_us();
            if ended_us.saturating_sub(before_us)
                > (node::QUEUE_PLACE_TTL_MS as u64).saturating_sub(LEASE_END_MARGIN_MS) * 1_000
            {
                // After such a long gap, a lease may have been granted and
                // expired before this poll.
                self.record_call(
                    &[number],
                    Operation {
                        began_us: before_us,
                        ..call
                    },
                );
            }
            before_us = asked_us;
            match answer {
                Ok(answer @ Answer::Leased { .. }) => {
                    (call.ended_us, call.holds_until_us) =
                        (ended_us, Self::valid_until_us(since_us, ttl_ms));
                    return self.record_granted_lease(
                        &[number],
                        call,
                        ttl_ms,
                        &request_id,
                        &command,
                        &answer,
                    );
                }
                Ok(Answer::Waiting { .. }) => {
                    since_us = asked_us;
                    // The request is still queued, so another lease is active.
                    let held = Operation {
                        response: LockResponse::Refused,
                        began_us: asked_us,
                        ended_us,
                        ..call
                    };
                    self.record_call(&[number], held);
                }
                Ok(answer) => {
                    self.record
                        .unexpected
                        .push(format!("{request_id} {command:?}: {answer:?}"));
                    return None;
                }
                Err(_) if self.shared.closing.load(Ordering::Relaxed) => break,
                Err(_) => {}
            }
            self.sleep_random_ms(30..250).await;
        }
        // The lease may still be granted, and then expire.
        self.record_call(&[number], call);
        None
    }

    fn record_granted_lease(
        &mut self,
        numbers: &[usize],
        call: Operation,
        ttl_ms: u64,
        request_id: &str,
        command: &Command,
        answer: &Answer,
    ) -> Option<ActiveLease> {
        let Answer::Leased { tokens, .. } = answer else {
            return None;
        };
        let tokens: Vec<_> = numbers
            .iter()
            .filter_map(|n| Some((*n, tokens.get(&register_scope(*n))?.0)))
            .collect();
        if tokens.len() != numbers.len() {
            self.record
                .unexpected
                .push(format!("{request_id}: a token is missing in {answer:?}"));
        }
        for (number, token) in &tokens {
            self.record_call(
                &[*number],
                Operation {
                    response: LockResponse::Leased(*token),
                    ..call
                },
            );
            self.record.granted.push(GrantedLease {
                scope: *number,
                token: *token,
                holds_until_us: call.holds_until_us,
            });
        }
        self.record_acknowledged_command(request_id, command, answer);
        Some(ActiveLease { tokens, ttl_ms })
    }

    async fn use_lease(&mut self, lease: ActiveLease) {
        for _ in 0..self.rng.random_range(1..4) {
            self.increment_registers(&lease).await;
            if self.rng.random_bool(0.3) {
                self.renew(&lease).await;
            }
        }
        if self.rng.random_bool(0.15) {
            // Behave like a process that was paused and does not know it.
            let beyond_ms = lease.ttl_ms + self.rng.random_range(200..1_500);
            tokio::time::sleep(Duration::from_millis(beyond_ms)).await;
            self.record.late_writes += 1;
            self.increment_registers(&lease).await;
        }
        if self.rng.random_bool(0.8) {
            self.release(&lease).await;
        }
    }

    /// Increments each register of the lease. If two writers did this at the same time,
    /// an update would be lost.
    async fn increment_registers(&mut self, lease: &ActiveLease) {
        for (number, token) in &lease.tokens {
            let shared = self.shared.clone();
            let register = &shared.registers[*number];
            let Some(value) = register.read(self.number, *token, clock::now_us()) else {
                continue;
            };
            self.sleep_random_ms(0..40).await;
            register.write(self.number, *token, value + 1, clock::now_us());
        }
    }

    async fn renew(&mut self, lease: &ActiveLease) {
        let Some((number, token)) = lease.tokens.first().copied() else {
            return;
        };
        let command = Command::RenewLease {
            scope: register_scope(number),
            token: FencingToken(token),
            ttl_ms: lease.ttl_ms as i64,
        };
        let holds_until_us = Self::valid_until_us(clock::now_us(), lease.ttl_ms);
        if self
            .renew_or_release(lease, LockRequest::Renew, command, holds_until_us)
            .await
        {
            let again = lease.tokens.iter().map(|(scope, token)| GrantedLease {
                scope: *scope,
                token: *token,
                holds_until_us,
            });
            self.record.granted.extend(again);
        }
    }

    async fn release(&mut self, lease: &ActiveLease) {
        let Some((number, token)) = lease.tokens.first().copied() else {
            return;
        };
        // Once the release is sent, the lease no longer counts as active, even if the release
        // fails.
        let now_us = clock::now_us();
        for granted in self
            .record
            .granted
            .iter_mut()
            .filter(|g| lease.tokens.contains(&(g.scope, g.token)))
        {
            granted.holds_until_us = granted.holds_until_us.min(now_us);
        }
        let command = Command::ReleaseLease {
            scope: register_scope(number),
            token: FencingToken(token),
        };
        self.renew_or_release(lease, LockRequest::Release, command, 0)
            .await;
    }

    /// Renews or releases a lease, always with all of its scopes. Returns true on success.
    async fn renew_or_release(
        &mut self,
        lease: &ActiveLease,
        asked: fn(u64) -> LockRequest,
        command: Command,
        holds_until_us: u64,
    ) -> bool {
        let (began_us, request_id) = (clock::now_us(), self.next_id());
        let answer = self
            .client
            .submit(request_id.as_str().into(), command.clone())
            .await
            .ok();
        let ended_us = if answer.is_some() {
            clock::now_us()
        } else {
            u64::MAX
        };
        for (number, token) in &lease.tokens {
            let response = match &answer {
                None => LockResponse::Unknown,
                Some(Answer::Leased { tokens, .. }) => tokens
                    .get(&register_scope(*number))
                    .map_or(LockResponse::Refused, |token| LockResponse::Leased(token.0)),
                Some(Answer::Done) => LockResponse::Done,
                Some(_) => LockResponse::Refused,
            };
            let call = Operation {
                client: self.number,
                asked: asked(*token),
                response,
                began_us,
                ended_us,
                holds_until_us,
            };
            self.record_call(&[*number], call);
        }
        let Some(answer) = answer else { return false };
        let is_granted = matches!(answer, Answer::Leased { .. } | Answer::Done);
        if !is_granted && !is_refusal(&answer, LimitRule::NotAllowed) {
            self.record
                .unexpected
                .push(format!("{request_id} {command:?}: {answer:?}"));
            return false;
        }
        self.record_acknowledged_command(&request_id, &command, &answer);
        is_granted
    }
}

fn is_refusal(answer: &Answer, rule: LimitRule) -> bool {
    matches!(answer, Answer::Refused { violations } if violations.iter().all(|v| v.rule == rule))
}
