//! Checks that each answer that a client received matches the state machine's reply in the log.

use crate::finding::{Finding, FindingKind};
use crate::history::{CallRequest, CallResult, History, is_provisional};
use ed25519_dalek::SigningKey;
use picket_core::claim::ClaimConfirmation;
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::limits::LimitRule;
use picket_state_machine::{Reply, UnsignedDecision};
use std::collections::BTreeMap;

/// Checks that each answer matches the reply in the log, and that no retry was applied twice.
pub fn check(history: &History, key: &SigningKey) -> Vec<Finding> {
    let mut found = check_retries(history);
    for call in &history.calls {
        let (
            CallRequest::Submit {
                principal,
                request_id,
                ..
            },
            Some((_, CallResult::Answered(answer))),
        ) = (&call.asked, &call.ended)
        else {
            continue;
        };
        let Some(indexes) = history
            .indexes
            .get(&(principal.clone(), request_id.clone()))
        else {
            continue;
        };
        let replies = || {
            indexes
                .iter()
                .filter_map(|index| history.log.get(index))
                .filter_map(|applied| applied.reply.as_ref())
        };
        if !replies().any(|reply| matches_reply(reply, answer, key)) {
            let detail = format!(
                "{request_id} of {principal} received {answer:?}, but the log replied {:?}",
                replies().collect::<Vec<_>>()
            );
            found.push(Finding::new(FindingKind::Linearizability, detail));
        }
    }
    found
}

/// Checks that a retry gets the first answer. A run is always shorter than the time for which
/// answers are stored, even with clock jumps.
fn check_retries(history: &History) -> Vec<Finding> {
    let mut first: BTreeMap<_, (u64, &Option<Reply>)> = BTreeMap::new();
    let mut found = Vec::new();
    for (index, applied) in &history.log {
        let Some((attributed, _)) = &applied.attributed else {
            continue;
        };
        // `Tick` commands are idempotent, so the coordinator does not store their answers.
        if matches!(attributed.request.command, Command::Tick)
            || applied.reply.as_ref().is_none_or(is_provisional)
        {
            continue;
        }
        let (first_index, first_reply) = *first
            .entry((&attributed.principal, &attributed.request.request_id))
            .or_insert((*index, &applied.reply));
        if *first_reply != applied.reply {
            let detail = format!(
                "{} of {} was answered {first_reply:?} at entry {first_index} and {:?} at entry \
                 {index}: it was applied twice",
                attributed.request.request_id, attributed.principal, applied.reply
            );
            found.push(Finding::new(FindingKind::Linearizability, detail));
        }
    }
    found
}

fn matches_reply(reply: &Reply, answer: &Answer, key: &SigningKey) -> bool {
    match (reply, answer) {
        (Reply::Done, Answer::Done) | (Reply::AwaitsModel, Answer::AwaitsModel) => true,
        (Reply::Shared { share: a }, Answer::Shared { share: b }) => a == b,
        (Reply::Epoch { epoch: a }, Answer::Epoch { epoch: b }) => a == b,
        (
            Reply::Leased {
                tokens: a,
                expires_at: u,
                preempt_at: p,
            },
            Answer::Leased {
                tokens: b,
                expires_at: v,
                preempt_at: q,
            },
        ) => (a, u, p) == (b, v, q),
        (
            Reply::Waiting {
                position: a,
                lapses_at: u,
            },
            Answer::Waiting {
                position: b,
                lapses_at: v,
            },
        ) => (a, u) == (b, v),
        (Reply::Refused { violations: a }, Answer::Refused { violations: b }) => a == b,
        (Reply::Claimed { claim }, Answer::Claimed { confirmation }) => {
            *confirmation == ClaimConfirmation::sign(claim.clone(), key)
        }
        (Reply::Decided { entry: a, ruling }, Answer::Decided { entry: b, decision }) => {
            a == b
                && match (ruling, decision) {
                    (
                        UnsignedDecision::Denied { violations: a },
                        Decision::Denied { violations: b },
                    ) => a == b,
                    (UnsignedDecision::Shadowed, Decision::Shadowed)
                    | (UnsignedDecision::AwaitingApproval, Decision::AwaitingApproval) => true,
                    (
                        UnsignedDecision::Queued { position: a },
                        Decision::Queued { position: b },
                    ) => a == b,
                    (UnsignedDecision::Permitted, Decision::Permitted { permit }) => {
                        permit.body.entry == *a && permit.verify(&key.verifying_key()).is_ok()
                    }
                    _ => false,
                }
        }
        // After a late retry, the coordinator may already have dropped the permitted entry.
        (
            Reply::Decided {
                ruling: UnsignedDecision::Permitted,
                ..
            },
            Answer::Refused { violations },
        ) => violations.iter().all(|v| v.rule == LimitRule::NotAllowed),
        _ => false,
    }
}
