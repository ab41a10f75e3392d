//! Callers of a store that is or was down, to which only their errors tie them.

use super::comparisons::{TIMING_OUT, WELL, failing, pod};
use super::*;
use picket_core::action::RemediationKind::RolloutRestart;
use picket_core::clues::ErrorKind;
use picket_core::pods::WorkloadPods;

const NO_SERVERS: &str = "no reachable servers";

/// No span shows whom `pricing` calls.
fn failing_with(error: &str) -> IncidentScene {
    let mut scene = failing(800, &[pod("a", 0, WELL, TIMING_OUT)])
        .with_error("pricing", ErrorKind::Other, error)
        .edit_readings("pricing", |known| {
            known.wiring.get_or_insert_default().running_since = Some(timestamp_at_second(0));
        });
    scene.context.graph = Arc::default();
    scene
}

#[test]
fn failure_begins_at_the_store_and_its_caller_keeps_its_pods() {
    for error in [
        NO_SERVERS,
        "connection refused",
        "connect: no route to host",
    ] {
        let mut pods = WorkloadPods {
            desired: 1,
            ..WorkloadPods::default()
        };
        pods.current.total = 1;
        let scene = failing_with(error)
            .edit_clues("pricing", |c| c.unseen_callee = Some(service_id("db")))
            .edit_clues("db", |c| c.down_since = Some(timestamp_at_second(595)))
            .edit_readings("db", |known| known.pods = Some(pods));
        let incident = Incident {
            service: service_id("db"),
            services: ["db", "pricing"].map(service_id).into(),
            ..scene.incident()
        };
        let engine = engine_with(RETRIEVER.clone());
        let diagnosis = engine.diagnose_sync(&incident, &scene.context).unwrap();
        assert_eq!(diagnosis.verdict.remedy(), None, "{error}");
        assert_says(&diagnosis, "The failure begins at db");
    }
}

#[test]
fn caller_that_still_cannot_connect_once_the_store_is_back_gets_a_restart() {
    let outlasting = |error| {
        failing_with(error).edit_clues("pricing", |c| c.returned_callee = Some(service_id("db")))
    };
    assert_eq!(failing_with("connection refused").remedy(), None);
    for error in [NO_SERVERS, "connection refused"] {
        outlasting(error).assert_offers("pricing", RolloutRestart);
    }
    let denied = outlasting("permission denied for table items");
    assert_eq!(denied.remedy(), None);
}
