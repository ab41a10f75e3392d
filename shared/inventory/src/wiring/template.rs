//! What a pod template says about the Services that it names and the data that it keeps.

use super::hosts::{Meaning, ServiceKey, expand, services_in};
use super::kept_data::TemplateData;
use crate::fields::{array_at, bool_at, str_at, string_at, u32_at};
use serde_json::Value;
use std::collections::BTreeMap;

/// The longest name in DNS. Longer values are not copied into others, which bounds their growth.
const HOST_BYTES_MAX: usize = 253;
/// Ports that applications use too, such as 8080 and 9000, are left out.
const STORE_PORTS: [u32; 27] = [
    1433,  // SQL Server
    1521,  // Oracle
    1883,  // MQTT
    2181,  // ZooKeeper
    2379,  // etcd
    3306,  // MySQL
    4150,  // NSQ
    4222,  // NATS
    5432,  // PostgreSQL
    5671,  // AMQP with TLS
    5672,  // AMQP
    5984,  // CouchDB
    6333,  // Qdrant
    6379,  // Redis
    6380,  // Redis with TLS
    6650,  // Pulsar
    7687,  // Neo4j
    8123,  // ClickHouse
    8983,  // Solr
    9042,  // Cassandra
    9092,  // Kafka
    9200,  // Elasticsearch
    11211, // memcached
    11300, // beanstalkd
    26257, // CockroachDB
    27017, // MongoDB
    61616, // ActiveMQ
];
/// For a store on a port of its own choice. Without registry, path and tag.
const STORE_IMAGES: &str = "cassandra elasticsearch etcd influxdb kafka mariadb memcached minio \
    mongo mongodb mysql nats opensearch postgres postgresql rabbitmq redis valkey zookeeper";
/// A `hostPath` is not among them, because the next pod may run on another node.
pub(super) const LASTING_VOLUMES: [&str; 6] = [
    "persistentVolumeClaim",
    "nfs",
    "iscsi",
    "cephfs",
    "azureFile",
    "azureDisk",
];

/// Takes a container, or the `spec` of a Service.
pub(crate) fn has_store_port(owner: &Value) -> bool {
    let ports = array_at(owner, "/ports").iter();
    ports
        .filter(|port| !str_at(port, "/name").is_some_and(|name| name.contains("metrics")))
        .flat_map(|port| ["/containerPort", "/port", "/targetPort"].map(|at| u32_at(port, at)))
        .flatten()
        .any(|number| STORE_PORTS.contains(&number))
}

/// Returns the name of a container's image, without registry, path and tag.
pub(super) fn image_name(container: &Value) -> Option<&str> {
    let name = str_at(container, "/image")?.rsplit('/').next()?;
    name.split([':', '@']).next()
}

pub(super) fn is_store(container: &Value) -> bool {
    let image = image_name(container);
    has_store_port(container) || STORE_IMAGES.split(' ').any(|one| Some(one) == image)
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TemplateWiring {
    pub(super) services: Vec<ServiceKey>,
    /// With the name of the ConfigMap.
    pub(super) imports: Vec<(String, Import)>,
    pub(super) runs_store: bool,
    pub(super) has_lasting_volume: bool,
    pub(super) scratch_volumes: Vec<String>,
    pub(super) data: TemplateData,
}

/// The keys of a ConfigMap that become variables.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Import {
    AllExcept(Vec<String>),
    /// With the meaning of the variable's name.
    One(String, Meaning),
}

impl TemplateWiring {
    /// Takes a controller or a Job.
    pub fn read(object: &Value) -> Self {
        let spec = &object["spec"]["template"]["spec"];
        let namespace = str_at(object, "/metadata/namespace").unwrap_or_default();
        let (regular, init) = (
            array_at(spec, "/containers"),
            array_at(spec, "/initContainers"),
        );
        let sidecars = init.iter().filter(|one| one["restartPolicy"] == "Always");
        let written: Vec<_> = (regular.iter().chain(sidecars))
            .flat_map(|one| ["/volumeMounts", "/volumeDevices"].map(|at| array_at(one, at)))
            .flatten()
            .filter(|mount| !bool_at(mount, "/readOnly"))
            .map(|mount| &mount["name"])
            .collect();
        let volumes = array_at(spec, "/volumes").iter();
        let volumes = volumes.filter(|one| written.contains(&&one["name"]));
        let mut sources = (volumes.clone()).flat_map(|one| LASTING_VOLUMES.map(|kind| &one[kind]));
        let mut claims = array_at(object, "/spec/volumeClaimTemplates").iter();
        let mut found = Self {
            runs_store: regular.iter().any(is_store),
            has_lasting_volume: claims.any(|one| written.contains(&&one["metadata"]["name"]))
                || sources.any(|one| one.is_object() && !bool_at(one, "/readOnly")),
            scratch_volumes: volumes
                .filter(|one| one["emptyDir"].is_object() || one["ephemeral"].is_object())
                .map(|one| string_at(one, "/name"))
                .collect(),
            data: TemplateData::read(object),
            ..Self::default()
        };
        for container in regular.iter().chain(init) {
            found.add_hosts(container, namespace);
        }
        found
    }

    fn add_hosts(&mut self, container: &Value, namespace: &str) {
        let variables = array_at(container, "/env");
        let mut values: BTreeMap<&str, &str> = BTreeMap::new();
        for variable in variables {
            let name = str_at(variable, "/name").unwrap_or_default();
            let source = &variable["valueFrom"];
            if let Some(value) = str_at(variable, "/value") {
                let text = expand(value, |other| values.get(other).copied());
                self.services
                    .extend(services_in(&text, Meaning::of(name), namespace));
                if value.len() <= HOST_BYTES_MAX && !value.contains('$') {
                    values.insert(name, value);
                }
            } else if source["fieldRef"]["fieldPath"] == "metadata.namespace" {
                values.insert(name, namespace);
            } else if let Some(map) = source.get("configMapKeyRef") {
                let import = Import::One(string_at(map, "/key"), Meaning::of(name));
                self.imports.push((string_at(map, "/name"), import));
            }
        }
        let sources = array_at(container, "/envFrom").iter();
        for map in sources.filter_map(|one| str_at(one, "/configMapRef/name")) {
            let own = variables.iter().map(|one| string_at(one, "/name"));
            self.imports
                .push((map.to_owned(), Import::AllExcept(own.collect())));
        }
        let words = ["/command", "/args"].map(|at| array_at(container, at));
        let words = Vec::from_iter(words.into_iter().flatten().filter_map(Value::as_str));
        let line = expand(&words.join(" "), |name| values.get(name).copied());
        self.services
            .extend(services_in(&line, Meaning::Unknown, namespace));
    }
}

/// The Services that the values of a ConfigMap may name: each with its key, and with the meaning
/// that a variable needs for it to count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConfigHosts(Vec<(String, Meaning, Vec<ServiceKey>)>);

impl ConfigHosts {
    pub fn read(object: &Value) -> Self {
        let namespace = str_at(object, "/metadata/namespace").unwrap_or_default();
        let mut found = Vec::new();
        for (key, value) in object["data"].as_object().into_iter().flatten() {
            // Several lines are a file, and not a variable.
            let Some(value) = value.as_str().filter(|one| !one.trim().contains('\n')) else {
                continue;
            };
            let value = expand(value, |_| None);
            for meaning in [Meaning::Text, Meaning::Unknown, Meaning::Host] {
                let services = services_in(&value, meaning, namespace);
                if !services.is_empty() {
                    found.push((key.clone(), meaning, services));
                }
            }
        }
        Self(found)
    }

    pub(super) fn imported(&self, import: &Import) -> Vec<ServiceKey> {
        let read = self.0.iter().filter(|(key, meaning, _)| match import {
            Import::AllExcept(own) => !own.contains(key) && Meaning::of(key) == *meaning,
            Import::One(wanted, of_variable) => wanted == key && of_variable == meaning,
        });
        read.flat_map(|(.., services)| services).copied().collect()
    }
}
