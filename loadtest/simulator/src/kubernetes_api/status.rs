//! Builds the `Status` objects with which a Kubernetes API server reports errors.

use super::resource::{Resource, ResourcePath};
use crate::store::StoreError;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Status {
    pub code: u16,
    pub reason: &'static str,
    pub message: String,
    pub details: Option<Value>,
}

/// Returns the `details` of a status, omitting empty fields.
pub(super) fn status_details(group: &str, kind: &str, name: Option<&str>) -> Value {
    let fields = [
        ("name", name.unwrap_or_default()),
        ("group", group),
        ("kind", kind),
    ];
    fields
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .map(|(field, text)| (field.to_owned(), json!(text)))
        .collect()
}

impl Status {
    fn new(code: u16, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            reason,
            message: message.into(),
            details: None,
        }
    }

    fn with_details(mut self, resource: &Resource, name: Option<&str>) -> Self {
        self.details = Some(status_details(resource.group, resource.plural, name));
        self
    }

    pub fn unauthorized() -> Self {
        Self::new(401, "Unauthorized", "Unauthorized")
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, "BadRequest", message)
    }

    pub fn no_such_path() -> Self {
        Self::new(
            404,
            "NotFound",
            "the server could not find the requested resource",
        )
    }

    pub fn method_not_allowed() -> Self {
        Self::new(
            405,
            "MethodNotAllowed",
            "the server does not allow this method on the requested resource",
        )
    }

    pub fn unsupported_media_type() -> Self {
        let accepted = "application/json-patch+json, application/merge-patch+json, \
                        application/strategic-merge-patch+json, application/apply-patch+yaml";
        Self::new(
            415,
            "UnsupportedMediaType",
            format!(
                "the body of the request was in an unknown format - accepted media types include: \
                 {accepted}"
            ),
        )
    }

    pub fn forbidden(user: &str, verb: &str, place: &ResourcePath) -> Self {
        let (group, plural) = (place.resource.group, place.rule_name());
        let scope = place.namespace.as_ref().map_or_else(
            || "at the cluster scope".to_owned(),
            |n| format!("in the namespace \"{n}\""),
        );
        let name = place
            .name
            .as_ref()
            .map(|name| format!(" \"{name}\""))
            .unwrap_or_default();
        let message = format!(
            "{}{name} is forbidden: User \"{user}\" cannot {verb} resource \"{plural}\" in API \
             group \"{group}\" {scope}",
            place.resource.qualified_name()
        );
        Self::new(403, "Forbidden", message).with_details(place.resource, place.name.as_deref())
    }

    pub fn may_not_impersonate(user: &str, other: &str) -> Self {
        let name = other.rsplit(':').next().unwrap_or_default();
        let message = format!(
            "serviceaccounts \"{name}\" is forbidden: User \"{user}\" cannot impersonate resource \
             \"serviceaccounts\" in API group \"\" in the namespace \"picket\""
        );
        Self::new(403, "Forbidden", message)
    }

    /// 403 in the format of a built-in admission plugin.
    pub fn forbidden_because(resource: &Resource, name: &str, why: &str) -> Self {
        Self::new(
            403,
            "Forbidden",
            format!(
                "{} \"{name}\" is forbidden: {why}",
                resource.qualified_name()
            ),
        )
        .with_details(resource, Some(name))
    }

    pub fn not_found(resource: &Resource, name: &str) -> Self {
        Self::new(
            404,
            "NotFound",
            format!("{} \"{name}\" not found", resource.qualified_name()),
        )
        .with_details(resource, Some(name))
    }

    /// Returns a 422 error that names the invalid field.
    pub fn invalid(resource: &Resource, name: &str, field: &str, why: &str) -> Self {
        let kind = if resource.group.is_empty() {
            resource.kind.to_owned()
        } else {
            format!("{}.{}", resource.kind, resource.group)
        };
        let reason = if why.starts_with("Forbidden") {
            "FieldValueForbidden"
        } else {
            "FieldValueInvalid"
        };
        let mut about = status_details(resource.group, resource.kind, Some(name));
        about["causes"] = json!([{"reason": reason, "message": why, "field": field}]);
        Self {
            details: Some(about),
            ..Self::new(
                422,
                "Invalid",
                format!("{kind} \"{name}\" is invalid: {field}: {why}"),
            )
        }
    }

    /// Returns a 422 error that names no field, for a JSON patch that does not apply.
    pub fn unprocessable(message: impl Into<String>) -> Self {
        Self::new(422, "Invalid", message)
    }

    /// 422 in the format of a ValidatingAdmissionPolicy.
    pub fn denied_by_policy(resource: &Resource, name: &str, policy: &str, why: &str) -> Self {
        let message = format!(
            "{} \"{name}\" is forbidden: ValidatingAdmissionPolicy '{policy}' with binding \
             '{policy}' denied request: {why}",
            resource.qualified_name()
        );
        let mut status = Self::new(422, "Invalid", message).with_details(resource, Some(name));
        if let Some(details) = &mut status.details {
            details["causes"] = json!([{"message": why}]);
        }
        status
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(500, "InternalError", message)
    }

    /// Returns the 429 error for an eviction that a PodDisruptionBudget forbids. It has a cause but
    /// no `retryAfterSeconds`.
    pub fn disruption_budget(place: &ResourcePath, cause: &str) -> Self {
        let message = "Cannot evict pod as it would violate the pod's disruption budget.";
        let mut status = Self::new(429, "TooManyRequests", message)
            .with_details(place.resource, place.name.as_deref());
        if let Some(details) = &mut status.details {
            details["causes"] = json!([{"reason": "DisruptionBudget", "message": cause}]);
        }
        status
    }

    pub fn expired(why: impl Into<String>) -> Self {
        Self::new(410, "Expired", why)
    }

    /// 409 with one cause for each conflicting manager and field.
    pub fn apply_conflict(place: &ResourcePath, conflicts: &[(String, String)]) -> Self {
        let causes = conflicts.iter().map(
            |(manager, field)| json!({"reason": "FieldManagerConflict", "message": format!("conflict with \"{manager}\""), "field": field}),
        );
        let message = format!(
            "Apply failed with {} conflict: conflicts with \"{}\"",
            conflicts.len(),
            conflicts[0].0
        );
        let mut status =
            Self::new(409, "Conflict", message).with_details(place.resource, place.name.as_deref());
        if let Some(details) = &mut status.details {
            details["causes"] = causes.collect();
        }
        status
    }

    pub fn from_store_error(resource: &Resource, error: StoreError) -> Self {
        let qualified = resource.qualified_name();
        match error {
            StoreError::NotFound(key) => Self::not_found(resource, &key.name),
            StoreError::AlreadyExists(key) => Self::new(
                409,
                "AlreadyExists",
                format!("{qualified} \"{}\" already exists", key.name),
            )
            .with_details(resource, Some(&key.name)),
            StoreError::Conflict { key, .. } => Self::new(
                409,
                "Conflict",
                format!(
                    "Operation cannot be fulfilled on {qualified} \"{}\": the object has been \
                     modified; please apply your changes to the latest version and try again",
                    key.name
                ),
            )
            .with_details(resource, Some(&key.name)),
            StoreError::Invalid(why) => Self::bad_request(why),
            StoreError::Gone { .. } => Self::expired(error.to_string()),
        }
    }

    pub fn body(&self) -> Value {
        let mut body = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "reason": self.reason, "code": self.code,
        });
        if let Some(details) = &self.details {
            body["details"] = details.clone();
        }
        body
    }
}

impl IntoResponse for Status {
    fn into_response(self) -> Response {
        // All constructors use valid status codes.
        let code = StatusCode::from_u16(self.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (code, axum::Json(self.body())).into_response()
    }
}
