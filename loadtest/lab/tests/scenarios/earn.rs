use crate::world::{finish, start, time_of_state};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_lab::eval::world::{RunSpec, START};
use picket_loadtest::scenario::Scenario;

/// Runs the whole pipeline for 70 minutes of event time.
#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn agents_get_promoted_and_act_only_as_their_autonomy_allows() {
    let duration_s = Scenario::Earn.default_duration_s() as i64;
    let mut world = start(&RunSpec::new(Scenario::Earn, 1, duration_s)).await;
    world.run(duration_s).await.unwrap();
    let earned = world.adjudicator.autonomy_reports(1, START).await.unwrap();
    let (_, seen, _) = finish(world).await;
    assert_eq!(earned.len(), AgentKind::ALL.len());
    for one in &earned {
        println!("{one}");
        let steps: Vec<_> = one.steps.iter().map(|s| s.to).collect();
        assert_eq!(steps, [Phase::Assist, Phase::Autonomous], "{one}");
        assert!(
            one.episodes >= 100 && one.steps.iter().all(|s| s.because.contains("earned")),
            "{one:?}"
        );
        let [assist, autonomous] =
            [0, 1].map(|n| START.plus_ms((one.steps[n].at_s * 1000.0) as i64));
        let applied = |e: &&LedgerEntry| {
            e.proposal.agent == one.agent && time_of_state(e, EntryState::Claimed).is_some()
        };
        let acts: Vec<_> = seen.ledger.iter().filter(applied).collect();
        // The FinOps agent waits while a cluster has problems, and in this scenario it nearly
        // always has.
        assert!(
            !acts.is_empty() || one.agent == AgentKind::FinOps,
            "{} should have executed at least one action",
            one.agent
        );
        for act in acts {
            let claimed = time_of_state(act, EntryState::Claimed).unwrap();
            assert!(claimed >= assist, "{} acted in Observe: {act:?}", one.agent);
            assert!(
                claimed >= autonomous || time_of_state(act, EntryState::Approved).is_some(),
                "{} acted in Assist without approval: {act:?}",
                one.agent
            );
        }
    }
}
