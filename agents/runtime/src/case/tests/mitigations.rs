use super::*;

#[test]
fn useless_mitigation_is_no_diagnosis_and_may_be_followed_on_another_workload() {
    let offer = |action: &Action| {
        abstaining_diagnosis(Abstention::Offered {
            cause: MITIGATION,
            action: action.clone(),
            by_model: false,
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
