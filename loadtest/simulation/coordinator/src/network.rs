//! A simulated network that loses, delays, duplicates and reorders messages, and cuts links
//! in one or both directions.

use crate::events::SimEvent;
use crate::executor::{self, NO_HOST_NODE};
use crate::host::{Node, SimConfig};
use crate::world::World;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::TransferLeaderResponse;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::type_config::TypeConfigExt as _;
use openraft::{BasicNode, OptionalSend};
use picket_coordinator::api::error::Problem;
use picket_coordinator::api::peer_calls::PeerCalls;
use picket_coordinator::api::{reads, writes};
use picket_coordinator::membership;
use picket_coordinator::raft::wire::{ForwardedCommand, ReadIndex};
use picket_coordinator::raft::{Snapshot, Vote};
use picket_core::coordination::Answer;
use picket_core::membership::MembersView;
use picket_state_machine::RuleLevel;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// An end of a link: a node's id, or 0 for clients.
pub type Endpoint = u64;

/// The network's current behaviour.
#[derive(Clone, Debug)]
pub struct NetworkConditions {
    /// Percentage of lost messages.
    pub loss_percent: u32,
    /// Percentage of duplicated messages.
    pub twice_percent: u32,
    /// Percentage of messages delayed by up to `late_ms_max`, so that later ones overtake them.
    pub late_percent: u32,
    /// Longest additional delay of a late message.
    pub late_ms_max: u64,
    /// Shortest usual delay.
    pub delay_us_min: u64,
    /// Longest usual delay.
    pub delay_us_max: u64,
    /// Links that drop all messages, as (from, to).
    pub cut: BTreeSet<(Endpoint, Endpoint)>,
}

impl NetworkConditions {
    /// A healthy network.
    #[must_use]
    pub const fn healthy() -> Self {
        Self {
            loss_percent: 0,
            twice_percent: 0,
            late_percent: 0,
            late_ms_max: 0,
            delay_us_min: 100,
            delay_us_max: 1_500,
            cut: BTreeSet::new(),
        }
    }
}

/// The links between nodes and clients.
#[derive(Debug)]
pub struct Network {
    rng: ChaCha8Rng,
    pub conditions: NetworkConditions,
    sent: u64,
    /// The number of the newest message that arrived on each link.
    arrived: BTreeMap<(Endpoint, Endpoint), u64>,
}

impl Network {
    /// Creates a healthy network.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            conditions: NetworkConditions::healthy(),
            sent: 0,
            arrived: BTreeMap::new(),
        }
    }

    /// Draws a delay in microseconds for each copy of a message, or `None` if the copy is lost.
    fn draw_delays(&mut self) -> Vec<Option<u64>> {
        let conditions = &self.conditions;
        let copies = if self.rng.random_range(0..100) < conditions.twice_percent {
            2
        } else {
            1
        };
        (0..copies)
            .map(|_| {
                let late = self.rng.random_range(0..100) < conditions.late_percent;
                let lost = self.rng.random_range(0..100) < conditions.loss_percent;
                let delay = self.rng.random_range(
                    conditions.delay_us_min..=conditions.delay_us_max.max(conditions.delay_us_min),
                );
                let more = if late {
                    self.rng.random_range(0..=conditions.late_ms_max) * 1_000
                } else {
                    0
                };
                (!lost).then_some(delay + more)
            })
            .collect()
    }

    fn is_link_up(&self, from: Endpoint, to: Endpoint) -> bool {
        !self.conditions.cut.contains(&(from, to))
    }

    /// Handles the arrival of the `number`-th message sent. Returns true if a later message arrived
    /// before it, or an error if the link is cut.
    fn record_arrival(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        number: u64,
    ) -> Result<bool, SimEvent> {
        if !self.is_link_up(from, to) {
            return Err(if self.is_link_up(to, from) {
                SimEvent::CutOneWay
            } else {
                SimEvent::CutBothWays
            });
        }
        let newest = self.arrived.entry((from, to)).or_default();
        let overtaken = number < *newest;
        *newest = number.max(*newest);
        Ok(overtaken)
    }
}

/// Why a call failed. A lost message causes no error; the caller waits for its deadline.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum CallFailed {
    /// No process is listening.
    #[error("the connection was refused")]
    Refused,
    #[error("no answer within the deadline")]
    Timeout,
}

type ReplySender<A> = Arc<Mutex<Option<oneshot::Sender<Result<A, CallFailed>>>>>;

fn reply_once<A>(reply: &ReplySender<A>, answer: Result<A, CallFailed>) {
    if let Some(sender) = reply.lock().unwrap_or_else(PoisonError::into_inner).take() {
        // The caller may have given up.
        let _ = sender.send(answer);
    }
}

/// Sends a request to a node and waits for its answer until `timeout`. `handle` runs on the node
/// once for every copy that arrives.
pub async fn call_node<Q, A, F>(
    world: &Arc<World>,
    from: Endpoint,
    to: Endpoint,
    name: &'static str,
    request: Q,
    timeout: Duration,
    handle: impl Fn(Arc<Node>, Q) -> F + Clone + Send + 'static,
) -> Result<A, CallFailed>
where
    Q: Clone + Send + 'static,
    A: Send + 'static,
    F: Future<Output = A> + Send + 'static,
{
    let (sender, answer) = oneshot::channel();
    let reply: ReplySender<A> = Arc::new(Mutex::new(Some(sender)));
    let (delays, number) = {
        let mut network = world.network();
        network.sent += 1;
        (network.draw_delays(), network.sent)
    };
    if delays.len() > 1 {
        world.history().count_event(SimEvent::MessageDoubled);
    }
    for delay in delays {
        world.trace(format_args!("{from}>{to} {name} {}", DisplayDelay(delay)));
        let Some(delay_us) = delay else {
            world.history().count_event(SimEvent::MessageLost);
            continue;
        };
        let (world, reply, request, handle) = (
            world.clone(),
            reply.clone(),
            request.clone(),
            handle.clone(),
        );
        executor::spawn_on_node(NO_HOST_NODE, async move {
            executor::sleep_us(delay_us).await;
            let arrived = world.network().record_arrival(from, to, number);
            match arrived {
                Ok(false) => {}
                Ok(true) => world.history().count_event(SimEvent::MessageOvertaken),
                Err(cut) => {
                    world.history().count_event(cut);
                    return;
                }
            }
            let Some(node) = world.running_node(to) else {
                let refused = world.network().rng.random_bool(0.5);
                if refused && world.network().is_link_up(to, from) {
                    reply_once(&reply, Err(CallFailed::Refused));
                }
                return;
            };
            executor::spawn_on_node(to, async move {
                let answer = handle(node, request).await;
                executor::spawn_on_node(NO_HOST_NODE, async move {
                    // Answers are delayed and lost like requests. They are not duplicated, because
                    // the caller would ignore the second copy.
                    let delay = world.network().draw_delays().swap_remove(0);
                    world.trace(format_args!(
                        "{to}>{from} {name} answer {}",
                        DisplayDelay(delay)
                    ));
                    let Some(delay_us) = delay else { return };
                    executor::sleep_us(delay_us).await;
                    if world.network().is_link_up(to, from) {
                        reply_once(&reply, Ok(answer));
                    }
                });
            });
        });
    }
    // Keep a reference until the timeout, so that a lost message is silent instead of an error.
    let _open = reply;
    match SimConfig::timeout(timeout, answer).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(_)) | Err(_) => Err(CallFailed::Timeout),
    }
}

struct DisplayDelay(Option<u64>);

impl fmt::Display for DisplayDelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(us) => write!(f, "{us}us"),
            None => f.write_str("lost"),
        }
    }
}

/// The client with which a node calls the other nodes over the simulated network.
#[derive(Clone)]
pub struct SimPeers {
    me: u64,
    world: Arc<World>,
}

impl SimPeers {
    #[must_use]
    pub const fn new(me: u64, world: Arc<World>) -> Self {
        Self { me, world }
    }
}

impl PeerCalls for SimPeers {
    async fn read_index(&self, leader: u64, timeout: Duration) -> Result<ReadIndex, Problem> {
        let handle =
            |node: Arc<Node>, ()| async move { reads::confirm_read_index(&node, "read").await };
        let answer = call_node(
            &self.world,
            self.me,
            leader,
            "read-index",
            (),
            timeout,
            handle,
        )
        .await;
        answer.unwrap_or_else(|e| Err(Problem::unavailable("read", e.to_string())))
    }

    async fn members(&self, node: u64, timeout: Duration) -> Result<MembersView, Problem> {
        let handle = |node: Arc<Node>, ()| async move { membership::members_view(&node) };
        let answer = call_node(&self.world, self.me, node, "members", (), timeout, handle).await;
        answer.map_err(|e| Problem::unavailable("members", e.to_string()))
    }

    async fn rule_level(&self, node: u64, timeout: Duration) -> Result<RuleLevel, Problem> {
        let handle = |_: Arc<Node>, ()| async move { RuleLevel::NEWEST };
        let answer = call_node(
            &self.world,
            self.me,
            node,
            "rule-level",
            (),
            timeout,
            handle,
        )
        .await;
        answer.map_err(|e| Problem::unavailable("rule level", e.to_string()))
    }

    async fn forward(
        &self,
        leader: u64,
        command: &ForwardedCommand,
        timeout: Duration,
    ) -> Result<Answer, Problem> {
        let handle = |node: Arc<Node>, command: ForwardedCommand| async move {
            writes::propose(&node, command.principal, command.encoded).await
        };
        let answer = call_node(
            &self.world,
            self.me,
            leader,
            "forward",
            command.clone(),
            timeout,
            handle,
        )
        .await;
        answer.unwrap_or_else(|e| Err(Problem::unavailable("submit", e.to_string())))
    }
}

/// openraft's network client for calls to one other node.
pub struct PeerClient {
    target: u64,
    from: SimPeers,
}

impl RaftNetworkFactory<SimConfig> for SimPeers {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, _node: &BasicNode) -> PeerClient {
        PeerClient {
            target,
            from: self.clone(),
        }
    }
}

impl PeerClient {
    async fn send_raft_rpc<Q, A, E, F>(
        &self,
        name: &'static str,
        request: Q,
        option: &RPCOption,
        handle: impl Fn(Arc<Node>, Q) -> F + Clone + Send + 'static,
    ) -> Result<A, RPCError<SimConfig>>
    where
        Q: Clone + Send + 'static,
        A: Send + 'static,
        E: std::error::Error + Send + 'static,
        F: Future<Output = Result<A, E>> + Send + 'static,
    {
        match call_node(
            &self.from.world,
            self.from.me,
            self.target,
            name,
            request,
            option.hard_ttl(),
            handle,
        )
        .await
        {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(RPCError::Network(NetworkError::new(&error))),
            // openraft backs off before it retries an unreachable node.
            Err(error @ CallFailed::Refused) => {
                Err(RPCError::Unreachable(Unreachable::new(&error)))
            }
            Err(error) => Err(RPCError::Network(NetworkError::new(&error))),
        }
    }
}

impl RaftNetworkV2<SimConfig> for PeerClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<SimConfig>, RPCError<SimConfig>> {
        self.send_raft_rpc("append", rpc, &option, |node, rpc| async move {
            node.raft.append_entries(rpc).await
        })
        .await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<SimConfig>, RPCError<SimConfig>> {
        self.send_raft_rpc("vote", rpc, &option, |node, rpc| async move {
            node.raft.vote(rpc).await
        })
        .await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<SimConfig>, RPCError<SimConfig>> {
        self.send_raft_rpc("pre-vote", rpc, &option, |node, rpc| async move {
            node.raft.pre_vote(rpc).await
        })
        .await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<SimConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<SimConfig>, RPCError<SimConfig>> {
        self.send_raft_rpc("transfer", rpc, &option, |node, rpc| async move {
            node.raft.handle_transfer_leader(rpc).await
        })
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<SimConfig>, StreamingError<SimConfig>> {
        let sending = self.send_raft_rpc(
            "snapshot",
            (vote, snapshot.meta, snapshot.snapshot),
            &option,
            |node, (vote, meta, snapshot)| async move {
                node.raft
                    .install_full_snapshot(vote, Snapshot { meta, snapshot })
                    .await
            },
        );
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = sending => {
                let answer = answer?;
                self.from.world.history().count_event(SimEvent::SnapshotInstalled);
                Ok(answer)
            }
        }
    }
}
