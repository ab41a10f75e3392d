//! Fuzzes the decoding and validation of messages between nodes. The messages do not reach
//! openraft.

use openraft::raft::{TransferLeaderRequest, VoteRequest};
use picket_coordinator::raft::wire::{ForwardedCommand, call_kind};
use picket_coordinator::raft::{TypeConfig, codec, validate};
use picket_coordinator_chaos::fuzz::{self, Message, Mutator};
use rand::RngExt as _;

/// Total number of inputs.
const INPUT_COUNT: u64 = 400_000;
const MEMORY_MAX_MB: u64 = 400;
/// The node that sends the messages.
const SENDER_NODE_ID: u64 = 2;

/// Decodes and validates a message. Returns true if it is accepted. A snapshot is validated as a
/// whole, so a changed header is combined with a valid state and vice versa.
fn is_accepted(kind: u8, body: &[u8], head: &[u8], state: &[u8]) -> bool {
    let snapshot = |head: &[u8], state: &[u8]| {
        serde_json::from_slice(head)
            .is_ok_and(|head| validate::check_snapshot(SENDER_NODE_ID, &head, state).is_ok())
    };
    match kind {
        call_kind::APPEND => codec::decode_append_request(body.to_vec().into())
            .is_ok_and(|request| validate::check_append_request(SENDER_NODE_ID, &request).is_ok()),
        call_kind::VOTE | call_kind::PRE_VOTE => {
            codec::decode_exact::<VoteRequest<TypeConfig>>(body)
                .is_ok_and(|request| validate::check_vote_request(SENDER_NODE_ID, &request).is_ok())
        }
        call_kind::TRANSFER_LEADER => {
            codec::decode_exact::<TransferLeaderRequest<TypeConfig>>(body).is_ok_and(|request| {
                validate::check_transfer_request(SENDER_NODE_ID, &request).is_ok()
            })
        }
        call_kind::FORWARD => ForwardedCommand::decode(&body.to_vec().into()).is_ok(),
        call_kind::SNAPSHOT_BEGIN => snapshot(body, state),
        call_kind::SNAPSHOT_CHUNK => snapshot(head, body),
        // These kinds have no body.
        _ => true,
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs linux")]
fn mutated_node_messages_are_parsed_or_rejected() {
    let mut messages = fuzz::sample_messages(SENDER_NODE_ID, 7);
    messages.retain(|message| !message.body.is_empty());
    let body_of = |kind| {
        messages
            .iter()
            .find(|m| m.kind == kind)
            .unwrap()
            .body
            .clone()
    };
    let (head, state) = (
        body_of(call_kind::SNAPSHOT_BEGIN),
        body_of(call_kind::SNAPSHOT_CHUNK),
    );
    for Message { kind, body } in &messages {
        assert!(
            is_accepted(*kind, body, &head, &state),
            "a real message is refused: kind {kind}"
        );
    }
    let seeds = fuzz::seeds();
    println!("seeds {seeds:?}, {INPUT_COUNT} inputs");
    let (mut accepted, mut refused) = (0, 0);
    for seed in &seeds {
        let mut mutator = Mutator::new(*seed);
        for _ in 0..INPUT_COUNT / seeds.len() as u64 {
            let Message { kind, body } = mutator.pick(&messages).clone();
            let other = mutator.pick(&messages).body.clone();
            let bytes = if mutator.rng.random_bool(0.1) {
                mutator.random_bytes()
            } else {
                mutator.mutate_bytes(&body, &other)
            };
            *if is_accepted(kind, &bytes, &head, &state) {
                &mut accepted
            } else {
                &mut refused
            } += 1;
        }
    }
    let mb = fuzz::resident_mb(None).unwrap();
    println!("{accepted} accepted, {refused} refused, {mb} MB");
    assert!(
        accepted > 1_000 && refused > 100_000,
        "{accepted} accepted, {refused} refused: too few to cover both cases"
    );
    assert!(mb < MEMORY_MAX_MB, "{mb} MB");
}
