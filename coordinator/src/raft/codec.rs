//! The encoding of Raft entries and messages, on disk and between nodes.
//!
//! Small headers use postcard. Commands are copied as bytes, without parsing them. Memberships are
//! rare and use JSON, which is easier to inspect.

use super::{Entry, LogCommand, LogId, TypeConfig, Vote};
use bytes::{Buf as _, BufMut as _, Bytes};
use openraft::BasicNode;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};

/// Why bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("{0}")]
    Postcard(#[from] postcard::Error),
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
pub fn encode_value<T: Serialize>(out: &mut Vec<u8>, value: &T) -> Result<(), postcard::Error> {
    *out = postcard::to_extend(value, std::mem::take(out))?;
    Ok(())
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

/// Appends a follower's encoded response to `out`.
pub fn encode_append_response(
    out: &mut Vec<u8>,
    answer: &AppendEntriesResponse<TypeConfig>,
) -> Result<(), postcard::Error> {
    encode_value(out, answer)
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
    fn append_responses_round_trip() {
        let id = openraft::testing::log_id::<TypeConfig>(7, 2, 5);
        for answer in [
            AppendEntriesResponse::Success,
            AppendEntriesResponse::PartialSuccess(Some(id)),
            AppendEntriesResponse::Conflict,
            AppendEntriesResponse::HigherVote(Vote::new(8, 1)),
        ] {
            let mut bytes = Vec::new();
            encode_append_response(&mut bytes, &answer).unwrap();
            assert_eq!(
                decode_exact::<AppendEntriesResponse<TypeConfig>>(&bytes).unwrap(),
                answer
            );
        }
    }
}
