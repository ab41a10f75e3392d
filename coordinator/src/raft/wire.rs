//! The protocol between nodes: kinds of frames, and the payloads that openraft does not define.

use super::{EncodedRequest, LogId, ParseError, SnapshotMeta, Vote};
use bytes::Bytes;
use picket_core::ids::Principal;
use serde::{Deserialize, Serialize};

/// The protocol's name in the TLS handshake (ALPN). It lets nodes and clients share a port. An
/// incompatible version needs a new name.
pub const ALPN: &[u8] = b"picket-raft/1";

/// Kinds of requests.
pub mod call_kind {
    /// The first frame of a connection: [`super::Greeting`].
    pub const GREET: u8 = 0;
    /// Log entries and heartbeats.
    pub const APPEND: u8 = 1;
    /// A candidate's vote request.
    pub const VOTE: u8 = 2;
    /// Asks whether a node would vote for the caller, before the caller starts an election.
    pub const PRE_VOTE: u8 = 3;
    /// The leader asks a node to take over leadership.
    pub const TRANSFER_LEADER: u8 = 4;
    /// Asks the leader for the log index that a linearizable read must wait for.
    pub const READ_INDEX: u8 = 5;
    /// A client's command forwarded by a follower: [`super::ForwardHeader`], then the request's
    /// JSON.
    pub const FORWARD: u8 = 6;
    /// Starts a snapshot: [`super::SnapshotHeader`] as JSON.
    pub const SNAPSHOT_BEGIN: u8 = 7;
    /// The next chunk of the snapshot.
    pub const SNAPSHOT_CHUNK: u8 = 8;
    /// The snapshot is complete and can be installed.
    pub const SNAPSHOT_END: u8 = 9;
    /// Asks for the node's view of the members.
    pub const MEMBERS: u8 = 10;
    /// Asks for the newest version of the state machine's logic (rule level) that the node
    /// supports. Releases without rule levels answer that the kind is unknown.
    pub const RULE_LEVEL: u8 = 11;
    /// In place of the greeting: a question about the caller's seat, as JSON ([`crate::seat`]).
    pub const SEAT: u8 = 12;
}

/// Kinds of answers.
pub mod answer {
    /// Success; the body is the result.
    pub const DONE: u8 = 0;
    /// An error: HTTP status (2 bytes, little-endian), then the error body as JSON.
    pub const PROBLEM: u8 = 1;
}

/// The first message of a connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// The calling node. It must match the certificate.
    pub from: u64,
    /// The node that the caller means to reach.
    pub to: u64,
    /// Digest of the caller's settings. Nodes with different settings would apply commands
    /// differently, so they must not form a group.
    pub settings: String,
}

/// The first message of a snapshot transfer. The snapshot's bytes follow in chunks.
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotHeader {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    /// Total length of the chunks.
    pub len_bytes: u64,
}

/// The principal of a forwarded command. The follower took it from the client's certificate.
#[derive(Serialize, Deserialize)]
pub struct ForwardHeader {
    pub principal: Principal,
}

/// A command forwarded to the leader.
#[derive(Clone, Debug)]
pub struct ForwardedCommand {
    pub principal: Principal,
    pub encoded: EncodedRequest,
}

impl ForwardedCommand {
    /// Decodes [`ForwardHeader`] and the request's JSON.
    pub fn decode(body: &Bytes) -> Result<Self, ParseError> {
        let (ForwardHeader { principal }, text) = postcard::take_from_bytes(body)?;
        Ok(Self {
            principal,
            encoded: EncodedRequest::from_json(body.slice_ref(text))?,
        })
    }
}

/// The leader's answer to `READ_INDEX`.
#[derive(Serialize, Deserialize)]
pub struct ReadIndex {
    /// The follower must apply entries up to this one before it answers the read.
    pub log_id: LogId,
}
