//! `ConfigMap` objects, and the sources from which pods read their configuration. Only names,
//! times and hashes are kept, never content.

use super::{Record, creation_time};
use crate::fields::{array_at, str_at, timestamp_at};
use crate::wiring::ConfigHosts;
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigMap {
    pub created: Timestamp,
    /// The time of the last change of the content.
    pub changed: Timestamp,
    pub(crate) hosts: ConfigHosts,
}

impl Record for ConfigMap {
    fn read(object: &Value) -> Self {
        Self {
            created: creation_time(object),
            changed: Self::changed_at(object),
            hosts: ConfigHosts::read(object),
        }
    }
}

impl ConfigMap {
    pub(crate) fn changed_at(object: &Value) -> Timestamp {
        // The API server records the fields and the time of each writer's last change. Changes of
        // labels and annotations are ignored, because they have no effect on pods.
        let has_content = |entry: &&Value| {
            ["f:data", "f:binaryData"]
                .iter()
                .any(|field| entry["fieldsV1"].get(field).is_some())
        };
        let writes = array_at(object, "/metadata/managedFields")
            .iter()
            .filter(has_content);
        let changed = writes
            .filter_map(|entry| timestamp_at(entry, "/time"))
            .max();
        changed.unwrap_or_else(|| creation_time(object))
    }
}

/// The names of the ConfigMaps and Secrets that a pod mounts or reads into its environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigSources {
    pub config_maps: BTreeSet<String>,
    pub secrets: BTreeSet<String>,
}

impl ConfigSources {
    /// Reads the names from the `spec` of a pod.
    pub fn read(spec: &Value) -> Self {
        let mut found = Self::default();
        for volume in array_at(spec, "/volumes") {
            found.add(
                str_at(volume, "/configMap/name"),
                str_at(volume, "/secret/secretName"),
            );
            for source in array_at(volume, "/projected/sources") {
                found.add(
                    str_at(source, "/configMap/name"),
                    str_at(source, "/secret/name"),
                );
            }
        }
        for container in ["/initContainers", "/containers"]
            .iter()
            .flat_map(|field| array_at(spec, field))
        {
            for all in array_at(container, "/envFrom") {
                found.add(
                    str_at(all, "/configMapRef/name"),
                    str_at(all, "/secretRef/name"),
                );
            }
            for one in array_at(container, "/env") {
                found.add(
                    str_at(one, "/valueFrom/configMapKeyRef/name"),
                    str_at(one, "/valueFrom/secretKeyRef/name"),
                );
            }
        }
        for secret in array_at(spec, "/imagePullSecrets") {
            found.add(None, str_at(secret, "/name"));
        }
        found
    }

    fn add(&mut self, config_map: Option<&str>, secret: Option<&str>) {
        // The cluster adds these to every namespace and mounts them in every pod.
        let config_map = config_map
            .filter(|name| !matches!(*name, "kube-root-ca.crt" | "openshift-service-ca.crt"));
        self.config_maps.extend(config_map.map(ToOwned::to_owned));
        self.secrets.extend(secret.map(ToOwned::to_owned));
    }

    /// Describes the sources that were added and removed since `before`.
    pub fn differences_from(&self, before: &Self) -> Vec<String> {
        let kinds = [
            ("ConfigMap", &self.config_maps, &before.config_maps),
            ("Secret", &self.secrets, &before.secrets),
        ];
        let differences = kinds.into_iter().filter_map(|(kind, now, before)| {
            let names = |these: &BTreeSet<String>, others| {
                these
                    .difference(others)
                    .cloned()
                    .collect::<Vec<_>>()
                    .join(", ")
            };
            match (names(now, before), names(before, now)) {
                (new, old) if new.is_empty() && old.is_empty() => None,
                (new, old) if old.is_empty() => Some(format!("it now also reads {kind} {new}")),
                (new, old) if new.is_empty() => Some(format!("it no longer reads {kind} {old}")),
                (new, old) => Some(format!("it now reads {kind} {new} instead of {old}")),
            }
        });
        differences.collect()
    }
}
