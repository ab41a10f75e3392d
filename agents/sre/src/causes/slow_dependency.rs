//! A dependency is slow or failing, so the fault is in another service.

use picket_agent_runtime::causes::DiagnosticSign::{
    CalleeUnhealthy, CallersSlow, FirstToShow, KnownPeer, MeasuresRequests, OwnResourceProblem,
    RolloutRecent, SpreadUnrelated, TrafficAbove,
};
use picket_agent_runtime::causes::{
    CONFUSABLE_PRIOR_LOG_ODDS, CauseProfile, DECISIVE_WEIGHT, MODERATE_WEIGHT, STRONG_WEIGHT,
    WEAK_WEIGHT, ZERO_WEIGHT, sign_weights,
};
use picket_core::cause::Cause;

pub(super) const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name}, which it depends on, is slow"),
    prior: CONFUSABLE_PRIOR_LOG_ODDS,
    rows: &[
        sign_weights(
            CallersSlow,
            STRONG_WEIGHT + MODERATE_WEIGHT + WEAK_WEIGHT,
            -DECISIVE_WEIGHT,
        ),
        // This cause applies only to services without request metrics. If a service's metrics
        // showed it to be fast, the network would be at fault. If they showed it to be slow, the
        // reason for that would still be unknown.
        sign_weights(
            MeasuresRequests,
            -DECISIVE_WEIGHT - STRONG_WEIGHT,
            ZERO_WEIGHT,
        ),
        // A problem of the service itself is a better explanation.
        sign_weights(OwnResourceProblem, -STRONG_WEIGHT, MODERATE_WEIGHT),
        sign_weights(CalleeUnhealthy, -STRONG_WEIGHT, ZERO_WEIGHT),
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(RolloutRecent, -STRONG_WEIGHT, WEAK_WEIGHT),
        // Picket does not blame external services.
        sign_weights(KnownPeer, WEAK_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(SpreadUnrelated, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[&[CallersSlow], &[KnownPeer]],
    standalone: false,
    clause_about_itself: Some("calls to it are slow"),
    left_to_person: |service, _, _| {
        let name = &service.name;
        Some(format!(
            "the fault is in {name} or in the network path to it"
        ))
    },
    phrases: &[
        "slow dependency",
        "slow upstream",
        "upstream is slow",
        "dependency is slow",
    ],
    phrase_rank: 9,
    ..CauseProfile::new(Cause::SlowDependency, "a slow dependency")
};
