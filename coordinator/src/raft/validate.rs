//! Validates messages from other nodes before openraft processes them.
//!
//! openraft trusts its peers: a gap in the log or an entry that is not a command stops the node
//! that receives it, and the maximum term leaves no room for another election. This module rejects
//! messages that a correct node cannot send.

use super::wire::SnapshotHeader;
use super::{Entry, LogId, TypeConfig, Vote};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::{EntryPayload, Membership};

/// Upper bound for Raft terms. Reaching it would take a thousand elections per second for eight
/// thousand years.
const TERM_MAX: u64 = 1 << 48;
/// Upper bound for log indexes, far above any that a real group reaches.
const INDEX_MAX: u64 = 1 << 48;

/// Checks that the Raft vote in a message is for its sender and has a plausible term.
fn check_vote(caller: u64, input: &Vote) -> Result<(), String> {
    let leader = input.leader_id();
    if leader.voted_for != caller {
        return Err(format!(
            "node {caller} sent a Raft vote that is for node {}",
            leader.voted_for
        ));
    }
    if leader.term > TERM_MAX {
        Err(format!("term {} is implausibly high", leader.term))
    } else {
        Ok(())
    }
}

fn check_log_id(input: Option<&LogId>, of: &Vote) -> Result<(), String> {
    let Some(id) = input else { return Ok(()) };
    let (term, newest) = (id.committed_leader_id().term, of.leader_id().term);
    if id.index > INDEX_MAX || term > newest {
        Err(format!("entry {id} cannot exist in term {newest}"))
    } else {
        Ok(())
    }
}

fn check_membership(input: &Membership<u64, openraft::BasicNode>) -> Result<(), String> {
    let no_voters = input
        .get_joint_config()
        .iter()
        .any(std::collections::BTreeSet::is_empty)
        || input.voter_ids().next().is_none();
    let unknown = input.voter_ids().find(|id| input.get_node(id).is_none());
    match (no_voters, unknown) {
        (true, _) => Err("the membership has no voters".to_owned()),
        (_, Some(id)) => Err(format!(
            "voter {id} is not among the nodes of the membership"
        )),
        _ => Ok(()),
    }
}

fn check_entry(input: &Entry) -> Result<(), String> {
    match &input.payload {
        EntryPayload::Blank => Ok(()),
        EntryPayload::Normal(command) => command
            .parse_and_cache()
            .map_err(|e| format!("entry {} is not a valid command: {e}", input.log_id)),
        EntryPayload::Membership(members) => check_membership(members),
    }
}

/// Checks an append request: the entries are consecutive, start after `prev_log_id` and can be
/// applied.
///
/// # Errors
/// Returns what is wrong with the message.
pub fn check_append_request(
    caller: u64,
    input: &AppendEntriesRequest<TypeConfig>,
) -> Result<(), String> {
    check_vote(caller, &input.vote)?;
    if !input.vote.is_committed() {
        return Err("only a leader may send entries, but the sender is a candidate".to_owned());
    }
    check_log_id(input.prev_log_id.as_ref(), &input.vote)?;
    check_log_id(input.leader_commit.as_ref(), &input.vote)?;
    let mut before = input.prev_log_id;
    for next in &input.entries {
        check_log_id(Some(&next.log_id), &input.vote)?;
        let follows = before.map_or(0, |id| id.index + 1);
        let term = before.map_or(0, |id| id.committed_leader_id().term);
        if next.log_id.index != follows || next.log_id.committed_leader_id().term < term {
            return Err(format!("entry {} does not follow {before:?}", next.log_id));
        }
        check_entry(next)?;
        before = Some(next.log_id);
    }
    Ok(())
}

/// Checks a vote request.
///
/// # Errors
/// Returns what is wrong with the message.
pub fn check_vote_request(caller: u64, input: &VoteRequest<TypeConfig>) -> Result<(), String> {
    check_vote(caller, &input.vote)?;
    check_log_id(input.last_log_id.as_ref(), &input.vote)
}

/// Checks a request to take over leadership.
///
/// # Errors
/// Returns what is wrong with the message.
pub fn check_transfer_request(
    caller: u64,
    input: &TransferLeaderRequest<TypeConfig>,
) -> Result<(), String> {
    check_vote(caller, input.from_leader())?;
    check_log_id(input.last_log_id(), input.from_leader())
}

/// Checks a snapshot, including that its state can be parsed.
///
/// # Errors
/// Returns what is wrong with the message.
pub fn check_snapshot(caller: u64, head: &SnapshotHeader, state: &[u8]) -> Result<(), String> {
    check_vote(caller, &head.vote)?;
    check_log_id(head.meta.last_log_id.as_ref(), &head.vote)?;
    check_membership(head.meta.last_membership.membership())?;
    picket_state_machine::snapshot::read(state)
        .map(drop)
        .map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{LogCommand, SnapshotMeta};
    use bytes::Bytes;
    use openraft::entry::RaftEntry as _;
    use picket_state_machine::{Settings, State};
    use std::collections::{BTreeMap, BTreeSet};

    fn make_log_id(term: u64, index: u64) -> LogId {
        openraft::testing::log_id::<TypeConfig>(term, 2, index)
    }

    fn append_request(entries: Vec<Entry>) -> AppendEntriesRequest<TypeConfig> {
        AppendEntriesRequest {
            vote: Vote::new_committed(7, 2),
            prev_log_id: Some(make_log_id(6, 9)),
            leader_commit: Some(make_log_id(6, 9)),
            entries,
        }
    }

    fn blank_entry(term: u64, index: u64) -> Entry {
        Entry::new_blank(make_log_id(term, index))
    }

    #[test]
    fn accepts_only_valid_append_requests() {
        check_append_request(2, &append_request(vec![])).unwrap();
        check_append_request(
            2,
            &append_request(vec![blank_entry(6, 10), blank_entry(7, 11)]),
        )
        .unwrap();
        let no_command = Entry {
            log_id: make_log_id(7, 10),
            payload: EntryPayload::Normal(LogCommand::from_bytes(Bytes::from_static(b"[1]"))),
        };
        let no_voters = Membership::new_with_defaults(vec![BTreeSet::new()], []);
        for (why, input) in [
            ("a gap", append_request(vec![blank_entry(7, 11)])),
            (
                "a duplicate index",
                append_request(vec![blank_entry(7, 10), blank_entry(7, 10)]),
            ),
            (
                "a decreasing term",
                append_request(vec![blank_entry(7, 10), blank_entry(6, 11)]),
            ),
            (
                "a term that has not begun",
                append_request(vec![blank_entry(8, 10)]),
            ),
            ("no command", append_request(vec![no_command])),
            (
                "a group without voters",
                append_request(vec![Entry {
                    log_id: make_log_id(7, 10),
                    payload: EntryPayload::Membership(no_voters),
                }]),
            ),
            (
                "a candidate",
                AppendEntriesRequest {
                    vote: Vote::new(7, 2),
                    ..append_request(vec![])
                },
            ),
            (
                "another node",
                AppendEntriesRequest {
                    vote: Vote::new_committed(7, 3),
                    ..append_request(vec![])
                },
            ),
            (
                "the maximum term",
                AppendEntriesRequest {
                    vote: Vote::new_committed(u64::MAX, 2),
                    ..append_request(vec![])
                },
            ),
            (
                "an index at the end of its range",
                AppendEntriesRequest {
                    prev_log_id: Some(make_log_id(6, u64::MAX)),
                    ..append_request(vec![blank_entry(7, 0)])
                },
            ),
        ] {
            assert!(check_append_request(2, &input).is_err(), "accepted: {why}");
        }
    }

    #[test]
    fn accepts_only_valid_vote_requests() {
        check_vote_request(
            2,
            &VoteRequest::new(Vote::new(7, 2), Some(make_log_id(6, 9))),
        )
        .unwrap();
        for input in [
            VoteRequest::new(Vote::new(7, 3), Some(make_log_id(6, 9))),
            VoteRequest::new(Vote::new(u64::MAX, 2), Some(make_log_id(6, 9))),
            VoteRequest::new(Vote::new(7, 2), Some(make_log_id(8, 9))),
        ] {
            assert!(check_vote_request(2, &input).is_err(), "{input:?}");
        }
    }

    #[test]
    fn accepts_only_valid_snapshots() {
        let nodes = BTreeMap::from([(1, openraft::BasicNode::new("a:1"))]);
        let members = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        let meta = SnapshotMeta {
            last_log_id: Some(make_log_id(6, 9)),
            last_membership: super::super::StoredMembership::new(Some(make_log_id(1, 0)), members),
        };
        let state = serde_json::to_vec(&State::new(Settings::default())).unwrap();
        let head = SnapshotHeader {
            vote: Vote::new_committed(7, 2),
            meta,
            len_bytes: state.len() as u64,
        };
        check_snapshot(2, &head, &state).unwrap();
        assert!(check_snapshot(2, &head, &state[..state.len() - 1]).is_err());
        assert!(check_snapshot(3, &head, &state).is_err());
        assert!(
            check_snapshot(
                2,
                &SnapshotHeader {
                    meta: SnapshotMeta::default(),
                    ..head
                },
                &state
            )
            .is_err()
        );
    }
}
