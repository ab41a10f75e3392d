//! A model's warning that arrives after the card was posted.

use super::*;
use picket_core::investigation::{Conclusion, Investigation, OfferVerdict, PublishedInvestigation};

fn publish(buttons: &Buttons, verdict: OfferVerdict) {
    let action = buttons.entry.work.action();
    let found = PublishedInvestigation {
        incident: buttons.entry.proposal.incident.clone(),
        services: vec![action.service.clone()],
        investigation: Investigation {
            offer: Some(action.clone()),
            conclusion: Some(Conclusion {
                offer: Some(verdict),
                ..Conclusion::default()
            }),
            ..Investigation::default()
        },
        earlier: Vec::new(),
        of_owner: None,
    };
    let all = &buttons.surroundings;
    all.send_modify(|all| all.add_investigation(found));
}

#[tokio::test]
async fn each_graver_warning_asks_the_approver_again() {
    let mut buttons = Buttons::new().await;
    for verdict in [OfferVerdict::Useless, OfferVerdict::Harms] {
        publish(&buttons, verdict);
        buttons.message = buttons.click("U1KIM", APPROVE).await;
        assert_ephemeral(&buttons.message, verdict.sentence());
        check_body(&buttons.message);
        assert!(buttons.ledger.commands().is_empty());
    }
    buttons.click("U1KIM", APPROVE).await;
    assert_eq!(buttons.state(), EntryState::Approved);
}

#[tokio::test]
async fn agreement_and_denial_ask_nothing() {
    for (verdict, button, state) in [
        (OfferVerdict::Helps, APPROVE, EntryState::Approved),
        (OfferVerdict::Harms, DENY, EntryState::Denied),
    ] {
        let buttons = Buttons::new().await;
        publish(&buttons, verdict);
        buttons.click("U1KIM", button).await;
        assert_eq!(buttons.state(), state);
    }
}
