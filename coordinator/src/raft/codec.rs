//! The encoding of Raft entries and messages, on disk and between nodes.
//!
//! Small headers use postcard. Commands are copied as bytes, without parsing them. Memberships are
//! rare and use JSON, which is easier to inspect.

use super::{Entry, LogCommand, LogId, TypeConfig, Vote};
use bytes::{Buf as _, BufMut as _, Bytes};
use openraft::BasicNode;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;

/// Why a value cannot be written with postcard.
pub type EncodeError = postcard::SerializerError<Infallible, Infallible>;
/// Why a value cannot be read with postcard.
pub type DecodeError = postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>;

/// Why bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("{0}")]
    Encode(#[from] EncodeError),
    #[error("{0}")]
    Decode(#[from] DecodeError),
    #[error("the membership does not parse: {0}")]
    Membership(#[from] serde_json::Error),
    /// The bytes end too early.
    #[error("the message is truncated")]
    Short,
    /// This many unexpected bytes follow the message.
    #[error("{0} unexpected bytes follow the message")]
    Long(usize),
}

#[derive(Serialize, Deserialize)]
enum EntryKind {
    Blank,
    Command,
    Membership,
}

#[derive(Serialize, Deserialize)]
struct EntryHeader {
    log_id: LogId,
    kind: EntryKind,
}

#[derive(Serialize, Deserialize)]
struct AppendRequestHeader {
    vote: Vote,
    prev_log_id: Option<LogId>,
    leader_commit: Option<LogId>,
    entries: u32,
}

/// Appends a value to `out`, encoded with postcard.
pub fn encode_value<T: Serialize>(out: &mut Vec<u8>, value: &T) -> Result<(), EncodeError> {
    postcard::to_extend(value, out)
}

/// Decodes a value that must fill `bytes` completely.
pub fn decode_exact<T: for<'a> Deserialize<'a>>(bytes: &[u8]) -> Result<T, CodecError> {
    match postcard::take_from_bytes(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(CodecError::Long(rest.len())),
    }
}

fn decode_next<T: for<'a> Deserialize<'a>>(bytes: &mut Bytes) -> Result<T, CodecError> {
    let (value, rest) = postcard::take_from_bytes(bytes)?;
    let read = bytes.len() - rest.len();
    bytes.advance(read);
    Ok(value)
}

/// Appends an encoded entry to `out`.
pub fn encode_entry(out: &mut Vec<u8>, entry: &Entry) -> Result<(), CodecError> {
    let head = |kind| EntryHeader {
        log_id: entry.log_id,
        kind,
    };
    match &entry.payload {
        EntryPayload::Blank => encode_value(out, &head(EntryKind::Blank))?,
        EntryPayload::Normal(proposed) => {
            encode_value(out, &head(EntryKind::Command))?;
            out.extend_from_slice(proposed.bytes());
        }
        EntryPayload::Membership(membership) => {
            encode_value(out, &head(EntryKind::Membership))?;
            serde_json::to_writer(out, membership)?;
        }
    }
    Ok(())
}

/// Decodes an entry that must fill `bytes` completely. A command refers to its part of `bytes` and
/// is parsed later.
pub fn decode_entry(mut bytes: Bytes) -> Result<Entry, CodecError> {
    let EntryHeader { log_id, kind } = decode_next(&mut bytes)?;
    let payload = match kind {
        EntryKind::Blank if bytes.is_empty() => EntryPayload::Blank,
        EntryKind::Blank => return Err(CodecError::Long(bytes.len())),
        EntryKind::Command => EntryPayload::Normal(LogCommand::from_bytes(bytes)),
        EntryKind::Membership => EntryPayload::Membership(serde_json::from_slice::<
            Membership<u64, BasicNode>,
        >(&bytes)?),
    };
    Ok(Entry { log_id, payload })
}

/// Appends an encoded append request to `out`.
pub fn encode_append_request(
    out: &mut Vec<u8>,
    message: &AppendEntriesRequest<TypeConfig>,
) -> Result<(), CodecError> {
    let entries = u32::try_from(message.entries.len()).unwrap_or(u32::MAX);
    encode_value(
        out,
        &AppendRequestHeader {
            vote: message.vote,
            prev_log_id: message.prev_log_id,
            leader_commit: message.leader_commit,
            entries,
        },
    )?;
    for entry in &message.entries {
        let at = out.len();
        out.put_u32_le(0);
        encode_entry(out, entry)?;
        let len = u32::try_from(out.len() - at - 4).unwrap_or(u32::MAX);
        out[at..at + 4].copy_from_slice(&len.to_le_bytes());
    }
    Ok(())
}

/// Decodes an append request.
pub fn decode_append_request(
    mut bytes: Bytes,
) -> Result<AppendEntriesRequest<TypeConfig>, CodecError> {
    let AppendRequestHeader {
        vote,
        prev_log_id,
        leader_commit,
        entries: count,
    } = decode_next(&mut bytes)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let len = bytes.try_get_u32_le().map_err(|_| CodecError::Short)? as usize;
        if len > bytes.len() {
            return Err(CodecError::Short);
        }
        entries.push(decode_entry(bytes.split_to(len))?);
    }
    if !bytes.is_empty() {
        return Err(CodecError::Long(bytes.len()));
    }
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    })
}

/// A follower's answer to an append request. It is Picket's own type, so that nodes of different
/// releases understand each other whatever openraft changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendResponse {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

/// The log ids of the entry that precedes an append request, and of its last entry.
#[derive(Copy, Clone, Debug)]
pub struct LogRange {
    prev: Option<LogId>,
    last: Option<LogId>,
}

impl LogRange {
    #[must_use]
    pub fn of(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let prev = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(prev);
        Self { prev, last }
    }
}

impl AppendResponse {
    #[must_use]
    pub fn new(result: AppendResult<TypeConfig>, range: LogRange) -> Self {
        match result {
            Ok(matching) if matching == range.last => Self::Success,
            Ok(matching) => Self::PartialSuccess(matching),
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// Returns `None` for a conflict before the first entry, which no follower can have.
    #[must_use]
    pub fn into_result(self, range: LogRange) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(range.last),
            Self::PartialSuccess(matching) => Ok(matching),
            Self::Conflict => Err(AppendError::Conflict {
                log_id: range.prev?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::EncodedRequest;
    use openraft::entry::RaftEntry as _;
    use picket_core::access::{User, UserKind};
    use picket_core::coordination::{Command, Proposer, Request};
    use picket_core::ids::{AgentKind, Principal};
    use picket_core::time::Timestamp;
    use std::collections::{BTreeMap, BTreeSet};

    fn sample_entries() -> Vec<Entry> {
        let id = |index| openraft::testing::log_id::<TypeConfig>(7, 2, index);
        let encoded = EncodedRequest::new(&Request {
            request_id: "r".into(),
            command: Command::Tick,
        })
        .unwrap();
        let command = LogCommand::new(Principal::Node(2), encoded, None, Timestamp(4)).unwrap();
        let nodes: BTreeMap<u64, BasicNode> =
            [(1, BasicNode::new("a:1")), (2, BasicNode::new("b:2"))].into();
        let membership = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        vec![
            Entry::new_blank(id(300)),
            Entry {
                log_id: id(301),
                payload: EntryPayload::Normal(command),
            },
            Entry {
                log_id: id(302),
                payload: EntryPayload::Membership(membership),
            },
        ]
    }

    fn entry_debug_text(entry: &Entry) -> String {
        format!(
            "{:?} {:?}",
            entry.log_id,
            match &entry.payload {
                EntryPayload::Normal(proposed) => format!("{:?}", proposed.take_parsed().unwrap()),
                other => format!("{other:?}"),
            }
        )
    }

    #[test]
    fn append_request_round_trips() {
        let id = |index| openraft::testing::log_id::<TypeConfig>(7, 2, index);
        let message = AppendEntriesRequest {
            vote: Vote::new_committed(9, 3),
            prev_log_id: Some(id(299)),
            entries: sample_entries(),
            leader_commit: Some(id(u64::MAX)),
        };
        let mut bytes = Vec::new();
        encode_append_request(&mut bytes, &message).unwrap();
        let read = decode_append_request(bytes.clone().into()).unwrap();
        assert_eq!(
            (read.vote, read.prev_log_id, read.leader_commit),
            (message.vote, message.prev_log_id, message.leader_commit)
        );
        assert_eq!(
            read.entries
                .iter()
                .map(entry_debug_text)
                .collect::<Vec<_>>(),
            message
                .entries
                .iter()
                .map(entry_debug_text)
                .collect::<Vec<_>>()
        );
        for cut in 0..bytes.len() {
            assert!(
                decode_append_request(Bytes::copy_from_slice(&bytes[..cut])).is_err(),
                "a request truncated at byte {cut} should be rejected"
            );
        }
        bytes.push(0);
        assert!(decode_append_request(bytes.into()).is_err());
    }

    /// Existing logs contain these bytes, so the encoding must not change.
    #[test]
    fn command_encoding_is_stable() {
        let request = Request {
            request_id: "r".into(),
            command: Command::Tick,
        };
        let text = hex::encode(r#"{"request_id":"r","command":{"command":"tick"}}"#);
        for (principal, encoded) in [
            (Principal::Agent(AgentKind::SecOps), "0002"),
            (Principal::Agent(AgentKind::named("dns")), "000303646e73"),
            (Principal::Observer("east".into()), "010465617374"),
            (Principal::Actuator("east".into()), "020465617374"),
            (Principal::Human("kim".into()), "03036b696d"),
            (Principal::Node(300), "04ac02"),
            (Principal::Dashboard, "05"),
            (Principal::Gateway, "06"),
            (Principal::SignIn, "07"),
            (Principal::Notifier, "08"),
            (Principal::Recorder, "09"),
            (User::new(UserKind::Chat, "kim").into(), "0a02036b696d0000"),
            (Principal::Hub, "0b"),
            (Principal::Backup, "0c"),
        ] {
            let proposer = Some(Proposer { node: 1, term: 2 });
            let command = LogCommand::new(
                principal.clone(),
                EncodedRequest::new(&request).unwrap(),
                proposer,
                Timestamp(-1),
            )
            .unwrap();
            let log_id = openraft::testing::log_id::<TypeConfig>(7, 2, 300);
            let mut bytes = Vec::new();
            encode_entry(
                &mut bytes,
                &Entry {
                    log_id,
                    payload: EntryPayload::Normal(command),
                },
            )
            .unwrap();
            assert_eq!(
                hex::encode(&bytes),
                format!("07ac0201{encoded}01010201{text}"),
                "{principal}"
            );
            let EntryPayload::Normal(read) = decode_entry(bytes.into()).unwrap().payload else {
                panic!("{principal}")
            };
            assert_eq!(read.take_parsed().unwrap().0.principal, principal);
        }
    }

    #[test]
    fn answers_and_votes_keep_the_bytes_that_earlier_releases_send() {
        let id = openraft::testing::log_id::<TypeConfig>(7, 2, 5);
        for (answer, bytes) in [
            (AppendResponse::Success, &[0][..]),
            (AppendResponse::PartialSuccess(Some(id)), &[1, 1, 7, 5]),
            (AppendResponse::Conflict, &[2]),
            (
                AppendResponse::HigherVote(Vote::new(8, 1)),
                &[3, 8, 1, 1, 0],
            ),
        ] {
            assert_eq!(postcard::to_vec(&answer).unwrap(), bytes);
            assert_eq!(decode_exact::<AppendResponse>(bytes).unwrap(), answer);
        }
        let vote = openraft::raft::VoteRequest::<TypeConfig>::new(Vote::new(8, 1), Some(id));
        assert_eq!(postcard::to_vec(&vote).unwrap(), [8, 1, 1, 0, 1, 7, 5, 0]);
    }
}
