//! Names by which telemetry can refer to a workload.

use crate::ProblemSubject;
use crate::inventory::Inventory;
use crate::record::Pod;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::workload_names::{PodNames, WorkloadNames};
use std::collections::{BTreeMap, BTreeSet};

/// The images of programs that watch pods, without registry, path and tag.
const SCRAPER_IMAGES: [&str; 12] = [
    "picket",
    "prometheus",
    "vmagent",
    "victoria-metrics",
    "alloy",
    "grafana-agent",
    "telegraf",
    "otelcol",
    "otelcol-contrib",
    "opentelemetry-collector",
    "opentelemetry-collector-contrib",
    "opentelemetry-collector-k8s",
];
/// Parts of the names of the images that usually run beside them.
const SCRAPER_HELPERS: [&str; 5] = ["reload", "thanos", "rbac-proxy", "oauth", "proxyv2"];

/// Returns true if a pod does nothing but collect metrics. One with a collector as its sidecar
/// makes calls of its own. Picket counts too: the observer connects to pods to test a quarantine,
/// which must not put Picket into their blast radius.
fn is_scraper(pod: &Pod) -> bool {
    if pod.applications.iter().any(|name| name == "picket") {
        return true;
    }
    let mut scrapes = false;
    for container in pod
        .containers
        .iter()
        .filter(|one| !one.is_init && !one.is_sidecar)
    {
        let image = container.image.rsplit('/').next().unwrap_or_default();
        let image = image.split([':', '@']).next().unwrap_or_default();
        if SCRAPER_IMAGES.contains(&image) {
            scrapes = true;
        } else if !SCRAPER_HELPERS.iter().any(|part| image.contains(part)) {
            return false;
        }
    }
    scrapes
}

impl ProblemSubject {
    /// Returns the workload's ID, which is unique across clusters. The namespace of cluster-scoped
    /// objects is written as `_`.
    #[must_use]
    pub fn to_service_id(&self, cluster: &ClusterName) -> ServiceId {
        let namespace = if self.namespace.is_empty() {
            "_"
        } else {
            &self.namespace
        };
        ServiceId::of_workload(cluster.clone(), namespace, &self.kind, &self.name)
    }
}

impl Inventory {
    /// Returns the names of all workloads that have pods.
    #[must_use]
    pub fn workload_names(&self, cluster: &ClusterName) -> Vec<WorkloadNames> {
        let services = self.services_by_pod();
        let mut names: BTreeMap<ProblemSubject, WorkloadNames> = BTreeMap::new();
        for ((namespace, name), pod) in &self.pods {
            let workload = self.workload_of(namespace, pod);
            if pod.is_finished() {
                // Exporters report a CronJob's pods between its runs. Their addresses may already
                // be those of other pods.
                if workload.kind == crate::Kind::CronJob.as_str() {
                    let finished = PodNames {
                        uid: pod.uid.clone(),
                        ..PodNames::default()
                    };
                    let known = names.entry(workload).or_default();
                    known.pods.insert(name.clone(), finished);
                }
                continue;
            }
            let known = names.entry(workload).or_default();
            known.secrets.extend(pod.config.secrets.iter().cloned());
            let containers = pod
                .containers
                .iter()
                .map(|container| container.id.clone())
                .filter(|id| !id.is_empty())
                .collect();
            known.pods.insert(
                name.clone(),
                PodNames {
                    uid: pod.uid.clone(),
                    ips: pod.ips.clone(),
                    containers,
                    created: Some(pod.created),
                    node: Some(pod.node.clone()).filter(|node| !node.is_empty()),
                },
            );
            known.is_scraper |= is_scraper(pod);
            known.aliases.extend(pod.applications.iter().cloned());
            known.aliases.extend(
                services
                    .get(&(namespace, name))
                    .into_iter()
                    .flatten()
                    .map(|service| (*service).to_owned()),
            );
        }
        for (kind, controllers) in self.controllers() {
            let reading = controllers.iter();
            for (key, one) in reading.filter(|(_, one)| !one.config.secrets.is_empty()) {
                if let Some(known) = names.get_mut(&ProblemSubject::new(kind.as_str(), key)) {
                    known.secrets.extend(one.config.secrets.iter().cloned());
                }
            }
        }
        for (workload, jobs) in self.outdated_jobs() {
            names.entry(workload).or_default().outdated_jobs = jobs;
        }
        let named = |(workload, names): (ProblemSubject, WorkloadNames)| WorkloadNames {
            workload: workload.to_service_id(cluster),
            ..names
        };
        names.into_iter().map(named).collect()
    }

    /// Returns a pod's workload and its containers' memory limits, as written in the manifest.
    #[must_use]
    pub fn pod_workload_and_memory_limits(
        &self,
        namespace: &str,
        name: &str,
    ) -> Option<(ProblemSubject, BTreeMap<String, String>)> {
        let pod = self.pods.get(&(namespace.to_owned(), name.to_owned()))?;
        let limits = pod
            .containers
            .iter()
            .filter(|container| !container.memory_limit.is_empty());
        let limits = limits
            .map(|container| (container.name.clone(), container.memory_limit.clone()))
            .collect();
        Some((self.workload_of(namespace, pod), limits))
    }

    /// Returns the Services for each pod, by namespace and name of the pod.
    fn services_by_pod(&self) -> BTreeMap<(&String, &String), BTreeSet<&str>> {
        let mut services: BTreeMap<(&String, &String), BTreeSet<&str>> = BTreeMap::new();
        for ((namespace, _), slice) in self
            .slices
            .iter()
            .filter(|(_, slice)| !slice.service.is_empty())
        {
            for pod in &slice.pods {
                services
                    .entry((namespace, pod))
                    .or_default()
                    .insert(&slice.service);
            }
        }
        services
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;
    use serde_json::{Value, json};

    fn pod(name: &str, owner: Value, host_network: bool) -> Value {
        json!({"metadata": {"namespace": "shop", "name": name, "uid": format!("uid-{name}"), "ownerReferences": [owner],
                "labels": {"app.kubernetes.io/name": "postgresql", "team": "data"}},
            "spec": {"hostNetwork": host_network, "containers": [
                {"name": "app", "env": [{"name": "OTEL_SERVICE_NAME", "value": "ledger"}, {"name": "PASSWORD", "value": "secret"}]},
                {"name": "proxy", "env": [
                    {"name": "OTEL_RESOURCE_ATTRIBUTES", "value": "team=data,service.name=ledger-proxy"},
                    {"name": "OTEL_SERVICE_NAME", "value": "$(POD_NAME)"},
                    {"name": "OTEL_SERVICE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                ]},
            ]},
            "status": {"phase": "Running", "podIPs": [{"ip": "10.0.0.7"}],
                "containerStatuses": [{"name": "app", "containerID": "containerd://ab12"}]}})
    }

    #[test]
    fn a_collector_beside_an_application_is_no_scraper() {
        for (other, is_scraper) in [("prometheus-config-reloader:v1", true), ("cart", false)] {
            let containers = [other, "quay.io/prometheus/prometheus:v3"]
                .map(|image| json!({"name": image, "image": image}));
            let pod = json!({"metadata": {"namespace": "shop", "name": "a"}, "spec": {"containers": containers}});
            let mut inventory = Inventory::default();
            inventory.put(Kind::Pod, &pod);
            assert_eq!(
                inventory.workload_names(&"east".into())[0].is_scraper,
                is_scraper
            );
        }
    }

    #[test]
    fn a_workload_is_known_by_its_pods_services_and_labels() {
        let mut inventory = Inventory::default();
        let set = json!({"kind": "StatefulSet", "name": "db", "controller": true});
        inventory.put(Kind::Pod, &pod("db-0", set, false));
        let daemon = json!({"kind": "DaemonSet", "name": "agent", "controller": true});
        inventory.put(Kind::Pod, &pod("agent-x", daemon, true));
        inventory.put(
            Kind::EndpointSlice,
            &json!({"metadata": {"namespace": "shop", "name": "s-1", "labels": {"kubernetes.io/service-name": "sql"}},
                "endpoints": [{"targetRef": {"kind": "Pod", "name": "db-0"}}]}),
        );
        let names = inventory.workload_names(&"east".into());
        let [agent, db] = names.as_slice() else {
            panic!("{names:?}")
        };
        assert_eq!(agent.workload.to_string(), "east/shop/DaemonSet/agent");
        assert_eq!(db.workload.to_string(), "east/shop/StatefulSet/db");
        let aliases = ["ledger", "ledger-proxy", "postgresql", "sql"];
        assert_eq!(db.aliases, aliases.map(str::to_owned).into());
        let known = &db.pods["db-0"];
        assert_eq!(known.uid, "uid-db-0");
        assert_eq!(known.ips, ["10.0.0.7"]);
        assert_eq!(known.containers, ["ab12"]);
        assert!(
            agent.pods["agent-x"].ips.is_empty(),
            "a pod on the host network must not get its node's IP address"
        );
    }

    #[test]
    fn a_finished_pod_of_a_cron_job_keeps_its_name_but_not_its_address() {
        let owner =
            |kind: &str, name: &str| json!({"kind": kind, "name": name, "controller": true});
        let mut finished = pod("backup-1-x", owner("Job", "backup-1"), false);
        finished["status"]["phase"] = json!("Succeeded");
        let job = json!({"metadata": {"namespace": "shop", "name": "backup-1",
            "ownerReferences": [owner("CronJob", "backup")]}});
        let mut inventory = Inventory::default();
        inventory.put(Kind::Job, &job);
        inventory.put(Kind::Pod, &finished);
        let names = inventory.workload_names(&"east".into());
        assert_eq!(names[0].workload.name, "CronJob/backup");
        assert!(names[0].pods["backup-1-x"].ips.is_empty());
    }
}
