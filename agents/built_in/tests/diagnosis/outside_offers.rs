//! Tests the ways in which an agent without mitigations asks for approval. The literals name every
//! field, as an outside agent's do, so a new field fails to compile here.

use super::*;
use picket_agent_runtime::AgentProfile;
use picket_agent_runtime::causes::{
    CauseProfile, DiagnosticSign, DiagnosticSignEvaluator, Lead, symptom_weights,
};
use picket_core::action::RemediationKind;
use picket_core::approval::ApprovalReason;
use picket_core::manifest::PriorityClass;
use picket_core::proposal::Proposal;

const STALE: Symptom = Symptom::named("stale_cache");
const DOUBT: &str = "the source may be down";
/// Its evidence makes it probable, but not probable enough to act.
const UNSURE: CauseProfile = CauseProfile {
    rows: &[symptom_weights(STALE, 4.0, -6.0)],
    key: &[&[DiagnosticSign::Shows(STALE)]],
    remedies: &[RemediationKind::RolloutRestart],
    size: |_| Some(Remediation::RolloutRestart),
    ..CauseProfile::new(
        Cause::named("stuck_refresh"),
        "a cache that is not refreshed",
    )
};
const DOUBTED: CauseProfile = CauseProfile {
    prior: 3.0,
    doubt: |_| Some(DOUBT.to_owned()),
    ..UNSURE
};
const SURE_LEAD: CauseProfile = CauseProfile {
    leads: &[lead::<false>],
    ..UNSURE
};
const DOUBTED_LEAD: CauseProfile = CauseProfile {
    leads: &[lead::<true>],
    ..UNSURE
};

fn lead<const HAS_DOUBT: bool>(_: &DiagnosticSignEvaluator<'_>) -> Option<Lead> {
    Some(Lead {
        clause: "cart no longer refreshes its cache".into(),
        evidence: vec!["the cache is 3 hours old".into()],
        act_from: timestamp_at_second(120),
        confidence: 0.97,
        doubt: HAS_DOUBT.then_some(DOUBT),
        advice: None,
    })
}

fn diagnose_with(causes: &'static [CauseProfile], now: i64) -> Diagnosis {
    let agent = AgentProfile {
        causes,
        runbooks: &[super::other_agent::RUNBOOK],
        ..AgentProfile::new(AgentKind::named("cache"), PriorityClass::Repair)
    };
    let scene = IncidentScene::new(now)
        .with_symptom("cart", STALE, 60)
        .degraded_since("cart", 60)
        .with_agent(agent.kind);
    scene.diagnose_by(&agent.engine(EngineSettings::default()).unwrap())
}

fn restart() -> Action {
    Action {
        service: service_id("cart"),
        remediation: Remediation::RolloutRestart,
    }
}

fn assert_offer(found: &Diagnosis, why: &str) {
    let offer = Verdict::Offer {
        cause: UNSURE.cause,
        action: restart(),
        reasons: vec![ApprovalReason::Doubt { why: why.into() }],
    };
    assert_eq!(found.verdict, offer, "{found:#?}");
}

#[test]
fn lead_names_its_cause_once_its_time_has_come() {
    assert_eq!(diagnose_with(&[SURE_LEAD], 90).verdict.remedy(), None);
    let verdict = diagnose_with(&[SURE_LEAD], 600).verdict;
    assert!(matches!(verdict, Verdict::Cause { .. }), "{verdict:?}");
    assert_eq!(verdict.remedy(), Some((UNSURE.cause, &restart())));
}

#[test]
fn doubt_makes_an_offer_and_is_told_to_the_approver() {
    for found in [
        diagnose_with(&[DOUBTED], 600),
        diagnose_with(&[DOUBTED_LEAD], 600),
    ] {
        assert_offer(&found, DOUBT);
        assert_says(&found, DOUBT);
    }
}

#[test]
fn unsure_cause_gets_no_offer() {
    assert_eq!(diagnose_with(&[UNSURE], 600).verdict.remedy(), None);
}

#[test]
fn proposal_literal_survives_the_wire() {
    let proposal = Proposal {
        id: "inc-1-1".into(),
        agent: AgentKind::named("cache"),
        incident: "inc-1".into(),
        cause: UNSURE.cause,
        severity: Severity::Two,
        confidence: 0.75,
        services_degraded: 1,
        symptoms: vec![STALE],
        action: restart(),
        evidence_echo: timestamp_at_second(600),
        replay: false,
        monthly_saving_usd: None,
        sentence: "The cache is stale.".into(),
        model: None,
        approval_reasons: vec![ApprovalReason::Doubt { why: DOUBT.into() }],
        awaits_model: false,
    };
    let sent = serde_json::to_string(&proposal).unwrap();
    assert_eq!(serde_json::from_str::<Proposal>(&sent).unwrap(), proposal);
}
