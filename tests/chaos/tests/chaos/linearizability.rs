//! Checks that the search finds an order if there is one, and none otherwise.

use picket_coordinator_chaos::history::LockRequest::{ReadHolder, Release, Renew, Take};
use picket_coordinator_chaos::history::LockResponse::{Done, Leased, Refused, Seen, Unknown};
use picket_coordinator_chaos::history::{LockRequest, LockResponse, Operation};
use picket_coordinator_chaos::linearize::{SearchResult, find_linearization};
use picket_coordinator_chaos::lock_model::Lock;
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

/// Builds a call from `began_us` to `ended_us` (or without an end). A lease that it grants is
/// valid until `holds_until_us`.
fn call(
    asked: LockRequest,
    response: LockResponse,
    began_us: u64,
    ended_us: u64,
    holds_until_us: u64,
) -> Operation {
    let ended_us = if response == Unknown {
        u64::MAX
    } else {
        ended_us
    };
    Operation {
        client: 1,
        asked,
        response,
        began_us,
        ended_us,
        holds_until_us,
    }
}

fn take(token: u64, began_us: u64, ended_us: u64) -> Operation {
    call(Take, Leased(token), began_us, ended_us, began_us + 1_000)
}

fn release(token: u64, began_us: u64, ended_us: u64) -> Operation {
    call(Release(token), Done, began_us, ended_us, 0)
}

fn read_holder(seen: Option<u64>, began_us: u64, ended_us: u64) -> Operation {
    call(ReadHolder, Seen(seen), began_us, ended_us, 0)
}

fn is_linearizable(operations: &[Operation]) -> bool {
    match find_linearization(operations.to_vec()) {
        SearchResult::Order { .. } => true,
        SearchResult::None { .. } => false,
        SearchResult::GaveUp => panic!("gave up on {} calls", operations.len()),
    }
}

#[test]
fn accepts_linearizable_histories() {
    let refused = |began, ended| call(Take, Refused, began, ended, 0);
    let unknown = |asked, began, until| call(asked, Unknown, began, 0, until);
    for (why, history) in [
        ("nothing happened", vec![]),
        (
            "one after the other",
            vec![
                take(1, 0, 10),
                release(1, 20, 30),
                take(2, 40, 50),
                read_holder(Some(2), 60, 70),
            ],
        ),
        (
            "refused while another has it",
            vec![
                take(1, 0, 10),
                refused(5, 8),
                read_holder(Some(1), 20, 30),
                refused(40, 50),
            ],
        ),
        (
            "concurrent calls",
            vec![
                take(1, 0, 100),
                release(1, 110, 200),
                take(2, 0, 300),
                read_holder(None, 105, 290),
            ],
        ),
        (
            "the lease expired",
            vec![
                take(1, 0, 10),
                take(2, 990, 1_001),
                call(Renew(1), Refused, 1_002, 1_003, 0),
            ],
        ),
        (
            "a renewal held it longer",
            vec![
                take(1, 0, 10),
                call(Renew(1), Leased(1), 900, 910, 1_900),
                refused(1_500, 1_510),
                take(2, 1_890, 1_901),
            ],
        ),
        (
            "a take without an answer explains the refusal",
            vec![
                unknown(Take, 0, 1_000),
                refused(50, 60),
                take(7, 990, 1_010),
            ],
        ),
        (
            "an unanswered take explains a read",
            vec![
                unknown(Take, 0, 1_000),
                read_holder(Some(3), 50, 60),
                read_holder(None, 1_000, 1_010),
            ],
        ),
        (
            "a release without an answer came late",
            vec![
                take(1, 0, 10),
                unknown(Release(1), 20, 0),
                read_holder(Some(1), 100, 110),
                take(2, 200, 210),
            ],
        ),
        (
            "an unanswered release never arrived",
            vec![
                take(1, 0, 10),
                unknown(Release(1), 20, 0),
                read_holder(Some(1), 100, 110),
                read_holder(Some(1), 900, 910),
            ],
        ),
    ] {
        assert!(
            is_linearizable(&history),
            "{why}: {:?}",
            find_linearization(history.clone())
        );
    }
}

#[test]
fn rejects_invalid_histories() {
    for (why, history) in [
        ("two holders at once", vec![take(1, 0, 10), take(2, 20, 30)]),
        (
            "a duplicate token",
            vec![take(1, 0, 10), release(1, 20, 30), take(1, 40, 50)],
        ),
        (
            "a decreasing token",
            vec![take(2, 0, 10), release(2, 20, 30), take(1, 40, 50)],
        ),
        (
            "a lease was cut short",
            vec![take(1, 0, 10), read_holder(None, 500, 510)],
        ),
        (
            "a renewal was forgotten",
            vec![
                take(1, 0, 10),
                call(Renew(1), Leased(1), 900, 910, 1_900),
                take(2, 1_500, 1_510),
            ],
        ),
        (
            "a release was forgotten",
            vec![
                take(1, 0, 10),
                release(1, 20, 30),
                read_holder(Some(1), 40, 50),
            ],
        ),
        (
            "an acknowledged grant was lost",
            vec![take(1, 0, 10), call(Release(1), Refused, 20, 30, 0)],
        ),
        (
            "a lease that was over was released",
            vec![
                take(1, 0, 10),
                take(2, 1_000, 1_010),
                release(1, 1_020, 1_030),
            ],
        ),
        (
            "a stale read",
            vec![
                take(1, 0, 10),
                release(1, 20, 30),
                take(2, 40, 50),
                read_holder(Some(1), 60, 70),
            ],
        ),
        (
            "a stale read of the initial state",
            vec![take(1, 0, 10), read_holder(None, 20, 30)],
        ),
        (
            "refused although never leased",
            vec![call(Take, Refused, 0, 10, 0)],
        ),
        (
            "refused although released",
            vec![
                take(1, 0, 10),
                release(1, 20, 30),
                call(Take, Refused, 40, 50, 0),
            ],
        ),
        (
            "an unanswered call took effect before it began",
            vec![
                read_holder(Some(3), 0, 10),
                call(Take, Unknown, 20, 0, 1_000),
            ],
        ),
        (
            "renewed after another had it",
            vec![
                take(1, 0, 10),
                release(1, 20, 30),
                take(2, 40, 50),
                call(Renew(1), Leased(1), 60, 70, 1_000),
            ],
        ),
    ] {
        assert!(!is_linearizable(&history), "violation not detected: {why}");
    }
}

/// Generates a long, valid history with overlapping calls, lost answers and expired leases.
fn valid_history(seed: u64, length: u64) -> Vec<Operation> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut lock = Lock::default();
    let mut now_us = 1_000;
    let mut operations = Vec::new();
    for _ in 0..length {
        // Each call takes effect at `now_us`. It began before, and its answer arrives later.
        now_us += rng.random_range(1..400);
        let began_us = now_us - rng.random_range(0..700).min(now_us);
        let ended_us = now_us + rng.random_range(0..700);
        let holds_until_us = began_us + rng.random_range(300..2_000);
        let token_of = |lock: Lock| lock.holder.and_then(|h| h.token).unwrap_or(lock.last);
        let at = |asked, response| Operation {
            client: 1,
            asked,
            response,
            began_us,
            ended_us: now_us,
            holds_until_us,
        };
        let choices = [
            at(Take, Leased(lock.last + rng.random_range(1..3))),
            at(Take, Refused),
            at(Renew(token_of(lock)), Leased(token_of(lock))),
            at(Renew(lock.last.saturating_sub(1)), Refused),
            at(Release(token_of(lock)), Done),
            at(Release(lock.last.saturating_sub(1)), Refused),
            // A status read reveals the token of a lease whose answer was lost.
            at(
                ReadHolder,
                Seen(lock.holder.map(|h| h.token.unwrap_or(lock.last + 1))),
            ),
        ];
        let operation = choices[rng.random_range(0..choices.len())];
        let lost = rng.random_bool(0.1) && operation.asked != ReadHolder;
        let went = if lost {
            Operation {
                response: Unknown,
                ..operation
            }
        } else {
            operation
        };
        match lock.apply_operation(&went) {
            Some(after) => lock = after,
            // The request was lost before it reached the lock.
            None if lost => {}
            None => continue,
        }
        operations.push(Operation {
            ended_us: if lost { u64::MAX } else { ended_us },
            ..went
        });
    }
    operations
}

#[test]
fn accepts_long_valid_histories_quickly() {
    for seed in 0..20 {
        let operations = valid_history(seed, 3_000);
        assert!(
            operations.iter().filter(|o| !o.is_answered()).count() > 30,
            "seed {seed}"
        );
        let SearchResult::Order { steps } = find_linearization(operations.clone()) else {
            panic!("seed {seed}: {:?}", find_linearization(operations))
        };
        assert!(steps < 200_000, "seed {seed}: {steps} steps");
    }
}

/// A read that saw an expired lease comes after every call that had ended before the lease expired.
#[test]
fn observed_expiry_constrains_the_order() {
    let take = |token, began, ended, until| call(Take, Leased(token), began, ended, until);
    let look = call(ReadHolder, Seen(None), 12, 40, 12);
    assert!(!is_linearizable(&[
        take(1, 27, 39, 40),
        look,
        take(2, 11, 27, 11)
    ]));
    assert!(is_linearizable(&[
        take(1, 27, 39, 40),
        look,
        take(2, 11, 40, 41)
    ]));
}

/// Reference implementation: tries every order, and every subset of the unanswered calls.
fn is_linearizable_by_brute_force(
    operations: &[Operation],
    lock: Lock,
    left: &mut Vec<usize>,
) -> bool {
    if left.iter().all(|i| !operations[*i].is_answered()) {
        return true;
    }
    for at in 0..left.len() {
        let index = left.remove(at);
        let may_be_next = left
            .iter()
            .all(|other| operations[*other].ended_us >= operations[index].began_us);
        let fits = may_be_next
            && lock
                .apply_operation(&operations[index])
                .is_some_and(|after| is_linearizable_by_brute_force(operations, after, left));
        left.insert(at, index);
        if fits {
            return true;
        }
    }
    false
}

fn any_call() -> impl Strategy<Value = Operation> {
    let token = 1..4_u64;
    let what = prop_oneof![
        token.clone().prop_map(|t| (Take, Leased(t))),
        Just((Take, Refused)),
        Just((Take, Unknown)),
        token.clone().prop_map(|t| (Renew(t), Leased(t))),
        token.clone().prop_map(|t| (Renew(t), Refused)),
        token.clone().prop_map(|t| (Release(t), Done)),
        token.clone().prop_map(|t| (Release(t), Unknown)),
        token.clone().prop_map(|t| (Release(t), Refused)),
        token.prop_map(|t| (ReadHolder, Seen(Some(t)))),
        Just((ReadHolder, Seen(None))),
    ];
    (what, 0..60_u64, 0..30_u64, 0..40_u64).prop_map(|((asked, response), began, took, holds)| {
        call(asked, response, began, began + took, began + holds)
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn search_agrees_with_brute_force(operations in proptest::collection::vec(any_call(), 0..7)) {
        let mut left = (0..operations.len()).collect();
        prop_assert_eq!(is_linearizable(&operations), is_linearizable_by_brute_force(&operations, Lock::default(), &mut left));
    }
}
