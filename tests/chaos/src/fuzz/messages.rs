//! Valid messages between nodes: one of each kind.

use openraft::entry::RaftEntry as _;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::testing::log_id;
use openraft::{BasicNode, EntryPayload, Membership};
use picket_coordinator::raft::wire::{ForwardHeader, Greeting, SnapshotHeader, call_kind};
use picket_coordinator::raft::{
    EncodedRequest, Entry, LogCommand, LogId, SnapshotMeta, StoredMembership, TypeConfig, Vote,
    codec,
};
use picket_coordinator_transport::frame;
use picket_core::ids::Principal;
use picket_core::time::Timestamp;
use picket_state_machine::State;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A call between nodes.
#[derive(Clone, Debug)]
pub struct Message {
    /// One of [`call_kind`].
    pub kind: u8,
    pub body: Vec<u8>,
}

/// Encodes a value. Serialising these types cannot fail.
fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = codec::encode_value(&mut bytes, value);
    bytes
}

fn sample_membership() -> Option<Membership<u64, BasicNode>> {
    let nodes: BTreeMap<_, _> = (1..=3)
        .map(|n| (n, BasicNode::new(format!("node-{n}:1"))))
        .collect();
    Membership::new(vec![BTreeSet::from([1, 2, 3])], nodes).ok()
}

fn encode_append_request(leader: u64, term: u64, before: LogId) -> Vec<u8> {
    let id = |index| log_id::<TypeConfig>(term, leader, index);
    let commands = super::sample_requests()
        .into_iter()
        .take(4)
        .filter_map(|sample| {
            let encoded = EncodedRequest::from_json(sample.request.to_string().into()).ok()?;
            Some(EntryPayload::Normal(
                LogCommand::new(sample.by, encoded, None, Timestamp(1)).ok()?,
            ))
        });
    let payloads = commands.chain(sample_membership().map(EntryPayload::Membership));
    let mut entries = vec![Entry::new_blank(id(before.index + 1))];
    entries.extend(
        (before.index + 2..)
            .zip(payloads)
            .map(|(index, payload)| Entry {
                log_id: id(index),
                payload,
            }),
    );
    let vote = Vote::new_committed(term, leader);
    let mut bytes = Vec::new();
    let _ = codec::encode_append_request(
        &mut bytes,
        &AppendEntriesRequest {
            vote,
            prev_log_id: Some(before),
            leader_commit: Some(before),
            entries,
        },
    );
    bytes
}

/// Returns the messages that `node` would send in the given term.
#[must_use]
pub fn sample_messages(node: u64, term: u64) -> Vec<Message> {
    let before = log_id::<TypeConfig>(term.saturating_sub(1), node, 9);
    let membership = StoredMembership::new(
        Some(log_id::<TypeConfig>(0, node, 0)),
        sample_membership().unwrap_or_default(),
    );
    let state = serde_json::to_vec(&State::new(crate::node::settings())).unwrap_or_default();
    let head = SnapshotHeader {
        vote: Vote::new_committed(term, node),
        meta: SnapshotMeta {
            last_log_id: Some(before),
            last_membership: membership,
        },
        len_bytes: state.len() as u64,
    };
    let vote = encode(&VoteRequest::<TypeConfig>::new(
        Vote::new(term, node),
        Some(before),
    ));
    let transfer = encode(&TransferLeaderRequest::<TypeConfig>::new(
        Vote::new_committed(term, node),
        1,
        Some(before),
    ));
    let mut forward = encode(&ForwardHeader {
        principal: Principal::Human("kim".into()),
    });
    forward.extend(
        super::sample_requests()
            .into_iter()
            .nth(16)
            .map(|sample| sample.request.to_string().into_bytes())
            .unwrap_or_default(),
    );
    vec![
        Message {
            kind: call_kind::APPEND,
            body: encode_append_request(node, term, before),
        },
        Message {
            kind: call_kind::VOTE,
            body: vote.clone(),
        },
        Message {
            kind: call_kind::PRE_VOTE,
            body: vote,
        },
        Message {
            kind: call_kind::TRANSFER_LEADER,
            body: transfer,
        },
        Message {
            kind: call_kind::READ_INDEX,
            body: Vec::new(),
        },
        Message {
            kind: call_kind::FORWARD,
            body: forward,
        },
        Message {
            kind: call_kind::SNAPSHOT_BEGIN,
            body: serde_json::to_vec(&head).unwrap_or_default(),
        },
        Message {
            kind: call_kind::SNAPSHOT_CHUNK,
            body: state,
        },
        Message {
            kind: call_kind::SNAPSHOT_END,
            body: Vec::new(),
        },
        Message {
            kind: call_kind::MEMBERS,
            body: Vec::new(),
        },
    ]
}

/// Encodes a call as a frame.
#[must_use]
pub fn encode_frame(call: u64, kind: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = frame::append_frame(&mut bytes, call, kind, |out: &mut Vec<u8>| {
        out.extend_from_slice(body);
        Ok::<_, String>(())
    });
    bytes
}

/// Returns the first frame of a connection between nodes.
#[must_use]
pub fn greeting_frame(from: u64, to: u64, settings: &str) -> Vec<u8> {
    encode_frame(
        0,
        call_kind::GREET,
        &encode(&Greeting {
            from,
            to,
            settings: settings.to_owned(),
        }),
    )
}
