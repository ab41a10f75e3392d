//! Reads the label by which Argo CD may track a live object.

use crate::settings::{ControllerKind, ControllerSettings};
use serde_json::Value;

/// Returns the value of the label by which Argo CD tracks objects, by default before version 3.0.
pub(crate) fn tracking_label<'a>(
    object: &'a Value,
    controller: &ControllerSettings,
) -> Option<&'a str> {
    let key = match controller.tracking_label.as_str() {
        "" => "app.kubernetes.io/instance",
        key => key,
    };
    object["metadata"]["labels"][key].as_str()
}

/// Returns true if a tracking label names the configured Application. The label of an Application
/// outside Argo CD's own namespace is `NAMESPACE_NAME`.
pub(crate) fn label_matches_application(label: &str, controller: &ControllerSettings) -> bool {
    let (namespace, name) = label
        .split_once('_')
        .unwrap_or((&controller.namespace, label));
    controller.kind == ControllerKind::ArgoCd
        && namespace == controller.namespace
        && name == controller.application
}
