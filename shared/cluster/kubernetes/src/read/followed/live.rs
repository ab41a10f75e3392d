//! Lists the objects of one namespace on demand. The watches keep too little of them for the tools.

use super::{ChangeSink, ClusterMirror, WatchingReader, lock_mirror};
use crate::ApiObjects;
use crate::client::objects::{Kind, VersionedStore as _};
use picket_core::ports::{PortError, PortResult, Task};
use picket_core::time::Timestamp;
use picket_inventory::History;
use picket_inventory::live::LiveSource;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

struct LiveLists {
    mirror: Arc<Mutex<ClusterMirror>>,
    objects: ApiObjects,
    /// Empty for all.
    namespaces: Vec<String>,
}

impl WatchingReader {
    #[must_use]
    pub fn live_source(&self) -> Arc<dyn LiveSource> {
        Arc::new(LiveLists {
            mirror: self.mirror.clone(),
            objects: self.lists.objects().clone(),
            namespaces: self.lists.allowed_namespaces().to_vec(),
        })
    }
}

impl ChangeSink {
    /// Starts a history with this `history.config_map_namespaces`. Call it before the first update.
    pub fn opt_in(&self, namespaces: BTreeSet<String>) {
        lock_mirror(&self.0).continue_history(History::new([0; 32], namespaces), None);
    }
}

impl LiveSource for LiveLists {
    fn list(&self, kind: Kind, namespace: &str) -> Task<PortResult<Vec<Value>>> {
        let (mut objects, namespace) = (self.objects.clone(), namespace.to_owned());
        objects.reads_content = kind == Kind::ConfigMap && self.has_opted_in(&namespace);
        // The name becomes a part of a path, in which an empty one means all namespaces.
        let is_watched = !namespace.is_empty()
            && namespace
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '-')
            && (self.namespaces.is_empty() || self.namespaces.contains(&namespace));
        Box::pin(async move {
            if !is_watched {
                let why = "the observer does not watch this namespace";
                return Err(PortError::refused(
                    format!("list of {}", kind.plural()),
                    why,
                ));
            }
            objects.list(kind, Some(&namespace)).await
        })
    }

    fn has_opted_in(&self, namespace: &str) -> bool {
        let mirror = lock_mirror(&self.mirror);
        mirror.history().config_map_namespaces.contains(namespace)
    }

    fn config_edits(&self, namespace: &str) -> Vec<(Timestamp, String)> {
        lock_mirror(&self.mirror).history().config_edits(namespace)
    }

    fn spawn(&self, task: Task<()>) {
        tokio::spawn(task);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KubernetesReader, client_from_router};
    use axum::{Json, Router};
    use picket_core::ids::ServiceId;
    use picket_inventory::InventoryUpdate;
    use serde_json::json;

    #[tokio::test]
    async fn tools_reach_the_pods_of_a_job_and_only_watched_namespaces() {
        let router = Router::new().fallback(async || Json(json!({ "items": [] })));
        let api = ApiObjects::new(client_from_router(router, ""), 2_000);
        let lists =
            KubernetesReader::new("east".into(), api).limited_to_namespaces(vec!["shop".into()]);
        let (reader, changes) = WatchingReader::without_watches(lists);
        for (namespace, is_listed) in [("shop", true), ("bank", false), ("", false)] {
            let listed = reader.live_source().list(Kind::Job, namespace).await;
            assert_eq!(listed.is_ok(), is_listed, "{namespace}");
        }
        let pod = |namespace: &str| {
            let owner = json!({ "kind": "Job", "name": "migrate", "controller": true });
            let status = json!({
                "name": "app", "state": { "running": {} },
                "lastState": { "terminated": { "exitCode": 3 } },
            });
            json!({
                "metadata": { "namespace": namespace, "name": "migrate-x", "ownerReferences": [owner] },
                "status": { "containerStatuses": [status] },
            })
        };
        let (kind, objects) = (Kind::Pod, vec![pod("shop"), pod("bank")]);
        changes.apply_update(InventoryUpdate::Put { kind, objects });
        for name in ["Job/migrate", "migrate", "migrate-x"] {
            let job = ServiceId::new("east", "shop", name);
            let runs = reader.log_source().runs(&job, Timestamp(0)).into_iter();
            let ends = runs.map(|run| run.end.map(|end| (end.exit_code, end.is_previous)));
            assert_eq!(Vec::from_iter(ends), [Some((3, true)), None], "{name}");
        }
    }
}
