//! Tests when an actuator stops acting.

use super::*;
use futures::FutureExt as _;

#[tokio::test]
async fn closed_gate_lets_an_action_finish_and_no_other_begin() {
    let (world, mut actuator) = start();
    let gate = actuator.write_gate();
    let is_busy = gate.pass(async { gate.close() }).now_or_never();
    assert_eq!((is_busy, gate.close()), (Some(Some(true)), false));
    world.add_permit("act-1", "shop");
    world.step(&mut actuator).await.unwrap();
    assert_eq!(world.entry_state("act-1"), EntryState::Permitted);
}

#[tokio::test]
async fn notices_that_another_actuator_has_registered() {
    let world = FakePorts::new();
    let (mut first, mut second) = (world.actuator(), world.actuator());
    for _ in 0..2 {
        world.step(&mut first).await.unwrap();
        assert!(!first.is_displaced());
    }
    world.step(&mut second).await.unwrap();
    world.step(&mut first).await.unwrap();
    assert!(first.is_displaced() && !second.is_displaced());
}

#[tokio::test]
async fn refuses_the_lost_group_after_a_restore() {
    let (world, mut actuator) = start();
    world.ledger.lock().status.restore_epoch = 1;
    world.step(&mut actuator).await.unwrap();
    world.ledger.lock().status.restore_epoch = 0;
    world.add_permit("act-1", "shop");
    let error = world.step(&mut actuator).await.unwrap_err();
    assert!(error.to_string().contains("restore epoch 0"), "{error}");
    assert_eq!(world.entry_state("act-1"), EntryState::Permitted);
}
