use crate::world::{finish, was_asked};
use picket_built_in_agents::built_in_documents;
use picket_core::action::RemediationKind;
use picket_core::ids::AgentKind;
use picket_core::incident::IncidentStatus;
use picket_core::outcome::{Containment, Outcome};
use picket_core::severity::Severity;
use picket_diagnosis::Retriever;
use picket_lab::demo::Conflicts;
use picket_lab::eval::world::{RunSpec, SimulatedWorld};
use picket_loadtest::scenario::Scenario;
use std::sync::Arc;

#[tokio::test]
async fn containment_comes_first_and_the_other_agents_then_need_approval() {
    let retriever = Arc::new(Retriever::new(built_in_documents(), None).unwrap());
    let run_s = Scenario::Conflict.default_duration_s() as i64;
    let spec = RunSpec::new(Scenario::Conflict, 1, run_s);
    let mut world = SimulatedWorld::new(&spec, retriever).await.unwrap();
    let (mut conflicts, mut shown) = (Conflicts::default(), Vec::new());
    for _ in 0..run_s / 5 {
        world.run(5).await.unwrap();
        for record in world.mesh.incidents().await.unwrap() {
            shown.extend(conflicts.update(&record));
        }
    }
    let mut intrusions = world.mesh.incidents().await.unwrap();
    intrusions.retain(|record| record.incident.has_intrusion());
    let (_, mut seen, trace) = finish(world).await;
    let shown = shown.join("\n");
    println!("{trace}\n{shown}");
    assert!(shown.contains("3 agents want to change east-1/insights/batch-scorer"));

    let [intrusion] = &intrusions[..] else {
        panic!("{intrusions:?}");
    };
    assert_eq!(intrusion.incident.severity, Severity::Two);
    assert_eq!(intrusion.incident.status, IncidentStatus::Resolved);
    assert!(intrusion.trouble.as_ref().unwrap().has_paged);

    seen.ledger
        .retain(|entry| entry.work.action().service.name == "batch-scorer");
    let of_kind = |kind| {
        let mut entries = seen.ledger.iter();
        entries
            .find(|entry| entry.work.action().kind() == kind)
            .unwrap()
    };
    let quarantine = of_kind(RemediationKind::QuarantinePod).outcome.as_ref();
    assert_eq!(
        quarantine.and_then(Outcome::containment),
        Some(Containment::Isolated)
    );
    assert_eq!(
        of_kind(RemediationKind::SetMemoryLimit).helped(),
        Some(true)
    );
    for entry in &seen.ledger {
        let is_secops = entry.proposal.agent == AgentKind::SecOps;
        assert_eq!(was_asked(entry), !is_secops, "{entry:?}");
    }
}
