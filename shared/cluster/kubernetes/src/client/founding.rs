//! Records in a Lease who has founded a coordinator group. The Lease outlives the node's volume.

use super::api::{ApiObjects, percent_encode};
use super::error::CallKind;
use picket_core::ports::{PortError, PortResult};
use serde_json::json;

const JSON: &str = "application/json";

/// Creates the Lease unless it exists. Returns true if `founder` holds it, now or from before.
///
/// # Errors
/// Returns an error if the server refuses or does not answer.
pub async fn claim_founding(
    server: &ApiObjects,
    namespace: &str,
    name: &str,
    founder: &str,
) -> PortResult<bool> {
    let what = format!("Lease {namespace}/{name}");
    let namespace = percent_encode(namespace);
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases");
    let path = format!("{leases}/{}", percent_encode(name));
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name, "labels": {"app.kubernetes.io/part-of": "picket"}},
        "spec": {"holderIdentity": founder}});
    let body = lease.to_string().into_bytes();
    let created = server.call(what.clone(), CallKind::Write, "POST", leases, JSON, body);
    let stored = match created.await {
        Err(PortError::Conflict { .. }) => {
            let read = server.call(what, CallKind::Read, "GET", path, JSON, Vec::new());
            read.await?
        }
        created => created?,
    };
    Ok(stored["spec"]["holderIdentity"] == founder)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client_from_router;
    use axum::http::StatusCode;
    use axum::routing::{get, post};
    use axum::{Json, Router};
    use serde_json::Value;
    use std::sync::OnceLock;

    #[tokio::test]
    async fn only_the_first_founder_holds_the_lease() {
        const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/ops/leases";
        static STORED: OnceLock<Value> = OnceLock::new();
        async fn create(body: String) -> (StatusCode, Json<Value>) {
            let lease: Value = serde_json::from_str(&body).unwrap();
            if STORED.set(lease.clone()).is_ok() {
                return (StatusCode::CREATED, Json(lease));
            }
            let status = json!({"kind": "Status", "status": "Failure", "code": 409,
                "reason": "AlreadyExists", "message": "it exists"});
            (StatusCode::CONFLICT, Json(status))
        }
        let router = Router::new().route(LEASES, post(create)).route(
            &format!("{LEASES}/group"),
            get(async || Json(STORED.get().cloned())),
        );
        let server = ApiObjects::new(client_from_router(router, "token"), 10_000);
        for (founder, holds) in [("7", true), ("8", false), ("7", true)] {
            let claimed = claim_founding(&server, "ops", "group", founder).await;
            assert_eq!(claimed.unwrap(), holds, "{founder}");
        }
    }
}
