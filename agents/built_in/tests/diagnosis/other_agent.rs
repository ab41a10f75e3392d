//! Tests an agent that is not built in, and the manifests that profiles give.

use super::*;
use picket_agent_runtime::causes::{
    CauseProfile, DECISIVE_WEIGHT, DiagnosticSign, STRONG_WEIGHT, symptom_weights,
};
use picket_agent_runtime::{AgentProfile, Runbook, catalogue_of};
use picket_built_in_agents::built_in_profiles;
use picket_core::action::RemediationKind;
use picket_core::manifest::AgentManifest;
use picket_core::quarantine::with_containment;
use picket_core::requests::with_set_requests;
use picket_core::revert::with_revert_change;

const STALE_CACHE: Symptom = Symptom::named("stale_cache");

const CAUSE: CauseProfile = CauseProfile {
    clause: |name| format!("{name} no longer refreshes its cache"),
    rows: &[symptom_weights(
        STALE_CACHE,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[DiagnosticSign::Shows(STALE_CACHE)]],
    remedies: &[RemediationKind::RolloutRestart],
    size: |_| Some(Remediation::RolloutRestart),
    ..CauseProfile::new(
        Cause::named("stuck_refresh"),
        "a cache that is not refreshed",
    )
};

pub(super) const RUNBOOK: Runbook = Runbook {
    id: "stuck-refresh",
    text: "---\ntitle: A stale cache\ncause: stuck_refresh\nremedies: [rollout_restart]\n---\n\
           The cache is not refreshed. Restart the workload.\n",
};

fn cache_agent() -> AgentProfile {
    let [sre, ..] = built_in_profiles();
    AgentProfile {
        kind: AgentKind::named("cache"),
        causes: &[CAUSE],
        runbooks: &[RUNBOOK],
        ..sre
    }
}

/// A scene without any telemetry.
fn stale_cache_scene() -> IncidentScene {
    let mut scene = IncidentScene::new(120)
        .with_symptom("cart", STALE_CACHE, 120)
        .edit_last_anomaly(|a| a.series = "the cache is 3 hours old".into())
        .with_agent(cache_agent().kind);
    scene.context.readings.clear();
    scene
}

fn diagnose_as(agent: &AgentProfile, scene: &IncidentScene) -> Diagnosis {
    scene.diagnose_by(&agent.engine(EngineSettings::default()).unwrap())
}

#[test]
fn named_cause_is_diagnosed_with_its_remedy() {
    let diagnosis = diagnose_as(&cache_agent(), &stale_cache_scene());
    let (cause, action) = diagnosis.verdict.remedy().expect(&diagnosis.sentence);
    assert!(cache_agent().manifest().allows(cause, action.kind()));
    assert_eq!(
        diagnosis.sentence,
        format!(
            "cart deviates (stale cache) because cart no longer refreshes its cache (the cache is \
             3 hours old). Proposed fix: {}.",
            action.sentence()
        )
    );
    assert_eq!((cause, diagnosis.confidence), (CAUSE.cause, 0.99));
}

#[test]
fn named_cause_needs_its_symptom_and_a_runbook() {
    let other = IncidentScene::new(120).with_symptom("cart", Symptom::named("other"), 120);
    assert_eq!(diagnose_as(&cache_agent(), &other).ranking, []);
    assert_eq!(
        stale_cache_scene().expect_abstention(),
        Abstention::UnknownCause
    );
    let unsupported = AgentProfile {
        runbooks: &[],
        ..cache_agent()
    };
    let diagnosis = diagnose_as(&unsupported, &stale_cache_scene());
    assert_says(&diagnosis, "no runbook that was found supports");
}

#[test]
fn unknown_or_repeated_cause_is_refused() {
    let without_cause = AgentProfile {
        causes: &[],
        ..cache_agent()
    };
    let error = without_cause.engine(EngineSettings::default()).unwrap_err();
    let expected = "stuck-refresh, line 3: `stuck_refresh` is not in";
    assert!(error.to_string().contains(expected), "{error}");
    let error = catalogue_of(&[cache_agent(), cache_agent()]).unwrap_err();
    let expected = "two causes have the name stuck_refresh";
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn built_in_manifests_allow_what_the_coordinator_allows_from_the_start() {
    for profile in built_in_profiles() {
        let own = profile.manifest();
        let first = AgentManifest::built_in(profile.kind).unwrap();
        let first = with_revert_change(with_containment(with_set_requests(first)));
        assert_eq!(own.check(), Ok(()));
        let first = first.with_built_in_mitigations().with_changes();
        assert_eq!(own.mitigations, first.mitigations);
        assert_eq!((own.priority, own.causes), (first.priority, first.causes));
    }
}
