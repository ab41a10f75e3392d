//! Workloads, and the pods that belong to them through their owners.

use crate::inventory::{Inventory, Objects};
use crate::record::{ConfigSources, Controller, Job, Pod};
use crate::{Kind, ProblemSubject};
use picket_core::revisions::ReleaseJob;
use picket_core::workload::NodeDrain;
use serde::Serialize;
use std::collections::BTreeMap;

/// A workload and its number of ready pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Workload {
    pub workload: ProblemSubject,
    /// Desired number of pods.
    pub desired: u32,
    /// Number of pods that are ready.
    pub ready: u32,
}

/// The objects that belong to a workload.
#[derive(Default)]
pub struct WorkloadObjects<'a> {
    /// `None` for Jobs, for pods without a controller, and for controllers of an unknown kind.
    pub controller: Option<&'a Controller>,
    pub pods: Vec<&'a Pod>,
    /// The Job itself, or the Jobs of a CronJob, with their names.
    pub jobs: Vec<(&'a str, &'a Job)>,
}

impl WorkloadObjects<'_> {
    /// Returns the workload's pods that have not finished and are not being deleted.
    pub fn live_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods
            .iter()
            .copied()
            .filter(|pod| !pod.is_finished() && pod.deletion_deadline.is_none())
    }

    /// Returns the sources from which the workload's pods read their configuration.
    pub fn config_sources(&self) -> Option<&ConfigSources> {
        self.controller
            .map(|controller| &controller.config)
            .or_else(|| self.pods.first().map(|pod| &pod.config))
    }

    pub fn ready_pod_count(&self) -> u32 {
        self.live_pods().filter(|pod| pod.is_ready()).count() as u32
    }

    pub fn desired_pod_count(&self) -> u32 {
        self.controller.map_or_else(
            || self.live_pods().count() as u32,
            |controller| controller.desired,
        )
    }
}

impl Inventory {
    /// Returns all workloads, sorted by name.
    #[must_use]
    pub fn workloads(&self) -> Vec<Workload> {
        let status = |(workload, group): (ProblemSubject, WorkloadObjects<'_>)| Workload {
            workload,
            desired: group.desired_pod_count(),
            ready: group.ready_pod_count(),
        };
        self.objects_by_workload().into_iter().map(status).collect()
    }

    /// Returns the workloads with a pod that a drain will evict, each with the newest such drain.
    #[must_use]
    pub fn drains_by_workload(&self) -> BTreeMap<ProblemSubject, NodeDrain> {
        let nodes: BTreeMap<_, _> = self
            .nodes
            .iter()
            .filter_map(|((_, name), node)| Some((name, node.draining_since?)))
            .collect();
        let mut found: Vec<_> = self
            .pods
            .iter()
            .filter_map(|((namespace, _), pod)| {
                let since = *nodes.get(&pod.node).filter(|_| !pod.is_finished())?;
                Some((
                    self.workload_of(namespace, pod),
                    NodeDrain {
                        node: pod.node.clone(),
                        since,
                    },
                ))
            })
            .filter(|(workload, _)| workload.kind != Kind::DaemonSet.as_str())
            .collect();
        found.sort_by_key(|(_, drain)| drain.since);
        found.into_iter().collect()
    }

    /// Returns the newest hook or migration Job of each namespace.
    #[must_use]
    pub fn release_jobs(&self) -> BTreeMap<&str, ReleaseJob> {
        let mut jobs: Vec<_> = self
            .jobs
            .iter()
            .filter(|(_, job)| job.is_release_step)
            .collect();
        jobs.sort_by_key(|(_, job)| job.created);
        jobs.into_iter()
            .map(|((namespace, name), job)| {
                let (name, created) = (name.clone(), job.created);
                (namespace.as_str(), ReleaseJob { name, created })
            })
            .collect()
    }

    pub fn controllers(&self) -> [(Kind, &Objects<Controller>); 4] {
        [
            (Kind::Deployment, &self.deployments),
            (Kind::StatefulSet, &self.stateful_sets),
            (Kind::DaemonSet, &self.daemon_sets),
            (Kind::Rollout, &self.rollouts),
        ]
    }

    pub fn objects_by_workload(&self) -> BTreeMap<ProblemSubject, WorkloadObjects<'_>> {
        let mut groups: BTreeMap<ProblemSubject, WorkloadObjects<'_>> = BTreeMap::new();
        for (kind, controllers) in self.controllers() {
            for (key, controller) in controllers {
                groups
                    .entry(ProblemSubject::new(kind.as_str(), key))
                    .or_default()
                    .controller = Some(controller);
            }
        }
        for key in self.cron_jobs.keys() {
            groups
                .entry(ProblemSubject::new(Kind::CronJob.as_str(), key))
                .or_default();
        }
        for (key, job) in &self.jobs {
            let subject = match &job.owner {
                None => ProblemSubject::new(Kind::Job.as_str(), key),
                Some(owner) if owner.kind == Kind::CronJob.as_str() => {
                    ProblemSubject::new(&owner.kind, &(key.0.clone(), owner.name.clone()))
                }
                Some(_) => continue,
            };
            groups.entry(subject).or_default().jobs.push((&key.1, job));
        }
        for ((namespace, _), pod) in &self.pods {
            groups
                .entry(self.workload_of(namespace, pod))
                .or_default()
                .pods
                .push(pod);
        }
        groups
    }

    /// Returns the workload that a pod belongs to: the controller above its ReplicaSet or Job, else
    /// its own controller, else the pod itself.
    pub fn workload_of(&self, namespace: &str, pod: &Pod) -> ProblemSubject {
        let named = |kind: &str, name: &str| ProblemSubject {
            namespace: namespace.to_owned(),
            kind: kind.to_owned(),
            name: name.to_owned(),
        };
        // Static pods are owned by their node.
        let Some(owner) = pod
            .owner
            .as_ref()
            .filter(|owner| owner.kind != Kind::Node.as_str())
        else {
            return named(Kind::Pod.as_str(), &pod.name);
        };
        let key = (namespace.to_owned(), owner.name.clone());
        let above = match Kind::from_name(&owner.kind) {
            // The name of a Deployment's ReplicaSet is the Deployment's name and a hash.
            Some(Kind::ReplicaSet) if !self.has_read(Kind::ReplicaSet) => {
                return owner.name.rsplit_once('-').map_or_else(
                    || named(&owner.kind, &owner.name),
                    |(name, _)| named(Kind::Deployment.as_str(), name),
                );
            }
            Some(Kind::ReplicaSet) => self
                .replica_sets
                .get(&key)
                .and_then(|set| set.owner.as_ref()),
            Some(Kind::Job) => self.jobs.get(&key).and_then(|job| job.owner.as_ref()),
            _ => None,
        };
        let top = above.unwrap_or(owner);
        named(&top.kind, &top.name)
    }
}

#[cfg(test)]
mod tests;
