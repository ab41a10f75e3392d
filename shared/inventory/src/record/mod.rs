//! The fields that are kept of each object. A cluster has tens of thousands of objects, and most of
//! their content does not help to find problems.

mod config;
mod controller;
mod dependencies;
mod event;
mod job;
mod pod;
mod ports;

pub use config::{ConfigMap, ConfigSources};
pub use controller::{Controller, ReplicaSet};
pub use dependencies::{
    Autoscaler, Certificate, EndpointSlice, IssuanceStep, Node, Quota, Service, VolumeClaim,
};
pub use event::{Event, NODE_IS_COMING_REASONS};
pub use job::{CronJob, Job};
pub use picket_core::owner_reference::Owner;
pub use pod::{Container, ContainerState, Pod, RestartPolicy, Terminated};
pub use ports::PodPorts;

use crate::fields::{array_at, string_at, timestamp_at};
use picket_core::time::Timestamp;
use serde_json::Value;

/// A record that is read from an API object. Missing fields get their default value.
pub trait Record {
    fn read(object: &Value) -> Self;

    /// Returns true if the inventory should store this object.
    fn is_kept(_object: &Value) -> bool {
        true
    }
}

/// The last write to a field of an object's `spec`, as the API server has recorded it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldWrite {
    pub manager: String,
    /// When the manager last changed any of its fields. Writes to a subresource may have no time.
    pub at: Option<Timestamp>,
}

impl FieldWrite {
    fn read(object: &Value, field: &str) -> Option<Self> {
        let field = format!("f:{field}");
        array_at(object, "/metadata/managedFields")
            .iter()
            .filter(|entry| entry["fieldsV1"]["f:spec"].get(&field).is_some())
            .map(|entry| Self {
                manager: string_at(entry, "/manager"),
                at: timestamp_at(entry, "/time"),
            })
            .max_by_key(|write| write.at)
    }
}

/// Returns the finalizers that keep a deleted object; none for an object that is not deleted.
pub fn pending_finalizers(object: &Value) -> Vec<String> {
    if object["metadata"]["deletionTimestamp"].is_null() {
        return Vec::new();
    }
    let names = array_at(object, "/metadata/finalizers").iter();
    names.map(|name| string_at(name, "")).collect()
}

fn creation_time(object: &Value) -> Timestamp {
    timestamp_at(object, "/metadata/creationTimestamp").unwrap_or_default()
}

/// Returns the images of a pod template, those of regular containers first.
fn template_images(object: &Value, spec: &str) -> Vec<String> {
    ["containers", "initContainers"]
        .iter()
        .flat_map(|field| array_at(object, &format!("{spec}/{field}")))
        .map(|container| string_at(container, "/image"))
        .collect()
}
