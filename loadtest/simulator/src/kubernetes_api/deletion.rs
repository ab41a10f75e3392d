//! Deletes an object, if it meets the request's preconditions.

use super::server::{WriteRequest, get_object, object_key, parse_json_body};
use super::status::{Status, status_details};
use crate::store::{ObjectStore, StoreError};
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};

impl WriteRequest<'_> {
    pub(super) fn delete(&self, store: &mut ObjectStore, body: &[u8]) -> Result<Response, Status> {
        let (resource, key) = (self.place.resource, object_key(self.place));
        let options = if body.is_empty() {
            Value::Null
        } else {
            parse_json_body(body)?
        };
        // A real server ignores the query if the body has options.
        let request = WriteRequest {
            dry_run: match &options {
                Value::Null => self.dry_run,
                options => options["dryRun"][0] == "All",
            },
            ..self.clone()
        };
        let old = get_object(store, self.place)?;
        for field in ["uid", "resourceVersion"] {
            let current = old["metadata"][field].as_str().unwrap_or_default();
            if let Some(requested) = options["preconditions"][field].as_str()
                && requested != current
            {
                let conflict = StoreError::Conflict {
                    key,
                    current: current.to_owned(),
                    requested: requested.to_owned(),
                };
                return Err(Status::from_store_error(resource, conflict));
            }
        }
        request.admit(store, "DELETE", &key.name, Some(&old), None)?;
        if !request.dry_run {
            let deleted = store.delete(&key, None);
            deleted.map_err(|error| Status::from_store_error(resource, error))?;
        }
        let mut details = status_details(resource.group, resource.plural, Some(&key.name));
        details["uid"] = old["metadata"]["uid"].clone();
        let done = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details});
        Ok(axum::Json(done).into_response())
    }
}
