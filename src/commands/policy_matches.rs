//! Says what the selectors of a policy match now, so that a misspelt name does not go unnoticed.

use anyhow::Context as _;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::ServiceId;
use picket_core::policy::Policy;
use std::time::Duration;

/// Short, because `picket policy check` also works without a coordinator.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A failure here must not fail the command, which may already have made its change.
async fn read_or_note<T>(read: impl Future<Output = anyhow::Result<T>>) -> Option<T> {
    let answer = tokio::time::timeout(READ_TIMEOUT, read).await;
    match answer.context("the coordinator does not answer") {
        Ok(Ok(found)) => Some(found),
        Ok(Err(error)) | Err(error) => {
            eprintln!("note: cannot tell which workloads match now: {error}");
            None
        }
    }
}

/// Returns the workloads that the user may see, or prints why they are not known.
pub(super) async fn known_workloads(client: &CoordinatorClient) -> Option<Vec<ServiceId>> {
    read_or_note(async { Ok(client.workloads().await?) }).await
}

/// Prints what each entry with a selector matches. It uses stderr, because stdout may be a policy.
pub(super) async fn print(
    coordinator: impl FnOnce() -> anyhow::Result<CoordinatorClient>,
    policy: &Policy,
) {
    let names_no_place = policy.matched(&[]).is_empty();
    if names_no_place {
        return;
    }
    let read = async { Ok(coordinator()?.workloads().await?) };
    let Some(known) = read_or_note(read).await else {
        return;
    };
    // Reading a file prints these.
    let printed = Vec::from_iter(policy.warnings().iter().map(ToString::to_string));
    for (key, matched) in policy.matched(&known) {
        if !matched.workloads.is_empty() {
            eprintln!("{key} matches {}", matched.summary());
        }
        for warning in &matched.warnings {
            if !printed.contains(warning) {
                eprintln!("warning: {key}: {warning}");
            }
        }
    }
}
