//! A caller that retries with the same request id, on any node that answers, until its deadline.

use crate::executor;
use crate::history::{CallRequest, CallResult, digest_of, visible_entries};
use crate::host::Node;
use crate::network::{CallFailed, call_node};
use crate::world::World;
use picket_coordinator::api::error::Problem;
use picket_coordinator::api::{reads, writes};
use picket_coordinator::raft::EncodedRequest;
use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, LedgerEntry, Request, WatchPage,
};
use picket_core::ids::{Principal, RequestId};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The network address that all clients share. Raft nodes use their node ids.
const CLIENT_ENDPOINT: u64 = 0;
/// Deadline of a call. It is far shorter than the coordinator's retention of request ids, even with
/// clock jumps.
const CALL_DEADLINE_MS: u64 = 15_000;

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoAnswer {
    /// The deadline passed. The outcome is unknown.
    Timeout,
    /// The request is invalid. Other nodes would refuse it too.
    Refused(String),
}

/// A simulated client of the coordinator that authenticates as one principal.
pub struct Client {
    world: Arc<World>,
    principal: Principal,
    name: String,
    /// The caller's own random numbers.
    pub rng: ChaCha8Rng,
    asked: u64,
    preferred: u64,
}

impl Client {
    /// `name` must be unique, because it is part of the request ids.
    #[must_use]
    pub fn new(world: &Arc<World>, principal: Principal, name: &str, seed: u64) -> Self {
        Self {
            world: world.clone(),
            principal,
            name: name.to_owned(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            asked: 0,
            preferred: 1,
        }
    }

    #[must_use]
    pub const fn world(&self) -> &Arc<World> {
        &self.world
    }

    /// Returns the prefix of the request ids.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits for a random time between the two bounds, in virtual time.
    pub async fn pause(&mut self, ms_min: u64, ms_max: u64) {
        let ms = self.rng.random_range(ms_min..=ms_max);
        executor::sleep_ms(ms).await;
    }

    /// Sends the next call to this node first.
    pub const fn prefer_node(&mut self, id: u64) {
        self.preferred = id;
    }

    fn switch_to_next_node(&mut self) {
        let nodes = self.world.machine_ids();
        // Liveness must not depend on luck: random choices may meet only removed nodes until the
        // deadline. The real client tries the nodes in turn.
        self.preferred = if self.world.history().healed_ms.is_some() {
            let later = nodes.iter().find(|id| **id > self.preferred);
            *later.unwrap_or(&nodes[0])
        } else {
            nodes[self.rng.random_range(0..nodes.len())]
        };
    }

    /// Repeats a call until it is answered or the deadline passes.
    async fn call_with_retries<Q, A, F>(
        &mut self,
        name: &'static str,
        request_body: Q,
        handle: impl Fn(Arc<Node>, Q) -> F + Clone + Send + 'static,
    ) -> Result<A, NoAnswer>
    where
        Q: Clone + Send + 'static,
        A: Send + 'static,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let until = executor::elapsed_ms() + CALL_DEADLINE_MS;
        loop {
            let left = until.saturating_sub(executor::elapsed_ms());
            if left == 0 {
                return Err(NoAnswer::Timeout);
            }
            let attempt = Duration::from_millis(left.min(self.rng.random_range(1_500..6_000)));
            let (world, node) = (self.world.clone(), self.preferred);
            match call_node(
                &world,
                CLIENT_ENDPOINT,
                node,
                name,
                request_body.clone(),
                attempt,
                handle.clone(),
            )
            .await
            {
                Ok(Ok(answer)) => return Ok(answer),
                // The request is invalid, so other nodes would refuse it too.
                Ok(Err(problem)) if (400..429).contains(&problem.status) => {
                    return Err(NoAnswer::Refused(format!(
                        "{}: {}",
                        problem.what, problem.why
                    )));
                }
                Ok(Err(_)) | Err(CallFailed::Refused | CallFailed::Timeout) => {}
            }
            self.switch_to_next_node();
            self.pause(20, 300).await;
        }
    }

    /// Submits a command under a new request id.
    pub async fn submit(&mut self, command: Command) -> Option<Answer> {
        self.asked += 1;
        let request_id = RequestId(format!("{}-{}", self.name, self.asked));
        self.submit_as(request_id, command).await.ok()
    }

    /// Submits a command under the given request id.
    pub async fn submit_as(
        &mut self,
        request_id: RequestId,
        command: Command,
    ) -> Result<Answer, NoAnswer> {
        let principal = self.principal.clone();
        let asked = CallRequest::Submit {
            principal: principal.clone(),
            request_id: request_id.clone(),
        };
        let number = self.world.history().record_call_start(asked);
        self.world
            .trace(format_args!("{principal} sends {request_id} {command:?}"));
        let request_body = (
            principal.clone(),
            Request {
                request_id: request_id.clone(),
                command,
            },
        );
        let handle = |node: Arc<Node>, (principal, request)| async move {
            let encoded = EncodedRequest::new(&request)
                .map_err(|e| Problem::bad_request("submit", e.to_string()))?;
            writes::submit(&node, principal, encoded).await
        };
        let answer = self.call_with_retries("submit", request_body, handle).await;
        self.world
            .trace(format_args!("{principal} receives {request_id} {answer:?}"));
        let ended = answer
            .clone()
            .map_or(CallResult::Unknown, |a| CallResult::Answered(Box::new(a)));
        self.world.history().record_call_end(number, ended);
        answer
    }

    /// Reads the status linearizably, as the HTTP route does.
    pub async fn read_status(&mut self) -> Result<CoordinatorStatus, NoAnswer> {
        let number = self.world.history().record_call_start(CallRequest::Status);
        let handle = |node: Arc<Node>, ()| async move {
            reads::wait_for_read_index(&node, "status").await?;
            Ok(node.machine.read_with_last_applied(|state, last| {
                (state.status(), last.map_or(0, |l| l.index))
            }))
        };
        let seen = self.call_with_retries("status", (), handle).await;
        let ended = seen
            .as_ref()
            .map_or(CallResult::Unknown, |(status, index)| CallResult::Read {
                index: *index,
                digest: digest_of(status),
            });
        self.world.history().record_call_end(number, ended);
        seen.map(|(status, _)| status)
    }

    /// Returns the open entries and the newest `settled_max` ended ones.
    pub async fn read_entries(&mut self, settled_max: usize) -> Result<Vec<LedgerEntry>, NoAnswer> {
        let of_actuator = matches!(self.principal, Principal::Actuator(_));
        let asked = CallRequest::Entries {
            settled_max,
            of_actuator,
        };
        let number = self.world.history().record_call_start(asked);
        let handle = move |node: Arc<Node>, ()| async move {
            reads::wait_for_read_index(&node, "entries").await?;
            Ok(node.machine.read_with_last_applied(|state, last| {
                (
                    visible_entries(state, settled_max, of_actuator),
                    last.map_or(0, |l| l.index),
                )
            }))
        };
        let seen = self.call_with_retries("entries", (), handle).await;
        let ended = seen
            .as_ref()
            .map_or(CallResult::Unknown, |(entries, index)| CallResult::Read {
                index: *index,
                digest: digest_of(entries),
            });
        self.world.history().record_call_end(number, ended);
        seen.map(|(entries, _)| entries)
    }

    /// Returns the changes after a revision.
    pub async fn watch(&mut self, revision: u64, wait_ms: u64) -> Result<WatchPage, NoAnswer> {
        let principal = self.principal.clone();
        let handle = move |node: Arc<Node>, principal: Principal| async move {
            reads::wait_for_changes(&node, &principal, revision, Duration::from_millis(wait_ms))
                .await
        };
        let page = self.call_with_retries("watch", principal, handle).await?;
        let has_plans = self.world.options.has_plans;
        self.world
            .history()
            .record_watch_page(revision, &page, has_plans);
        Ok(page)
    }
}
