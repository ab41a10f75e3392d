//! Random test steps ("moves") for agents, operators, observers, actuators and external clients.

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

/// One step of a randomised test. It refers to an entry by its position, so that random sequences
/// affect entries that exist.
#[derive(Clone, Debug)]
pub enum Move {
    Propose {
        kind: u8,
        namespace: bool,
        service: u8,
        severity: u8,
    },
    Claim {
        entry: u8,
        old_epoch: bool,
    },
    Report {
        entry: u8,
        how: u8,
    },
    Grade {
        entry: u8,
        how: u8,
    },
    Approve {
        entry: u8,
    },
    Refresh {
        entry: u8,
    },
    Deny {
        entry: u8,
    },
    Undo {
        entry: u8,
        late: bool,
    },
    Resolve {
        entry: u8,
        how: u8,
        late: bool,
    },
    Stop {
        keep_undos: bool,
    },
    RegressThenStop {
        entry: u8,
        keep_undos: bool,
    },
    StopTwiceThenRegress {
        entry: u8,
    },
    UndoInconclusive {
        entry: u8,
    },
    Fence,
    Resume {
        late: bool,
    },
    Phase {
        agent: u8,
        phase: u8,
        late: bool,
    },
    Cap {
        phase: u8,
    },
    Freeze {
        ms: i64,
    },
    RegisterAgent {
        priority: u8,
        may_restart: bool,
        promote: bool,
    },
    ResetBreaker,
    Violation,
    Lease {
        who: bool,
        scopes: u8,
    },
    Queue {
        who: u8,
        scopes: u8,
        priority: u8,
    },
    Renew {
        which: u8,
    },
    Release {
        which: u8,
    },
    ForgetAnswers,
    Retry {
        back: u8,
    },
    Read {
        others: u8,
        tier: u8,
    },
    ProposeOverBudget {
        others: u8,
    },
    AdvanceTime {
        ms: i64,
    },
    Takeover {
        observer: bool,
    },
    ChangeLeader {
        skew_ms: i64,
    },
    TickFromDeposedLeader {
        ms: i64,
    },
    Snapshot,
    Backup,
    Restore,
    CompleteRestore {
        waive: bool,
    },
    RestoreAfterLostClaims,
    Role(RoleMove),
    Secure {
        kind: u8,
        service: u8,
    },
    Hold {
        entry: u8,
        ms: i64,
    },
    LiftHold {
        service: u8,
    },
    Revert {
        sample: usize,
        service: u8,
        is_trusted: bool,
        is_outdated: bool,
    },
    Request {
        service: u8,
        replicas: u32,
        is_allowed: bool,
        late: bool,
    },
    Change {
        workloads: usize,
        creates: bool,
        flaw: u8,
    },
    TakeStep {
        how: u8,
        is_rolled_out: bool,
    },
}

/// A step that concerns roles.
#[derive(Copy, Clone, Debug)]
pub enum RoleMove {
    Grant {
        user: u8,
        role: u8,
        limited: bool,
    },
    Revoke {
        which: u8,
    },
    /// Two users approve a new action. Each comes with a token, a confirmation, chat or a service.
    ApproveTwice {
        in_shop: bool,
        approvers: [(u8, u8); 2],
    },
    SecondAdmin {
        grant_role: bool,
    },
    Confirm {
        by_sender: bool,
    },
    GrantAssist {
        late: bool,
    },
    RevokeAssist,
    RestoreAutonomy {
        late: bool,
    },
    Elect,
}

/// Generates whether the operator acts on a dashboard page that predates the newest STOP.
fn arbitrary_dashboard_is_stale() -> impl Strategy<Value = bool> {
    prop::bool::weighted(0.2)
}

pub fn arbitrary_move() -> impl Strategy<Value = Move> {
    let entry = any::<u8>();
    let ledger = prop_oneof![
        8 => (0u8..5, any::<bool>(), 0u8..5, 1u8..5)
            .prop_map(|(kind, namespace, service, severity)| Move::Propose { kind, namespace, service, severity }),
        8 => (entry, prop::bool::weighted(0.1)).prop_map(|(entry, old_epoch)| Move::Claim { entry, old_epoch }),
        6 => (entry, 0u8..6).prop_map(|(entry, how)| Move::Report { entry, how }),
        6 => (entry, 0u8..4).prop_map(|(entry, how)| Move::Grade { entry, how }),
        3 => entry.prop_map(|entry| Move::Approve { entry }),
        3 => entry.prop_map(|entry| Move::Refresh { entry }),
        1 => entry.prop_map(|entry| Move::Deny { entry }),
        2 => (entry, arbitrary_dashboard_is_stale()).prop_map(|(entry, late)| Move::Undo { entry, late }),
        3 => (entry, 0u8..3, arbitrary_dashboard_is_stale()).prop_map(|(entry, how, late)| Move::Resolve { entry, how, late }),
    ];
    let people = prop_oneof![
        1 => any::<bool>().prop_map(|keep_undos| Move::Stop { keep_undos }),
        3 => (entry, any::<bool>()).prop_map(|(entry, keep_undos)| Move::RegressThenStop { entry, keep_undos }),
        1 => entry.prop_map(|entry| Move::StopTwiceThenRegress { entry }),
        2 => entry.prop_map(|entry| Move::UndoInconclusive { entry }),
        1 => Just(Move::Fence),
        1 => arbitrary_dashboard_is_stale().prop_map(|late| Move::Resume { late }),
        3 => (0u8..4, 0u8..3, arbitrary_dashboard_is_stale()).prop_map(|(agent, phase, late)| Move::Phase { agent, phase, late }),
        1 => (0u8..3).prop_map(|phase| Move::Cap { phase }),
        1 => Just(Move::Violation),
        2 => (1_000i64..60_000).prop_map(|ms| Move::Freeze { ms }),
        2 => Just(Move::ResetBreaker),
        3 => (0u8..3, prop::bool::weighted(0.8), any::<bool>())
            .prop_map(|(priority, may_restart, promote)| Move::RegisterAgent { priority, may_restart, promote }),
    ];
    let leases = prop_oneof![
        1 => (any::<bool>(), 1u8..8).prop_map(|(who, scopes)| Move::Lease { who, scopes }),
        3 => (0u8..4, 1u8..8, 0u8..3).prop_map(|(who, scopes, priority)| Move::Queue { who, scopes, priority }),
        1 => entry.prop_map(|which| Move::Renew { which }),
        2 => entry.prop_map(|which| Move::Release { which }),
        1 => Just(Move::ForgetAnswers),
        1 => entry.prop_map(|back| Move::Retry { back }),
    ];
    let world = prop_oneof![
        8 => (0u8..18, 1u8..4).prop_map(|(others, tier)| Move::Read { others, tier }),
        2 => (13u8..17).prop_map(|others| Move::ProposeOverBudget { others }),
        4 => prop_oneof![0i64..2_000, 5_000i64..40_000, 100_000i64..900_000].prop_map(|ms| Move::AdvanceTime { ms }),
        1 => any::<bool>().prop_map(|observer| Move::Takeover { observer }),
        1 => (-20_000i64..20_000).prop_map(|skew_ms| Move::ChangeLeader { skew_ms }),
        1 => (0i64..100_000).prop_map(|ms| Move::TickFromDeposedLeader { ms }),
        1 => Just(Move::Snapshot),
    ];
    let disaster = prop_oneof![
        2 => Just(Move::Backup),
        1 => Just(Move::Restore),
        4 => any::<bool>().prop_map(|waive| Move::CompleteRestore { waive }),
        1 => Just(Move::RestoreAfterLostClaims),
    ];
    prop_oneof![40 => ledger, 8 => people, 9 => leases, 16 => world, 2 => disaster]
}

/// Like [`arbitrary_move`], but one step in four concerns roles, holds, reverts or requests. The
/// rarest faults are found without these steps, which would only dilute their runs.
pub fn arbitrary_move_with_roles() -> impl Strategy<Value = Move> {
    let approver = || (0u8..3, 0u8..5);
    let roles = prop_oneof![
        2 => (0u8..3, 0u8..4, any::<bool>()).prop_map(|(user, role, limited)| RoleMove::Grant { user, role, limited }),
        2 => (0u8..4).prop_map(|which| RoleMove::Revoke { which }),
        6 => (prop::bool::weighted(0.7), approver(), approver())
            .prop_map(|(in_shop, first, second)| RoleMove::ApproveTwice { in_shop, approvers: [first, second] }),
        1 => any::<bool>().prop_map(|grant_role| RoleMove::SecondAdmin { grant_role }),
        2 => any::<bool>().prop_map(|by_sender| RoleMove::Confirm { by_sender }),
        3 => arbitrary_dashboard_is_stale().prop_map(|late| RoleMove::GrantAssist { late }),
        1 => Just(RoleMove::RevokeAssist),
        2 => arbitrary_dashboard_is_stale().prop_map(|late| RoleMove::RestoreAutonomy { late }),
        1 => Just(RoleMove::Elect),
    ];
    let holds = prop_oneof![
        3 => (0u8..5, 0u8..5).prop_map(|(kind, service)| Move::Secure { kind, service }),
        1 => (any::<u8>(), 1_000i64..200_000).prop_map(|(entry, ms)| Move::Hold { entry, ms }),
        1 => (0u8..5).prop_map(|service| Move::LiftHold { service }),
    ];
    let reverts = (0usize..4, 0u8..5, any::<bool>(), any::<bool>()).prop_map(
        |(sample, service, is_trusted, is_outdated)| Move::Revert {
            sample,
            service,
            is_trusted,
            is_outdated,
        },
    );
    let requests = (
        0u8..5,
        0u32..7,
        prop::bool::weighted(0.8),
        arbitrary_dashboard_is_stale(),
    )
        .prop_map(|(service, replicas, is_allowed, late)| Move::Request {
            service,
            replicas,
            is_allowed,
            late,
        });
    prop_oneof![24 => arbitrary_move(), 6 => roles.prop_map(Move::Role), 2 => holds, 1 => reverts, 1 => requests]
}

/// Like [`arbitrary_move`], but every second step concerns a general change or its plan.
pub fn arbitrary_move_with_plans() -> impl Strategy<Value = Move> {
    let changes =
        (0usize..4, prop::bool::weighted(0.3), 0u8..7).prop_map(|(workloads, creates, flaw)| {
            Move::Change {
                workloads,
                creates,
                flaw,
            }
        });
    let steps = (0u8..16, prop::bool::weighted(0.3))
        .prop_map(|(how, is_rolled_out)| Move::TakeStep { how, is_rolled_out });
    prop_oneof![5 => arbitrary_move(), 1 => changes, 4 => steps]
}

/// Returns the steps of one fixed run.
pub fn seeded_moves(seed: u8, moves: impl Strategy<Value = Move>, count: usize) -> Vec<Move> {
    let config = Config {
        failure_persistence: None,
        ..Config::default()
    };
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let tree =
        prop::collection::vec(moves, count).new_tree(&mut TestRunner::new_with_rng(config, rng));
    tree.unwrap().current()
}

/// Inserts a 100 ms pause before each step that posts cluster facts. Otherwise the checks would
/// compare actions permitted at the same instant with facts that they did not use.
pub fn insert_pauses_before_posting_facts(acts: Vec<Move>) -> Vec<Move> {
    let steps = acts.into_iter().flat_map(|act| {
        if matches!(
            act,
            Move::Read { .. }
                | Move::ProposeOverBudget { .. }
                | Move::Role(RoleMove::ApproveTwice { .. })
        ) {
            vec![Move::AdvanceTime { ms: 100 }, act]
        } else {
            vec![act]
        }
    });
    steps.collect()
}
