//! A model's warning that arrives after the card was posted.

use super::*;
use picket_core::investigation::{Conclusion, Investigation, OfferVerdict, PublishedInvestigation};

fn publish(fixture: &ButtonServerFixture, verdict: OfferVerdict) {
    let action = fixture.entry.work.action();
    let found = PublishedInvestigation {
        incident: fixture.entry.proposal.incident.clone(),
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
    };
    let all = &fixture.surroundings;
    all.send_modify(|all| all.add_investigation(found));
}

#[tokio::test]
async fn each_graver_warning_asks_the_approver_again() {
    let mut fixture = ButtonServerFixture::new().await;
    for (verdict, ts) in [
        (OfferVerdict::Useless, "1760000000.000100"),
        (OfferVerdict::Harms, "1760000000.000200"),
    ] {
        publish(&fixture, verdict);
        let asked = fixture.click_and_wait("U1KIM", "picket_approve", ts).await;
        assert_ephemeral(&asked, verdict.sentence());
        check_body(&asked.body);
        assert!(fixture.ledger.commands().is_empty());
        fixture.blocks = asked.body["blocks"].clone();
    }
    fixture
        .click_and_wait("U1KIM", "picket_approve", "1760000000.000300")
        .await;
    assert_eq!(fixture.ledger.entry("act-7").state, EntryState::Approved);
}

#[tokio::test]
async fn agreement_and_denial_ask_nothing() {
    for (verdict, button, state) in [
        (OfferVerdict::Helps, "picket_approve", EntryState::Approved),
        (OfferVerdict::Harms, "picket_deny", EntryState::Denied),
    ] {
        let fixture = ButtonServerFixture::new().await;
        publish(&fixture, verdict);
        fixture
            .click_and_wait("U1KIM", button, "1760000000.000100")
            .await;
        assert_eq!(fixture.ledger.entry("act-7").state, state);
    }
}
