//! Reads the object of an operator whose change is a suspect, to name the field that caused it.

use crate::ApiObjects;
use picket_core::change::{ChangedObject, ObjectChange, Suspect, WayBack};
use picket_core::owner::ManagingTool;
use picket_core::time::Timestamp;
use picket_inventory::suspects::way_through_operator;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// An upgrade of an operator may change all its workloads at once.
const CHANGES_MAX: usize = 256;

/// The way back for each recent change of an operator. The objects themselves are not kept.
#[derive(Default)]
pub(super) struct OperatorObjects(BTreeMap<(Timestamp, ChangedObject), Arc<OnceLock<WayBack>>>);

impl OperatorObjects {
    /// Improves the ways back whose objects were read, and starts to read the others. A slow answer
    /// must not delay the observer's reports, so it counts only from the next call.
    pub fn refine(&mut self, objects: &ApiObjects, suspects: &mut [Suspect]) {
        for suspect in suspects {
            let change = &suspect.change;
            if !matches!(change.tool, Some(ManagingTool::Operator { .. })) {
                continue;
            }
            let key = (change.at, change.object.clone());
            if let Some(found) = self.0.get(&key) {
                if let Some(way_back) = found.get() {
                    suspect.way_back = way_back.clone();
                }
                continue;
            }
            if self.0.len() >= CHANGES_MAX {
                if self.0.keys().next().is_some_and(|oldest| key < *oldest) {
                    continue;
                }
                self.0.pop_first();
            }
            let found = self.0.entry(key).or_default().clone();
            let (objects, change) = (objects.clone(), change.clone());
            tokio::spawn(async move {
                if let Some(way_back) = read_way_back(&objects, &change).await {
                    found.get_or_init(|| way_back);
                }
            });
        }
    }
}

async fn read_way_back(objects: &ApiObjects, change: &ObjectChange) -> Option<WayBack> {
    let Some(ManagingTool::Operator {
        kind,
        name,
        api_version: Some(version),
    }) = &change.tool
    else {
        return None;
    };
    let namespace = &change.object.namespace;
    match objects
        .custom_resource(version, kind, namespace, name)
        .await
    {
        Ok(owner) => way_through_operator(change, Some(&owner)),
        // Picket's own role has no right to it.
        Err(error) => {
            tracing::debug!(%error, kind, name, "cannot read the object of an operator");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::StatusCode;
    use axum::routing::get;
    use axum::{Json, Router};
    use serde_json::json;

    fn suspect() -> Suspect {
        let image = json!({"path": [{"key": "spec"}, {"key": "image"}],
            "before": {"json": "\"ledger:3.0\""}, "after": {"json": "\"ledger:3.1\""}});
        let tool = json!({"kind": "Proxy", "name": "main", "api_version": "pay.example.com/v1"});
        let change = json!({
            "object": {"kind": "Deployment", "namespace": "pay", "name": "ledger", "uid": "u"},
            "change_type": "edited", "at": 0, "tool": {"operator": tool}, "fields": [image]});
        let suspect = json!({"change": change, "workload": "east/pay/ledger", "why": "",
            "way_back": {"through_owner": {"step": "", "command": ""}}});
        serde_json::from_value(suspect).unwrap()
    }

    fn server(status: StatusCode) -> ApiObjects {
        let resources = json!({"resources": [
            {"name": "proxies/status", "kind": "Proxy", "namespaced": true},
            {"name": "proxies", "kind": "Proxy", "namespaced": true}]});
        let owner = (status, Json(json!({"spec": {"version": "3.1"}})));
        let router = Router::new()
            .route("/apis/pay.example.com/v1", get(Json(resources)))
            .route(
                "/apis/pay.example.com/v1/namespaces/pay/proxies/main",
                get(owner),
            );
        ApiObjects::new(crate::client_from_router(router, "t"), 30_000)
    }

    #[tokio::test]
    async fn names_the_field_once_the_owner_was_read() {
        let (objects, mut known) = (server(StatusCode::OK), OperatorObjects::default());
        let mut suspects = [suspect()];
        let refined = async {
            while suspects[0] == suspect() {
                known.refine(&objects, &mut suspects);
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(30), refined)
            .await
            .unwrap();
        let step = suspects[0].next_step(Timestamp(0));
        assert!(step.contains("set spec.version back to 3.0"), "{step}");
        let refused = server(StatusCode::FORBIDDEN);
        assert_eq!(read_way_back(&refused, &suspect().change).await, None);
    }
}
