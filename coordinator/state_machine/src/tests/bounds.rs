//! Every collection is bounded, and a full one is reported by name.

use super::*;
use crate::InMemoryCoordinator;
use ed25519_dalek::SigningKey;
use picket_core::coordination::AttributedRequest;
use picket_core::time::Timestamp;
use std::sync::Arc;

#[test]
fn cached_answers_are_bounded_and_expire() {
    let mut w = World::in_phase_with(Phase::Observe, |settings| settings.requests_max = 4);
    w.advance_ms(5 * 60_000 + 1);
    for _ in 0..4 {
        w.resume();
    }
    assert_refusal(w.resume(), L::Capacity);
    assert_eq!(w.state.cached_answer_count(), 4);
    w.advance_and_post_facts();
    w.advance_ms(5 * 60_000 + 1);
    w.resume();
    assert_eq!(w.state.cached_answer_count(), 1);
}

#[test]
fn denies_proposal_when_too_many_entries_are_open() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| settings.entries_open_max = 2);
    w.propose(more_memory(1));
    w.propose(more_memory(2));
    assert_eq!(w.expect_denied(more_memory(3)), [L::Capacity]);
}

#[test]
fn allows_one_open_entry_per_agent_and_service() {
    let mut w = World::in_phase(Phase::Assist);
    w.propose(more_memory(1));
    assert_eq!(w.expect_denied(more_memory(1)), [L::TargetBusy]);
}

#[test]
fn ended_entries_and_old_changes_are_forgotten() {
    let mut w = World::in_phase_with(Phase::Observe, |settings| {
        settings.entries_ended_max = 3;
        settings.changes_max = 5;
    });
    for n in 0..10 {
        w.propose(more_memory(n));
    }
    assert_eq!(w.state.entries(100).len(), 3);
    assert_eq!(w.state.revision(), 10);
    let (changes, compacted) = w.state.changes_after(5, 3);
    let revisions: Vec<_> = changes.iter().map(|(revision, _)| *revision).collect();
    assert_eq!((revisions, compacted), (vec![6, 7, 8], false));
    assert_eq!(w.state.changes_after(4, 3), (vec![], true));
    assert_eq!(w.state.changes_after(10, 3), (vec![], false));
    assert_eq!(
        w.state.changes_after(11, 3),
        (vec![], true),
        "a revision that does not exist yet should be reported as compacted"
    );
}

#[test]
fn lists_open_entries_and_newest_ended_entries() {
    let (mut w, open) = World::applied();
    let ended = [2, 3, 4].map(|n| w.propose(with_confidence(0.1, more_memory(n))).0);
    let ids: Vec<_> = w.state.entries(2).into_iter().map(|e| e.id).collect();
    assert_eq!(ids, [open, ended[1].clone(), ended[2].clone()]);
}

#[test]
fn rejects_malformed_commands() {
    let mut w = World::new();
    let damages: [fn(&mut Proposal); 4] = [
        |proposal| proposal.confidence = f64::NAN,
        |proposal| proposal.sentence = "x".repeat(5_000),
        |proposal| proposal.id = "".into(),
        |proposal| proposal.action.service.namespace = "a/b".into(),
    ];
    for damage in damages {
        let mut proposal = more_memory(1);
        damage(&mut proposal);
        let before = w.state.revision();
        w.expect_refused(&SRE, propose_command(proposal), L::Malformed);
        assert_eq!(w.state.revision(), before);
    }
    w.facts_of(&service("shop", 1)).error_budget_burn = f64::INFINITY;
    w.facts.seq += 1;
    w.expect_refused(&observer(), facts_command(w.facts.clone()), L::Malformed);
}

#[test]
fn snapshot_round_trips() {
    let (mut w, _) = World::graded(regressed_outcome());
    let mut restored = snapshot_round_trip(&w.state);
    assert_eq!(restored, w.state);
    let said = AttributedRequest::new(Principal::Node(1), with_id("t", Command::Tick));
    let at = w.now.plus_ms(60_000);
    assert_eq!(
        apply(&mut restored, &said, at),
        apply(&mut w.state, &said, at)
    );
    assert_eq!(restored, w.state);
}

#[test]
fn settings_that_contradict_an_invariant_are_refused() {
    assert!(Settings::default().validate().is_ok());
    let damages: [fn(&mut Settings); 4] = [
        |settings| settings.permit_ttl_ms = 0,
        |settings| settings.lease_ttl_ms = 20_000,
        |settings| settings.request_retention_ms = 40_000,
        |settings| settings.limits.max_fleet_restart_ratio = 0.3,
    ];
    for (case, damage) in damages.into_iter().enumerate() {
        let mut settings = Settings::default();
        damage(&mut settings);
        assert!(settings.validate().is_err(), "case {case}");
    }
}

#[test]
fn in_memory_coordinator_serves_signed_permits_and_watches() {
    use picket_core::coordination::Answer;
    use picket_core::ports::Coordinator as _;
    let clock: picket_core::time::Clock = Arc::new(|| Timestamp(5_000_000));
    let coordinator =
        InMemoryCoordinator::new(demo_settings(), SigningKey::from_bytes(&[3; 32]), clock);
    let submit = |who, id: &str, command| {
        block_on(coordinator.handle_for(who).submit(id.into(), command)).unwrap()
    };
    submit(actuator(), "0", Command::Register);
    let Answer::Epoch { epoch } = submit(observer(), "1", Command::Register) else {
        panic!()
    };
    let seen = picket_core::facts::ClusterFacts {
        observer_epoch: epoch,
        seq: 1,
        echo: Timestamp(5_000_000),
        ..sample_facts()
    };
    assert_eq!(submit(observer(), "2", facts_command(seen)), Answer::Done);
    let autonomous = phase_command(AgentKind::Sre, Phase::Autonomous, 0);
    assert_eq!(submit(human(), "1", autonomous), Answer::Done);
    let proposal = Proposal {
        evidence_echo: Timestamp(5_000_000),
        ..more_memory(1)
    };
    let answer = submit(SRE, "1", propose_command(proposal));
    assert!(matches!(answer, Answer::Decided { .. }), "{answer:?}");
    let sre = coordinator.handle_for(SRE);
    let page = block_on(sre.watch(0, 1_000)).unwrap();
    assert_eq!(
        (page.revision, page.compacted, page.changes.len()),
        (1, false, 1)
    );
    assert_eq!(page.changes[0].entry.state, S::Permitted);
    page.changes[0]
        .permit
        .as_ref()
        .unwrap()
        .verify(&coordinator.verifying_key())
        .unwrap();
    assert_eq!(block_on(sre.status()).unwrap().leader, Some(0));
}

/// Polls a future once. The in-memory port never waits.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    match future
        .as_mut()
        .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()))
    {
        std::task::Poll::Ready(value) => value,
        std::task::Poll::Pending => panic!("the future should be ready on the first poll"),
    }
}
