//! What two people write at the same time, in a browser.

use crate::fake::{self, samples, scenes};
use picket_core::access::{AccessChange, Role};
use std::ffi::OsStr;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_lose_no_text_and_give_one_judgement() {
    let running = fake::start_dashboard_with_sign_in().await;
    for user in ["user:ada", "user:lee"] {
        let binding = scenes::binding(user, Role::Admin, &[]);
        scenes::change_access(&running, AccessChange::GrantRole { binding }).await;
    }
    let record = samples::with_diagnosis(samples::undiagnosed_incident("inc-1", "cart"), "");
    samples::publish_incident(&running.bus, &record).await;
    running.mesh.record().await;
    let variable = ("PICKET_WORKLOADS", "0");
    crate::run_script("texts.mjs", &running, OsStr::new(""), variable).await;
    running.shut_down().await;
}
