use super::*;

#[test]
fn only_crashes_and_harm_to_half_the_requests_are_severe() {
    for (kind, is_severe) in [
        (FaultKind::CrashLoop, true),
        (FaultKind::LatencySpike, true),
        // The service is five times slower, but so fast that few requests are late.
        (FaultKind::BadDeployment, false),
        (FaultKind::BadFeatureFlag, false),
    ] {
        let mut cluster = cluster_with(fault_plan(kind, "search"));
        advance_to(&mut cluster, 60);
        let truth = single_truth_record(&cluster);
        assert_eq!(truth.is_severe, is_severe, "{kind:?}");
    }
}
