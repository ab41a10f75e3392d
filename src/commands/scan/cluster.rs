//! Reads the objects of a cluster once.

use anyhow::bail;
use picket_inventory::{ClusterObjects, InventoryUpdate, Kind, KindAccess, LiveObjects};
use picket_kubernetes::{ApiObjects, ClusterWatcher};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Capacity of the update queue. A page of a list is one update and takes several megabytes.
const QUEUED_UPDATES_MAX: usize = 2;
/// Kinds that have not been read after this time are unknown.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Lists these kinds in `namespaces`, or in all namespaces if the list is empty.
///
/// # Errors
/// Returns an error if the server answers no request.
pub async fn read(
    server: &ApiObjects,
    kinds: &[Kind],
    namespaces: &[String],
) -> anyhow::Result<ClusterObjects> {
    let namespaces = Vec::from_iter(namespaces.iter().cloned().collect::<BTreeSet<_>>());
    let mut live = LiveObjects::new(kinds, &namespaces);
    let (sender, mut updates) = mpsc::channel(QUEUED_UPDATES_MAX);
    let _tasks = ClusterWatcher::new(server.clone(), namespaces).start(kinds, &sender);
    let until = Instant::now() + READ_TIMEOUT;
    let (mut answered, mut failure) = (BTreeSet::new(), None);
    while !live.has_all_answers()
        && let Ok(Some(update)) = timeout_at(until, updates.recv()).await
    {
        if let InventoryUpdate::Access {
            kind,
            namespace,
            access,
        } = &update
        {
            let list = (*kind, namespace.clone());
            match access {
                // A scan does not need the watch that follows a list.
                _ if answered.contains(&list) => continue,
                KindAccess::Lost { why } => failure = Some(why.clone()),
                _ => drop(answered.insert(list)),
            }
        }
        live.apply_update(&update);
    }
    if answered.is_empty() {
        bail!(failure.unwrap_or_else(|| format!("no answer within {} s", READ_TIMEOUT.as_secs())));
    }
    Ok(live.objects)
}
