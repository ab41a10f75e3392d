use picket_core::coordination::LedgerEntry;
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_lab::eval::world::World;
use picket_loadtest::disturbance::Disturbance;
use picket_loadtest::scenario::Scenario;
use std::collections::BTreeSet;

/// Event time in which the only fault of the run occurs and a person denies the proposed actions.
const WATCHED_S: i64 = 600;
/// Time between two checks.
const LOOK_S: i64 = 5;

fn is_denied(entry: &LedgerEntry) -> bool {
    entry.state == EntryState::Denied && entry.violations.iter().any(|v| v.rule == LimitRule::DeniedByHuman)
}

/// Runs the whole pipeline with a person who denies every action.
#[tokio::test]
async fn a_denied_remedy_is_not_asked_for_again_and_its_incident_needs_a_person() {
    let retriever = tokio::task::spawn_blocking(picket::roles::agent::retriever).await.unwrap().unwrap();
    let mut world = World::new(Scenario::OneOom, 3, WATCHED_S, &Disturbance::default(), &retriever).await.unwrap();
    world.deny_everything().await.unwrap();
    let mut handed_over = BTreeSet::new();
    for _ in 0..WATCHED_S / LOOK_S {
        world.run(LOOK_S).await.unwrap();
        let needing = world.incidents().await.unwrap().into_iter().filter(|r| r.needs_person_since.is_some());
        handed_over.extend(needing.map(|r| r.incident.id));
    }
    let (_, seen, told) = world.finish().await.unwrap();
    let asked: Vec<_> = seen.ledger.iter().filter(|e| e.history.iter().any(|(_, state)| *state == EntryState::AwaitingApproval)).collect();
    assert!(!asked.is_empty() && asked.iter().all(|entry| is_denied(entry)), "{told}");
    let mut once = BTreeSet::new();
    for entry in asked {
        let (incident, action) = (&entry.proposal.incident, entry.work.action());
        assert!(once.insert((incident, &action.service, action.kind())), "asked again for {}\n{told}", action.sentence());
        // A proposal to save money pages nobody.
        let may_wait = entry.proposal.agent == AgentKind::FinOps;
        assert!(may_wait || handed_over.contains(incident), "{incident} goes on, and nobody is told\n{told}");
    }
}
