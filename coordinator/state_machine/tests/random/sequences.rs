//! Random sequences of commands from every kind of client. None may cause a panic, violate an
//! invariant or end a lease earlier than its holder was told, and all nodes must reach the same
//! state.

use super::acts::CheckedWorld;
use super::moves::{
    Move, arbitrary_move, arbitrary_move_with_plans, arbitrary_move_with_roles,
    insert_pauses_before_posting_facts,
};
use super::world::*;
use crate::{Reply, State, apply};
use picket_core::coordination::{AttributedRequest, Command, LeasePriority, Request};
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::scope::Scope;
use proptest::prelude::*;

/// With `PROPTEST_CASES`, the sequences are new in each run.
fn search_config(cases: u32) -> ProptestConfig {
    let mut config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        (config.cases, config.rng_seed) = (cases, proptest::test_runner::RngSeed::Fixed(1));
    }
    config
}

fn search_for_violations(cases: u32, moves: impl Strategy<Value = Move>) {
    let config = search_config(cases);
    proptest!(config, |(acts in prop::collection::vec(moves, 1..150), held in any::<bool>())| {
        let mut watched = CheckedWorld::new(World::with_settings_and_phase(crate::Settings { lease_through_observing: held, ..demo_settings() }, Phase::Autonomous));
        for act in &insert_pauses_before_posting_facts(acts) {
            watched.step(act);
        }
        watched.step(&Move::Snapshot);
    });
}

#[test]
fn random_commands_preserve_invariants() {
    search_for_violations(24, arbitrary_move_with_roles());
}

#[test]
fn random_plans_preserve_invariants() {
    search_for_violations(24, arbitrary_move_with_plans());
}

#[test]
#[ignore = "needs --thorough"]
fn random_commands_preserve_invariants_in_many_cases() {
    search_for_violations(192, arbitrary_move_with_roles());
    search_for_violations(192, arbitrary_move_with_plans());
}

proptest! {
    #![proptest_config(search_config(192))]

    /// Commands of every sender, at any time and in any state, cause no panic and give the same
    /// result on every node.
    #[test]
    fn two_nodes_agree(acts in prop::collection::vec((any::<u8>(), -1_000i64..30_000), 1..80)) {
        let (mut one, mut other) = (State::new(demo_settings()), State::new(demo_settings()));
        let mut at = picket_core::time::Timestamp(0);
        for (n, (which, ms)) in acts.into_iter().enumerate() {
            at = at.plus_ms(ms);
            let who = [human(), observer(), actuator(), Principal::Node(1), Principal::Agent(AgentKind::Sre)][which as usize % 5].clone();
            let entry: EntryId = format!("act-0-{:08}", which % 8).into();
            let scopes = vec![Scope::Cluster("c".into())];
            let command = match which % 13 {
                0 => Command::Register,
                1 => Command::PostFacts { facts: Box::new(picket_core::facts::ClusterFacts { observer_epoch: u64::from(which % 4), seq: n as u64, ..sample_facts() }) },
                2 => Command::Propose { proposal: Box::new(memory_limit_proposal(service("shop", which as usize % 20))) },
                3 => Command::Stop { keep_undos: false },
                4 => Command::Resume { stop_epoch: n as u64 / 20 },
                5 => Command::Undo { entry, stop_epoch: 0 },
                6 => Command::Grade { entry, observer_epoch: 1, outcome: regressed_outcome() },
                7 => Command::Report { entry, actuator_epoch: 2, report: applied_report() },
                8 => Command::SetPhase { agent: AgentKind::Sre, phase: Phase::Autonomous, stop_epoch: 0, why: String::new() },
                9 => Command::AcquireLease { scopes, ttl_ms: 5_000 },
                10 => Command::QueueLease { scopes, ttl_ms: 5_000, priority: LeasePriority::default() },
                11 => Command::RetireCluster { cluster: CLUSTER.into(), why: String::new() },
                _ => Command::Tick,
            };
            let said = AttributedRequest::new(who, Request { request_id: format!("r{}", n % 40).into(), command });
            let answers = (apply(&mut one, &said, at), apply(&mut other, &said, at));
            prop_assert_eq!(&answers.0, &answers.1);
            let claimed = matches!(answers.0.answer, Reply::Claimed { .. });
            prop_assert!(!claimed);
        }
        prop_assert_eq!(&one, &other);
        prop_assert_eq!(crate::check_invariants(&one), vec![]);
    }
}

/// The random tests would prove little if their sequences did not reach every state.
#[test]
#[ignore = "needs --thorough"]
fn random_sequences_reach_every_state() {
    use proptest::strategy::ValueTree as _;
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut reached = std::collections::BTreeSet::new();
    let (mut queued, mut restored, mut deposed) = (0, 0, 0);
    for _ in 0..600 {
        let acts = prop::collection::vec(arbitrary_move(), 120)
            .new_tree(&mut runner)
            .unwrap()
            .current();
        let mut watched = CheckedWorld::new(World::new());
        for act in &insert_pauses_before_posting_facts(acts) {
            watched.step(act);
            queued += usize::from(
                watched
                    .w
                    .state
                    .status()
                    .leases
                    .iter()
                    .any(|l| l.waiting.iter().any(|w| w.starts_with("human:"))),
            );
            restored += usize::from(watched.w.state.status().restore.is_some());
            deposed += usize::from(matches!(act, Move::TickFromDeposedLeader { .. }));
        }
        reached.extend(
            watched
                .w
                .state
                .entries(1000)
                .into_iter()
                .flat_map(|e| e.history.into_iter().map(|(_, s)| s)),
        );
    }
    let missing: Vec<_> = EntryState::ALL
        .into_iter()
        .filter(|s| !reached.contains(s))
        .collect();
    assert_eq!(missing, vec![]);
    assert!(
        queued > 500 && restored > 100 && deposed > 100,
        "{queued} {restored} {deposed}"
    );
}
