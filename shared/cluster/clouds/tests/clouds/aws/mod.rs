//! Tests with ECS services and Auto Scaling groups on a real `moto` server, behind a proxy that
//! refuses what AWS would refuse.

mod crashes;
mod fixture;
mod keys;
mod moto;
mod proxy;
mod races;
mod refusals;
mod s3;
mod service_behaviour;

use fixture::{ACTION_KINDS, MockAws};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs python"]
async fn passes_executor_conformance_suite() {
    let cloud = MockAws::start().await;
    for kind in ACTION_KINDS {
        picket_executor_conformance::run_suite(|| cloud.fixture(kind)).await;
    }
}
