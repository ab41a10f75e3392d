//! A repair that waits in the ledger for a model, because its preview asks for no person.

use super::*;
use picket_core::approval::ApprovalReason;
use picket_core::coordination::LedgerEntry;
use picket_core::investigation::{
    Conclusion, Investigation, InvestigationEnd, OfferVerdict, PublishedInvestigation,
};
use picket_core::ledger::EntryState;
use picket_core::proposal::Work;

/// Holds the first proposal as the coordinator does after its preview.
fn holding() -> ScriptedCoordinator {
    ScriptedCoordinator::answering(|ledger, (.., command)| {
        match command {
            Command::Propose { mut proposal } => {
                let is_first = ledger.entries.is_empty();
                proposal.awaits_model = is_first;
                let action = proposal.action.clone();
                let id = format!("act-{}", ledger.entries.len()).into();
                let mut new = LedgerEntry::new(id, Work::Do { action }, *proposal);
                let mut decision = Decision::AwaitingApproval;
                new.state = EntryState::AwaitingApproval;
                if is_first {
                    decision = Decision::Queued { position: 0 };
                    new.state = EntryState::Queued;
                }
                let entry = new.id.clone();
                ledger.put(new, None);
                return Ok(Answer::Decided { entry, decision });
            }
            Command::Refresh { entry, .. } => {
                ledger.update(&entry, |held| held.state = EntryState::Permitted);
            }
            Command::Withdraw { entry, why, .. } => ledger.update(&entry, |held| {
                held.state = EntryState::Cancelled;
                held.violations = vec![Violation::new(LimitRule::NotNeeded, None, why)];
            }),
            other => panic!("unexpected command {other:?}"),
        }
        Ok(Answer::Done)
    })
}

#[tokio::test]
async fn only_a_warning_turns_a_previewed_repair_into_an_offer() {
    let broken = failing(vec![port_edit()], None);
    for (verdict, after_s, state) in [
        (None, 80, EntryState::Permitted),
        (Some(OfferVerdict::Helps), 55, EntryState::Permitted),
        (Some(OfferVerdict::Harms), 55, EntryState::Cancelled),
    ] {
        let coordinator = &holding();
        let mut mesh = Mesh::sre(coordinator);
        let record = mesh.run_until(40, &broken).await.unwrap();
        let held = coordinator.entry("act-0");
        assert!(held.awaits_model() && record.details().awaits_model);
        if verdict.is_some() {
            let found = PublishedInvestigation {
                incident: record.incident.id.clone(),
                services: vec![api()],
                investigation: Investigation {
                    offer: Some(held.work.action().clone()),
                    conclusion: Some(Conclusion {
                        offer: verdict,
                        ..Conclusion::default()
                    }),
                    end: InvestigationEnd::Answered,
                    ..Investigation::default()
                },
                earlier: Vec::new(),
                of_owner: None,
            };
            let topic = topics::INVESTIGATION.at(&found.incident);
            topic.put(&mesh.bus, &found).await.unwrap();
        }
        let record = mesh.run_until(after_s, &broken).await.unwrap();
        assert_eq!(coordinator.entry("act-0").state, state, "{verdict:?}");
        assert!(!record.details().awaits_model);
        let offers = coordinator.proposals().split_off(1);
        assert_eq!(offers.len(), usize::from(state == EntryState::Cancelled));
        for offer in offers {
            assert!(offer.approval_reasons.contains(&ApprovalReason::ModelWarns));
        }
    }
}
