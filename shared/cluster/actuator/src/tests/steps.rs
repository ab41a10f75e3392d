//! Tests what the actuator does for one step of a plan.

use super::*;
use picket_core::preview::Preview;

#[tokio::test]
async fn change_without_a_previewed_digest_is_withdrawn_under_its_plan() {
    for preview in [None, Some(Box::<Preview>::default())] {
        let (world, mut actuator) = start();
        let mut body = permit("act-1-01", "shop").body;
        let mut action = body.work.action().clone();
        action.remediation = Remediation::Change { steps: Vec::new() };
        body.work = Work::Do { action };
        body.digest = body.work.digest();
        let permit = Permit::sign(body, &signing_key());
        let entry = LedgerEntry {
            step_of: Some("act-1".into()),
            preview,
            ..permitted_entry(&permit)
        };
        world.ledger.lock().put(entry, Some(permit));
        world.steps(&mut actuator, 3).await;
        assert_eq!(world.entry_state("act-1-01"), EntryState::Cancelled);
        let records = world.audit.read(1, 10).await.unwrap();
        assert_eq!(records[0].entry.detail["step_of"], "act-1");
        assert!(actuator.plans.is_empty());
    }
}
