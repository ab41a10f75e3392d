//! Changes of the leader: commands of a deposed leader have no effect, and leases keep their
//! length.

use super::*;
use picket_core::coordination::{AttributedRequest, Proposer};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;

fn test_scope() -> Scope {
    Scope::External("git".into(), "repo".into())
}

fn world_in_term(term: u64) -> World {
    let mut w = World {
        term,
        ..World::new()
    };
    w.advance_ms(0);
    w
}

fn send_in_term(
    w: &mut World,
    term: u64,
    at: Timestamp,
    who: &Principal,
    id: &str,
    command: Command,
) -> Response {
    let request = with_id(id, command);
    let said = AttributedRequest::new(who.clone(), request).proposed_by(Proposer { node: 3, term });
    let response = apply(&mut w.state, &said, at);
    assert_eq!(apply(&mut w.twin, &said, at), response);
    response
}

fn acquire_lease(w: &mut World, ttl_ms: i64) -> FencingToken {
    match w.send(&human(), acquire_command(vec![test_scope()], ttl_ms)) {
        Reply::Leased { tokens, .. } => tokens[&test_scope()],
        other => panic!("{other:?}"),
    }
}

#[test]
fn tick_from_deposed_leader_expires_nothing() {
    let mut w = world_in_term(5);
    acquire_lease(&mut w, 10_000);
    let before = w.state.clone();
    let late = w.now.plus_ms(60_000);
    let response = send_in_term(&mut w, 4, late, &Principal::Node(2), "late", Command::Tick);
    assert_refusal(response.answer, L::Deposed);
    assert_eq!(w.state, before);
    assert!(w.state.lease(&test_scope()).is_some());
}

#[test]
fn command_from_deposed_leader_can_be_retried() {
    let mut w = world_in_term(5);
    let token = acquire_lease(&mut w, 10_000);
    let now = w.now;
    let renew = renew_command(test_scope(), token, 60_000);
    let deposed = send_in_term(&mut w, 4, now, &human(), "renew", renew.clone()).answer;
    assert!(deposed.is_from_deposed_leader());
    assert_eq!(
        w.state.lease(&test_scope()).unwrap().expires_at,
        now.plus_ms(10_000),
        "a renewal proposed by a former leader should have no effect"
    );
    let again = send_in_term(&mut w, 5, now, &human(), "renew", renew).answer;
    assert!(
        matches!(again, Reply::Leased { expires_at, .. } if expires_at == now.plus_ms(60_000)),
        "{again:?}"
    );
}

#[test]
fn slow_leader_clock_does_not_extend_leases() {
    let mut w = world_in_term(1);
    acquire_lease(&mut w, 10_000);
    (w.term, w.skew_ms) = (2, -3_600_000);
    w.advance_ms(0);
    w.advance_ms(9_999);
    assert!(w.state.lease(&test_scope()).is_some());
    w.advance_ms(1);
    assert!(
        w.state.lease(&test_scope()).is_none(),
        "the TTL is unchanged although the leader is an hour behind"
    );
}

#[test]
fn fast_leader_clock_shortens_leases_within_bound() {
    let mut w = world_in_term(1);
    acquire_lease(&mut w, 10_000);
    let waits = queue_command(vec![test_scope()], 5_000, Default::default());
    assert!(matches!(
        w.send(&person("next"), waits),
        Reply::Waiting { .. }
    ));
    (w.term, w.skew_ms) = (2, 3_600_000);
    w.advance_ms(0);
    assert_eq!(
        w.state.now(),
        w.now.plus_ms(3_600_000),
        "the replicated clock should jump forward to the new leader's time"
    );
    w.advance_ms(10_000 - demo_settings().clock_jump_ms - 1);
    assert!(w.state.lease(&test_scope()).is_some());
    assert_eq!(
        w.state.lease(&test_scope()).unwrap().waiting,
        ["human:next"],
        "the clock jump should not expire the queue slot"
    );
    w.advance_ms(demo_settings().clock_jump_ms + 1);
    assert_ne!(
        w.state.lease(&test_scope()).map(|l| l.holder),
        Some("human:kim".into())
    );
}

#[test]
fn clock_jump_at_leader_change_expires_permit() {
    let mut w = world_in_term(1);
    let id = w.expect_permitted(more_memory(1));
    (w.term, w.skew_ms) = (2, 20_000);
    w.advance_ms(0);
    w.assert_state(&id, S::Expired);
}

#[test]
fn clock_jump_under_one_leader_shortens_leases_within_bound() {
    for jump_ms in [3_600_000, 365 * 86_400_000] {
        let mut w = world_in_term(1);
        acquire_lease(&mut w, 10_000);
        w.skew_ms = jump_ms;
        w.advance_ms(0);
        w.advance_ms(10_000 - demo_settings().clock_jump_ms - 1);
        assert!(w.state.lease(&test_scope()).is_some());
        w.advance_ms(1);
        assert!(w.state.lease(&test_scope()).is_none());
    }
}

#[test]
fn leader_clock_that_goes_back_and_is_corrected_leaves_the_time_right() {
    for jump_ms in [-3_600_000, -365 * 86_400_000] {
        let mut w = world_in_term(1);
        for skew_ms in [jump_ms, 0] {
            w.skew_ms = skew_ms;
            w.advance_ms(0);
            w.advance_ms(1_000);
            assert_eq!(w.state.now(), w.now);
        }
    }
}
