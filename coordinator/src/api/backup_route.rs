//! Route for downloading a backup of the whole state.

use super::error::Problem;
use super::openapi::{DocumentedRoute, OperationDoc};
use super::{Caller, Node, reads};
use crate::backup::{Backup, BackupMetadata};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use picket_core::access::{Permission, Target};
use picket_core::ids::Principal;
use picket_state_machine::snapshot;
use std::sync::Arc;

pub(super) const PATH: &str = "/v1/backup";
const CALL_NAME: &str = "backup";

pub(super) fn documented_routes() -> Vec<DocumentedRoute> {
    let operation = OperationDoc::get::<Vec<u8>>(
        "Downloads the whole state as a backup file. Requires an admin or the certificate `backup`.",
    )
    .with_binary_response();
    vec![DocumentedRoute {
        path: PATH,
        handler: get(download_backup),
        operation: operation.with_error_statuses(&[403, 429, 503]),
    }]
}

/// Returns the state as a backup file. The read is linearizable: the backup contains everything
/// committed before the call.
async fn download_backup(
    State(node): State<Arc<Node>>,
    Caller(principal): Caller,
) -> Result<Response, Problem> {
    let access = reads::begin_read(&node, &principal, CALL_NAME).await?;
    if principal != Principal::Backup && !access.may(Permission::Administer, &Target::mesh()) {
        return Err(Problem::forbidden(
            CALL_NAME,
            format!("{principal} may not take a backup: this requires an admin"),
        ));
    }
    let _permit = node
        .backing_up
        .try_acquire()
        .map_err(|_| Problem::too_many_calls(CALL_NAME))?;
    let state = node.machine.read(Clone::clone);
    let status = state.status();
    let taken = BackupMetadata {
        cluster_id: node.cluster_id.clone(),
        permit_key: hex::encode(node.signing_key.verifying_key().to_bytes()),
        taken_at: status.now,
        taken_by: principal.to_string(),
        node: node.id,
        revision: status.revision,
        restore_epoch: status.restore_epoch,
    };
    let packing = tokio::task::spawn_blocking(move || {
        Backup::new(taken, snapshot::write(&state, state.rule_level())?).to_bytes()
    });
    let packed = packing
        .await
        .map_err(|e| Problem::internal(CALL_NAME, e.to_string()))?;
    let bytes = packed.map_err(|e| Problem::internal(CALL_NAME, e.to_string()))?;
    tracing::info!(by = %principal, revision = status.revision, bytes = bytes.len(), "a backup was taken");
    Ok(([(CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}
