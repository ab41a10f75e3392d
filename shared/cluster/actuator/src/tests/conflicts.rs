//! Writes that conflict with another change of their target.

use super::*;
use crate::write::WRITE_ATTEMPTS_MAX;

fn conflict_errors(count: usize) -> Vec<PortError> {
    let what = "Deployment shop/cart".to_owned();
    vec![PortError::Conflict { what }; count]
}

/// Carries out one permit. Returns the number of writes and the state of the entry.
async fn execute(world: &FakePorts, errors: Vec<PortError>) -> (usize, EntryState) {
    *world.write_errors.lock().unwrap() = errors;
    world.add_permit("act-1", "shop");
    world.step(&mut world.actuator()).await.unwrap();
    let calls = world.take_calls();
    let writes = calls.iter().filter(|call| call.starts_with("write"));
    (writes.count(), world.entry_state("act-1"))
}

#[tokio::test]
async fn writes_on_the_newest_version_after_status_updates() {
    let world = FakePorts::new();
    let result = execute(&world, conflict_errors(2)).await;
    assert_eq!(result, (3, EntryState::Observing));
    let report = world.ledger.entry("act-1").report;
    let Some(Report::Applied { receipt }) = report else {
        panic!("{report:?}")
    };
    assert_eq!(receipt.resource_version_before, "9");
}

#[tokio::test]
async fn limits_the_number_of_writes() {
    let result = execute(&FakePorts::new(), conflict_errors(WRITE_ATTEMPTS_MAX)).await;
    assert_eq!(result, (WRITE_ATTEMPTS_MAX, EntryState::Failed));
}

#[tokio::test]
async fn does_not_repeat_an_unanswered_write() {
    let timeout = PortError::Timeout {
        what: "write".into(),
    };
    let result = execute(&FakePorts::new(), vec![timeout]).await;
    assert_eq!(result, (1, EntryState::Failed));
}

#[tokio::test]
async fn does_not_write_to_a_changed_target() {
    let world = FakePorts {
        is_target_changed: true,
        ..FakePorts::new()
    };
    let result = execute(&world, conflict_errors(1)).await;
    assert_eq!(result, (1, EntryState::Failed));
}

#[tokio::test]
async fn does_not_write_again_after_failover_stop_or_deadline() {
    let events: [fn(&FakePorts); 4] = [
        |world| *actuator_epoch(&mut world.ledger.lock()) += 1,
        |world| world.ledger.lock().status.stop.epoch += 1,
        |world| world.advance_time_ms(22_001),
        // The clock goes back.
        |world| world.now_ms.store(0, Ordering::SeqCst),
    ];
    for (index, during_refresh) in events.into_iter().enumerate() {
        let world = FakePorts {
            during_refresh,
            ..FakePorts::new()
        };
        let (writes, _) = execute(&world, conflict_errors(1)).await;
        assert_eq!(writes, 1, "event {index}");
    }
}
