use crate::world::run;
use picket_lab::eval::world::RunSpec;
use picket_loadtest::report::score_run;
use picket_loadtest::scenario::Scenario;

/// Two runs have 32 faults in total. With only one run, the p95 would be the maximum.
const SEEDS: [u64; 2] = [1, 2];

#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn most_faults_of_the_demo_end_within_two_minutes() {
    let duration_s = Scenario::Demo.default_duration_s() as i64;
    let mut recoveries_s = Vec::new();
    for seed in SEEDS {
        let (truths, seen, _) = run(&RunSpec::new(Scenario::Demo, seed, duration_s)).await;
        let kinds = score_run(&truths, &seen).by_kind.into_values();
        recoveries_s.extend(kinds.flat_map(|kind| kind.ttr_s));
    }
    let fast = recoveries_s.iter().flatten().filter(|s| **s < 120.0);
    assert_eq!(recoveries_s.len(), 32);
    assert!(
        fast.count() * 100 >= recoveries_s.len() * 95,
        "{recoveries_s:?}"
    );
}
