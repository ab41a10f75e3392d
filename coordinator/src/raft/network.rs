//! Raft messages and other calls to the other nodes, over persistent connections.

use super::addresses::{Address, AddressBook};
use super::codec::{AppendResponse, LogRange};
use super::link::{CallError, Dialer, PeerLink};
use super::wire::{Greeting, SnapshotHeader, call_kind};
use super::{Snapshot, TypeConfig, Vote, codec};
use crate::api::error::Problem;
use crate::tls::{TlsError, TlsIdentity};
use futures::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use picket_coordinator_transport::connection::{CallFailure, Connection, PendingCall};
use picket_coordinator_transport::frame::Frame;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Maximum number of unanswered append requests to one follower.
const APPENDS_IN_FLIGHT_MAX: usize = 8;
/// If a follower does not confirm an append request within this time, it is sent again.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// Snapshots are sent in chunks of this size.
const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_IN_FLIGHT_MAX: usize = 4;

/// A separate connection per kind of traffic, so that large messages do not delay urgent ones.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TrafficClass {
    Control,
    /// Log entries and forwarded commands.
    Entries,
    Snapshot,
}

/// The connections created so far, by node id and traffic class.
type PeerLinkMap = Arc<Mutex<BTreeMap<(u64, TrafficClass), Arc<PeerLink>>>>;

/// The connections to the other nodes.
#[derive(Clone)]
pub struct PeerConnections {
    dialer: Arc<Dialer>,
    links: PeerLinkMap,
    addresses: AddressBook,
    settings_digest: Arc<str>,
}

/// Another node's response to a call: the result frame or an error.
pub enum PeerAnswer {
    Done(Frame),
    Problem(Problem),
}

impl PeerConnections {
    /// Creates the connections of node `me`. Nodes with another `settings_digest` refuse them.
    ///
    /// # Errors
    /// Returns an error if the certificates cannot be used.
    pub fn new(
        me: u64,
        identity: &TlsIdentity,
        addresses: AddressBook,
        settings_digest: &str,
    ) -> Result<Self, TlsError> {
        let settings = settings_digest.to_owned();
        let greeting = move |to| {
            let body = postcard::to_vec(&Greeting {
                from: me,
                to,
                settings: settings.clone(),
            });
            // Serialising this struct cannot fail. The other node would refuse an empty greeting.
            (call_kind::GREET, body.unwrap_or_default())
        };
        let dialer = Arc::new(Dialer::new(
            identity,
            addresses.clone(),
            Arc::new(greeting),
        )?);
        Ok(Self {
            dialer,
            links: Arc::default(),
            addresses,
            settings_digest: settings_digest.into(),
        })
    }

    /// Returns the settings digest that all nodes of the group must share.
    #[must_use]
    pub fn settings_digest(&self) -> &str {
        &self.settings_digest
    }

    fn get_or_create_link(&self, node: u64, lane: TrafficClass) -> Arc<PeerLink> {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        links
            .entry((node, lane))
            .or_insert_with(|| Arc::new(PeerLink::new(node, self.dialer.clone())))
            .clone()
    }

    fn create_peer_client(&self, node: u64, lane: TrafficClass, address: &str) -> PeerClient {
        self.addresses.add_member_address(node, address);
        PeerClient {
            link: self.get_or_create_link(node, lane),
        }
    }

    #[must_use]
    pub fn address_of(&self, node: u64) -> Option<Address> {
        self.addresses.address_of(node)
    }

    pub(crate) fn configured_addresses(&self) -> BTreeMap<u64, String> {
        self.addresses.configured()
    }

    /// Closes all connections. A later call reconnects.
    pub fn close(&self) {
        self.links
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }

    /// Calls another node. Forwarded commands share the connection for log entries; all other calls
    /// use the control connection.
    ///
    /// # Errors
    /// Returns an error if there is no answer in time.
    pub async fn call(
        &self,
        node: u64,
        kind: u8,
        body: &[u8],
        timeout: Duration,
    ) -> Result<PeerAnswer, CallError> {
        let lane = if kind == call_kind::FORWARD {
            TrafficClass::Entries
        } else {
            TrafficClass::Control
        };
        let write = |out: &mut Vec<u8>| -> Result<(), String> {
            out.extend_from_slice(body);
            Ok(())
        };
        self.get_or_create_link(node, lane)
            .call(kind, write, timeout)
            .await
            .map(read_answer)
    }
}

fn read_answer(frame: Frame) -> PeerAnswer {
    if frame.kind == super::wire::answer::DONE {
        PeerAnswer::Done(frame)
    } else {
        PeerAnswer::Problem(Problem::from_bytes(&frame.body))
    }
}

fn call_failed_error(node: u64, why: impl ToString) -> CallError {
    CallError::Failed(node, why.to_string())
}

fn decode_answer<T: DeserializeOwned>(node: u64, frame: Frame) -> Result<T, CallError> {
    match read_answer(frame) {
        PeerAnswer::Done(frame) => codec::decode_exact(&frame.body)
            .map_err(|e| call_failed_error(node, format!("its answer does not parse: {e}"))),
        PeerAnswer::Problem(problem) => Err(call_failed_error(
            node,
            format!("it answered {}: {}", problem.status, problem.why),
        )),
    }
}

fn rpc_error(error: &CallError) -> RPCError<TypeConfig> {
    match error {
        // openraft backs off before it retries an unreachable node.
        CallError::Unreachable(..) => RPCError::Unreachable(Unreachable::new(error)),
        CallError::Failed(..) => RPCError::Network(NetworkError::new(error)),
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerConnections {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        self.create_peer_client(target, TrafficClass::Entries, &node.addr)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        self.create_peer_client(target, TrafficClass::Control, &node.addr)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &BasicNode) -> PeerClient {
        self.create_peer_client(target, TrafficClass::Snapshot, &node.addr)
    }
}

/// The Raft network client for one other node and one traffic class.
pub struct PeerClient {
    link: Arc<PeerLink>,
}

impl PeerClient {
    async fn rpc<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: u8,
        body: &Q,
        timeout: Duration,
    ) -> Result<A, RPCError<TypeConfig>> {
        let answer = self
            .link
            .call(kind, |out| codec::encode_value(out, body), timeout)
            .await;
        answer
            .and_then(|frame| decode_answer(self.link.node(), frame))
            .map_err(|e| rpc_error(&e))
    }

    /// Sends a chunk of a snapshot, then waits until fewer than `CHUNKS_IN_FLIGHT_MAX` are unanswered.
    async fn send_chunk(
        &self,
        connection: &Arc<Connection>,
        in_flight: &mut VecDeque<PendingCall>,
        bytes: &[u8],
    ) -> Result<(), CallFailure> {
        let write = |out: &mut Vec<u8>| -> Result<(), String> {
            out.extend_from_slice(bytes);
            Ok(())
        };
        in_flight.push_back(connection.send(call_kind::SNAPSHOT_CHUNK, write)?);
        while in_flight.len() >= CHUNKS_IN_FLIGHT_MAX {
            self.wait_for_oldest_chunk_ack(in_flight).await?;
        }
        Ok(())
    }

    async fn wait_for_oldest_chunk_ack(
        &self,
        in_flight: &mut VecDeque<PendingCall>,
    ) -> Result<(), CallFailure> {
        let Some(sent) = in_flight.pop_front() else {
            return Ok(());
        };
        match read_answer(sent.wait_for_answer(APPEND_TIMEOUT).await?) {
            PeerAnswer::Done(_) => Ok(()),
            PeerAnswer::Problem(problem) => Err(CallFailure::NotSent(problem.why)),
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Result<SnapshotResponse<TypeConfig>, CallError> {
        let node = self.link.node();
        let connection = self.link.connection().await?;
        let lost = |e: CallFailure| self.link.to_call_error(&e);
        let head = SnapshotHeader {
            vote,
            meta: snapshot.meta,
            len_bytes: snapshot.snapshot.len() as u64,
        };
        let begun = connection
            .send(call_kind::SNAPSHOT_BEGIN, |out| {
                serde_json::to_writer(out, &head)
            })
            .map_err(lost)?;
        let mut in_flight = VecDeque::from([begun]);
        for bytes in snapshot.snapshot.chunks(SNAPSHOT_CHUNK_BYTES) {
            self.send_chunk(&connection, &mut in_flight, bytes)
                .await
                .map_err(lost)?;
        }
        while !in_flight.is_empty() {
            self.wait_for_oldest_chunk_ack(&mut in_flight)
                .await
                .map_err(lost)?;
        }
        let ended = connection
            .send(call_kind::SNAPSHOT_END, |_| Ok::<_, String>(()))
            .map_err(lost)?;
        decode_answer(node, ended.wait_for_answer(timeout).await.map_err(lost)?)
    }
}

fn to_append_result(
    node: u64,
    frame: Frame,
    range: LogRange,
) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
    let answer: AppendResponse = decode_answer(node, frame).map_err(|e| rpc_error(&e))?;
    let why = "it reported a conflict before the first log entry";
    let result = answer.into_result(range);
    result.ok_or_else(|| rpc_error(&call_failed_error(node, why)))
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self
            .link
            .call(
                call_kind::APPEND,
                |out| codec::encode_append_request(out, &rpc),
                option.hard_ttl(),
            )
            .await;
        let frame = answer.map_err(|e| rpc_error(&e))?;
        to_append_result(self.link.node(), frame, LogRange::of(&rpc))
    }

    /// Pipelines append requests. They share one connection, and the follower processes them in
    /// order.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // openraft's own back-off is part of `input`, which is read only once there is a
            // connection. Without waiting here, openraft would retry in a tight loop.
            let connection = self
                .link
                .connection_after_backoff()
                .await
                .map_err(|e| rpc_error(&e))?;
            let link = &self.link;
            let answers = input.map(move |rpc| {
                let range = LogRange::of(&rpc);
                let sent = connection.send(call_kind::APPEND, |out| {
                    codec::encode_append_request(out, &rpc)
                });
                async move {
                    let frame = match sent {
                        Ok(sent) => sent.wait_for_answer(APPEND_TIMEOUT).await,
                        Err(lost) => Err(lost),
                    };
                    to_append_result(
                        link.node(),
                        frame.map_err(|e| rpc_error(&link.to_call_error(&e)))?,
                        range,
                    )
                }
            });
            Ok(Box::pin(answers.buffered(APPENDS_IN_FLIGHT_MAX)) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.rpc(call_kind::VOTE, &rpc, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.rpc(call_kind::PRE_VOTE, &rpc, option.hard_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.rpc(call_kind::TRANSFER_LEADER, &rpc, option.hard_ttl())
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sending = tokio::time::timeout(
            option.hard_ttl(),
            self.send_snapshot(vote, snapshot, option.hard_ttl()),
        );
        let sent = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = sending => sent,
        };
        let late = || {
            call_failed_error(
                self.link.node(),
                format!(
                    "the snapshot was not installed within {:?}",
                    option.hard_ttl()
                ),
            )
        };
        sent.unwrap_or_else(|_| Err(late()))
            .map_err(|e| StreamingError::from(rpc_error(&e)))
    }
}
