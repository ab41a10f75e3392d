//! Permits that arrive again after their claim was granted.

use super::*;
use picket_core::ports::Journal as _;

fn repeat_permit(world: &FakePorts) {
    world.take_calls();
    let changes = &mut world.ledger.lock().changes;
    changes.push(changes[0].clone());
}

#[tokio::test]
async fn repeated_permit_changes_neither_target_nor_journal() {
    let what = "write".to_owned();
    for errors in [vec![], vec![PortError::Timeout { what }]] {
        let (world, mut actuator) = start();
        *world.write_errors.lock().unwrap() = errors;
        world.add_permit("act-1", "shop");
        world.step(&mut actuator).await.unwrap();
        let before = actuator.ports().journal.open_entries().await.unwrap();
        assert_eq!(before.len(), 1);

        repeat_permit(&world);
        world.step(&mut actuator).await.unwrap();
        assert_eq!(world.take_calls(), [""; 0]);
        let after = actuator.ports().journal.open_entries().await.unwrap();
        assert_eq!(after, before);
    }
}

#[tokio::test]
async fn repeated_permit_is_refused_after_its_claim_has_left_the_journal() {
    let (world, mut actuator) = start();
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    world.set_entry_state("act-1", EntryState::Settled);
    world.ledger.lock().status.backup_revision = u64::MAX;

    repeat_permit(&world);
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.take_calls(), ["read, locked", "claim, locked"]);
    assert_eq!(world.count_audit_records("claim_refused").await, 1);
}
