//! Says what the selectors of a policy match now, so that a misspelt name does not go unnoticed.

use anyhow::{Context as _, bail};
use picket_coordinator_client::CoordinatorClient;
use picket_core::freeze::Freeze;
use picket_core::ids::ServiceId;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::ports::PortError;
use picket_core::selector::Selector;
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

async fn read_workloads(client: &CoordinatorClient) -> anyhow::Result<Vec<ServiceId>> {
    match client.workloads().await {
        Err(PortError::NotFound { .. }) => bail!("the coordinator runs an earlier release"),
        answer => Ok(answer?),
    }
}

/// Returns the workloads that the user may see, or prints why they are not known.
pub(super) async fn known_workloads(client: &CoordinatorClient) -> Option<Vec<ServiceId>> {
    read_or_note(read_workloads(client)).await
}

/// Warns of the values that a group without selectors compares differently.
pub(super) fn warn_of_exact_comparison(place: &Selector) {
    for value in place.clusters.iter().chain(&place.namespaces) {
        if value.contains(|c: char| c == '*' || c.is_ascii_uppercase()) {
            eprintln!(
                "warning: until all coordinator nodes are upgraded, a freeze or cap for `{value}` \
                 protects only a name with exactly this spelling"
            );
        }
    }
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
    let read = async {
        let client = coordinator()?;
        if !client.policy_view().await?.knows_selectors {
            let capped = policy.caps.iter().map(PhaseCap::place);
            for place in capped.chain(policy.freezes.iter().map(Freeze::place)) {
                warn_of_exact_comparison(&place);
            }
        }
        read_workloads(&client).await
    };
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
