use super::*;

#[test]
fn useless_mitigation_is_no_diagnosis_and_may_be_followed_on_another_workload() {
    let offer = |action: &Action| {
        diagnosis(Verdict::Offer {
            cause: MITIGATION,
            action: action.clone(),
            reasons: Vec::new(),
        })
    };
    let mut entry = withdrawn_entry(LimitRule::NotNeeded, Some("kim"));
    let why = "it still fails".to_owned();
    (entry.state, entry.outcome) = (EntryState::Settled, Some(Outcome::NoEffect { why }));
    let (mut case, mut action) = (sample_case(), entry.work.action().clone());
    case.diagnosis = Some(offer(&action));
    case.apply_ledger_entry(&entry, Timestamp(60_000), 3);
    assert!(!case.names_cause() && case.is_diagnosis_due(Timestamp(60_000)));
    assert!(matches!(
        case.next_step(&offer(&action), CAUSES),
        NextStep::Exhausted(_)
    ));
    action.service.name = "db".into();
    assert_eq!(
        case.next_step(&offer(&action), CAUSES),
        NextStep::Propose(action)
    );
}

#[test]
fn guess_stays_an_offer_and_names_its_cause_once_carried_out() {
    let mut entry = withdrawn_entry(LimitRule::NotNeeded, Some("kim"));
    entry.state = EntryState::Observing;
    let verdict = Verdict::Offer {
        cause: Cause::LoadSurge,
        action: entry.work.action().clone(),
        reasons: vec![picket_core::approval::ApprovalReason::NamedByModels],
    };
    let mut case = sample_case();
    case.diagnosis = Some(diagnosis(verdict.clone()));
    assert_eq!(case.record().diagnosis.unwrap().named_cause(), None);
    case.apply_ledger_entry(&entry, Timestamp(60_000), 3);
    let shown = case.record().diagnosis.unwrap();
    assert_eq!(shown.verdict, verdict);
    assert_eq!(shown.named_cause().unwrap().0, Cause::LoadSurge);
}

#[test]
fn undone_action_is_not_reported_as_merely_useless() {
    let mut entry = withdrawn_entry(LimitRule::NotNeeded, Some("kim"));
    let why = "60 % of requests fail".to_owned();
    entry.state = EntryState::RolledBack;
    entry.outcome = Some(Outcome::Regressed { why: why.clone() });
    let diagnosis = surge_diagnosis();
    let mut case = sample_case();
    case.apply_ledger_entry(&entry, Timestamp(60_000), 3);
    let step = case.next_step(&diagnosis, CAUSES);
    assert!(matches!(step, NextStep::Exhausted(_)));
    case.record_diagnosis(diagnosis, &step, Timestamp(65_000));
    let undone = CaseDecision::Reached(EntryState::RolledBack, Some(why));
    assert_eq!(case.decision, Some(undone));
}
