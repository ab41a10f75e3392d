//! Simulates writers other than Picket: users who deploy and edit workloads, and a GitOps
//! controller that reverts changes.

use crate::site::SimClusterEnvironment;
use picket_coordinator_simulation::SimEvent;
use picket_coordinator_simulation::client::Client;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_kubernetes::ACTION_ID;
use picket_loadtest::store::ObjectKey;
use rand::RngExt as _;
use serde_json::{Value, json};
use std::sync::Arc;

pub async fn run(mut client: Client, site: Arc<SimClusterEnvironment>) {
    let world = client.world().clone();
    let services = site.cluster().service_ids();
    let of_repository: Vec<Value> = services
        .iter()
        .map(|s| {
            site.cluster()
                .store
                .get(&deployment_key(&s.namespace, &s.name))
                .map(|o| o["spec"].clone())
                .unwrap_or_default()
        })
        .collect();
    while !world.callers_must_finish() {
        client.pause(400, 6_000).await;
        if world.history().healed_ms.is_some() {
            continue;
        }
        // Sometimes pick a service with an action in progress.
        let wanted = if client.rng.random_bool(0.3) {
            service_in_progress(&mut client).await
        } else {
            None
        };
        let n = wanted
            .and_then(|wanted| services.iter().position(|s| *s == wanted))
            .unwrap_or_else(|| client.rng.random_range(0..services.len()));
        let target = deployment_key(&services[n].namespace, &services[n].name);
        let (kind, draw) = (
            client.rng.random_range(0..8),
            client.rng.random_range(0..1_000_000),
        );
        let heals = kind == 7;
        let mut cluster = site.cluster();
        let is_ours = |object: &Value| object["metadata"]["annotations"][ACTION_ID].is_string();
        if heals
            && !cluster
                .store
                .get(&target)
                .is_some_and(|object| is_ours(object))
        {
            continue;
        }
        cluster.store.update(&target, |object| match kind {
            // Set a label that has no effect except to change the object's version.
            0..=3 => object["metadata"]["labels"]["team.example/note"] = json!(format!("n{draw}")),
            4 | 5 => object["spec"]["replicas"] = json!(2 + draw % 3),
            6 => {
                object["spec"]["template"]["metadata"]["annotations"]["team.example/edited"] =
                    json!(draw.to_string())
            }
            _ => object["spec"] = of_repository[n].clone(),
        });
        drop(cluster);
        world.trace(format_args!("another writer changes {target}, kind {kind}"));
        world.history().count_event(SimEvent::ForeignChange);
    }
}

/// Returns a service with a permitted or claimed action.
async fn service_in_progress(client: &mut Client) -> Option<ServiceId> {
    let entries = client.read_entries(0).await.ok()?;
    let entry = entries
        .into_iter()
        .find(|e| matches!(e.state, EntryState::Permitted | EntryState::Claimed))?;
    Some(entry.work.action().service.clone())
}

/// Changes a label without effect. This still changes the object's version.
pub fn touch_label(site: &SimClusterEnvironment, service: &ServiceId, text: &str) {
    let text = json!(text);
    site.cluster().store.update(
        &deployment_key(&service.namespace, &service.name),
        |object| {
            object["metadata"]["labels"]["team.example/note"] = text;
        },
    );
}

fn deployment_key(namespace: &str, name: &str) -> ObjectKey {
    ObjectKey::new("apps/v1", "Deployment", namespace, name)
}
