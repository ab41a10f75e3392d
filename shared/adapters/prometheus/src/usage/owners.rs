//! Finds the workload of a pod that may no longer exist.

use super::label;
use super::pod_names::{BASE_BYTES_MAX, cron_job_of, is_named_after, workload_by_name};
use crate::answer::Series;
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Owners {
    /// The owners that kube-state-metrics has reported, by the label that names the owned object,
    /// its namespace and its name.
    reported: BTreeMap<(&'static str, String, String), Owner>,
    /// The workloads of the pods that the cluster's API has listed, by namespace and pod.
    listed: BTreeMap<(String, String), Owner>,
    /// The workloads that the API has now, by namespace.
    workloads: BTreeMap<String, Vec<Workload>>,
}

struct Workload {
    kind: String,
    name: String,
    has_pods: bool,
}

struct Owner {
    kind: String,
    name: String,
    seen: Timestamp,
}

impl Owners {
    pub fn add(&mut self, owned: &'static str, all: &[Series], seen: Timestamp) {
        for series in all {
            let text = |name: &str| label(series, name).to_owned();
            let (kind, name) = (text("owner_kind"), text("owner_name"));
            let key = (owned, text("namespace"), text(owned));
            // An object may have further owners beside its controller.
            if text("owner_is_controller") != "false" || !self.reported.contains_key(&key) {
                self.reported.insert(key, Owner { kind, name, seen });
            }
        }
    }

    pub fn set_workloads(&mut self, all: impl IntoIterator<Item = WorkloadNames>, seen: Timestamp) {
        self.workloads.clear();
        for names in all.into_iter().filter(|names| names.network.is_none()) {
            let id = &names.workload;
            let (kind, name) = (id.kind().unwrap_or("Deployment"), id.workload_name());
            for pod in names.pods.keys() {
                let owner = Owner {
                    kind: kind.to_owned(),
                    name: name.to_owned(),
                    seen,
                };
                self.listed
                    .insert((id.namespace.clone(), pod.clone()), owner);
            }
            self.workloads
                .entry(id.namespace.clone())
                .or_default()
                .push(Workload {
                    kind: kind.to_owned(),
                    name: name.to_owned(),
                    has_pods: !names.pods.is_empty(),
                });
        }
    }

    pub fn forget_before(&mut self, from: Timestamp) {
        self.reported.retain(|_, owner| owner.seen >= from);
        self.listed.retain(|_, owner| owner.seen >= from);
    }

    /// Returns the kind and the name of a pod's workload. A pod without an owner is its own.
    pub fn workload_of<'a>(&'a self, namespace: &str, pod: &'a str) -> (&'a str, &'a str) {
        let owner_of = |owned: &'static str, name: &str| {
            let owner = self
                .reported
                .get(&(owned, namespace.to_owned(), name.to_owned()))?;
            Some((owner.kind.as_str(), owner.name.as_str()))
        };
        let in_cluster = || self.workload_in_cluster(namespace, pod);
        match owner_of("pod", pod) {
            Some(("ReplicaSet", set)) => match owner_of("replicaset", set) {
                Some(owner @ ("Deployment" | "Rollout", _)) => owner,
                Some(_) => ("ReplicaSet", set),
                None => in_cluster()
                    .filter(|(kind, _)| ["Deployment", "Rollout", "ReplicaSet"].contains(kind))
                    .or_else(|| Some(("Deployment", set.rsplit_once('-')?.0)))
                    .unwrap_or(("ReplicaSet", set)),
            },
            Some(("Job", job)) => owner_of("job_name", job)
                .or_else(|| cron_job_of(job))
                .or_else(in_cluster)
                .filter(|(kind, _)| *kind == "CronJob")
                .unwrap_or(("Job", job)),
            Some(("" | "<none>" | "Node", _)) => ("Pod", pod),
            Some(owner) => owner,
            None => in_cluster()
                .or_else(|| workload_by_name(pod))
                .unwrap_or(("Pod", pod)),
        }
    }

    /// Finds the pod, or else the workload that gives its pods such names. If two do, the pod counts
    /// for neither, because another workload's usage would make the advice wrong.
    fn workload_in_cluster<'a>(
        &'a self,
        namespace: &str,
        pod: &'a str,
    ) -> Option<(&'a str, &'a str)> {
        if let Some(owner) = self.listed.get(&(namespace.to_owned(), pod.to_owned())) {
            return Some((&owner.kind, &owner.name));
        }
        let workloads = self.workloads.get(namespace)?.iter();
        let fitting =
            workloads.filter(|workload| is_named_after(pod, &workload.kind, &workload.name));
        // `web-db-x2k9q` belongs to `web-db` rather than to `web`. A Deployment that only lends its
        // template to a Rollout has no pods.
        let rank =
            |workload: &&Workload| (workload.name.len().min(BASE_BYTES_MAX), workload.has_pods);
        let best = fitting.clone().max_by_key(rank)?;
        let rivals = fitting.filter(|other| rank(other) == rank(&best));
        Some(if rivals.count() == 1 {
            (best.kind.as_str(), best.name.as_str())
        } else {
            ("Pod", pod)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ids::ServiceId;

    #[test]
    fn names_tell_the_workload_without_kube_state_metrics() {
        for (pod, workload) in [
            ("cart-api-7d9c5b6f48-x2k9q", ("Deployment", "cart-api")),
            ("db-12", ("StatefulSet", "db")),
            ("node-exporter-x2k9q", ("DaemonSet", "node-exporter")),
            ("report-29971440-x2k9q", ("CronJob", "report")),
            ("etcd-control-plane", ("Pod", "etcd-control-plane")),
        ] {
            assert_eq!(Owners::default().workload_of("shop", pod), workload);
        }
    }

    fn owners_of(workloads: &[(&str, &str, &[&str])]) -> Owners {
        let names = workloads.iter().map(|(kind, name, pods)| WorkloadNames {
            workload: ServiceId::of_workload("east", "shop", kind, name),
            pods: pods
                .iter()
                .map(|pod| ((*pod).to_owned(), Default::default()))
                .collect(),
            ..WorkloadNames::default()
        });
        let mut owners = Owners::default();
        owners.set_workloads(names, Timestamp(0));
        owners
    }

    #[test]
    fn finds_past_pods_wherever_kubernetes_cuts_their_names() {
        for (kind, middle, index, bytes_max) in [
            ("Deployment", "-7d9c5b6f48", "", 70),
            ("Rollout", "-7d9c5b6f4", "", 70),
            ("DaemonSet", "", "", 70),
            ("Job", "", "", 63),
            ("Job", "", "-12", 63),
            ("CronJob", "-29971440", "", 52),
            ("CronJob", "-29971440", "-3", 52),
        ] {
            for bytes in 5..=bytes_max {
                let name = format!("a.b-{}", "e".repeat(bytes - 4));
                let owner = format!("{name}{middle}");
                let mut base = match index {
                    "" => format!("{owner}-"),
                    _ => format!("{owner:.0$}{index}-", 57 - index.len()),
                };
                base.truncate(58);
                let owners = owners_of(&[("Deployment", "a.b", &[]), (kind, &name, &[])]);
                let pod = format!("{base}x2k9q");
                assert_eq!(owners.workload_of("shop", &pod), (kind, &*name), "{pod}");
            }
        }
    }

    #[test]
    fn keeps_workloads_with_similar_names_apart() {
        let stem = "e".repeat(58);
        let [blue, green] = ["blue", "green"].map(|colour| format!("{stem}-{colour}"));
        let [first, second, gone] = ["bbbbb", "ccccc", "ddddd"].map(|end| format!("{stem}{end}"));
        let owners = owners_of(&[
            ("Deployment", "web", &[]),
            ("Rollout", "web", &["web-5b6f487d9c-bbbbb"]),
            ("DaemonSet", "web-nfs4srv", &[]),
            ("CronJob", "web", &[]),
            ("StatefulSet", "db", &[]),
            ("StatefulSet", "db-1", &[]),
            ("Cluster", "ledger", &[]),
            ("Pod", "etcd-node-1", &["etcd-node-1"]),
            ("Deployment", &blue, &[&first]),
            ("Deployment", &green, &[&second]),
        ]);
        for (pod, workload) in [
            ("web-7d9c5b6f48-x2k9q", ("Rollout", "web")),
            ("web-nfs4srv-x2k9q", ("DaemonSet", "web-nfs4srv")),
            ("web-29974456-x2k9q", ("CronJob", "web")),
            ("db-1", ("StatefulSet", "db")),
            ("db-1-0", ("StatefulSet", "db-1")),
            ("ledger-2", ("Cluster", "ledger")),
            ("etcd-node-1", ("Pod", "etcd-node-1")),
            (&first, ("Deployment", &blue)),
            (&second, ("Deployment", &green)),
            (&gone, ("Pod", &gone)),
        ] {
            assert_eq!(owners.workload_of("shop", pod), workload);
        }
    }
}
