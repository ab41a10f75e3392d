//! Simulates the controllers of a Kubernetes cluster for rollouts and containers.

use super::pod::{ContainerPhase, Pod, PodFaultEffects};
use super::{LogLine, SimCluster, revision_history};
use crate::objects::{self, DeploymentView, POD_TEMPLATE_HASH, REVISION_ANNOTATION};
use crate::store::ObjectKey;
use crate::topology::{Controller, NODES};
use picket_core::time::Timestamp;
use rand::RngExt as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long the initial pods have been ready when the simulation starts.
const READY_BEFORE_START_MS: i64 = 3_600_000;
/// Letters and digits for the random part of a pod's name.
const POD_SUFFIX_ALPHABET: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";

impl SimCluster {
    pub(super) fn run_controllers(&mut self) {
        for at in 0..self.services.len() {
            self.release_and_adopt_pods(at);
            self.step_containers(at);
            self.roll_out(at);
            self.read_network_policies(at);
            self.resize_volume(at);
            self.renew_certificate(at);
            self.write_deployment_status(at);
            self.write_endpoints(at);
        }
    }

    /// Creates the initial pods. All of them are ready at once.
    pub(super) fn start_pods_ready(&mut self) {
        for at in 0..self.services.len() {
            self.roll_out(at);
            self.make_pods_ready(at);
            while self.services[at].pods.len() < self.services[at].desired_replicas() as usize {
                self.roll_out(at);
                self.make_pods_ready(at);
            }
            for name in self.services[at]
                .pods
                .iter()
                .map(|p| p.name.clone())
                .collect::<Vec<_>>()
            {
                self.write_pod(at, &name);
            }
            self.write_deployment_status(at);
        }
        self.log_lines.clear();
    }

    fn make_pods_ready(&mut self, at: usize) {
        let now = self.now;
        for pod in &mut self.services[at].pods {
            pod.phase = ContainerPhase::Ready;
            pod.serving_since = now;
            pod.transition_at = now.plus_ms(-READY_BEFORE_START_MS);
        }
    }

    pub(super) fn random_delay_ms(&mut self, range: (f64, f64)) -> i64 {
        (self.streams.controllers.random_range(range.0..=range.1) * 1000.0) as i64
    }

    /// Simulates the start, readiness, OOM kills and crashes of containers.
    fn step_containers(&mut self, at: usize) {
        for index in 0..self.services[at].pods.len() {
            let pod = &self.services[at].pods[index];
            let (name, image) = (pod.name.clone(), pod.image.clone());
            let memory_full = pod.is_ready()
                && pod.memory_limit_bytes > 0.0
                && pod.memory_bytes >= pod.memory_limit_bytes;
            match pod.phase {
                ContainerPhase::Starting(until) if until <= self.now => {
                    if self.image_does_not_start(&image)
                        || self.is_hardened_too_much(at, pod)
                        || self.is_misconfigured(at, pod)
                    {
                        self.crash_container(at, index, "Error");
                        let back_off = format!(
                            "Back-off restarting failed container {} in pod {name}",
                            self.services[at].spec.name
                        );
                        self.log_event(at, Some(name.clone()), "BackOff", back_off, None);
                    } else {
                        let now = self.now;
                        let pod = &mut self.services[at].pods[index];
                        pod.phase = ContainerPhase::Ready;
                        pod.serving_since = now;
                        pod.transition_at = now;
                    }
                    self.write_pod(at, &name);
                }
                ContainerPhase::BackOff(until) if until <= self.now => {
                    let start = self.pod_start_ms(at);
                    self.services[at].pods[index].phase =
                        ContainerPhase::Starting(self.now.plus_ms(start));
                    self.write_pod(at, &name);
                }
                ContainerPhase::Ready if memory_full => {
                    self.crash_container(at, index, "OOMKilled");
                    let killed = format!(
                        "Memory cgroup out of memory: killed process of container {} in pod {name}",
                        self.services[at].spec.name
                    );
                    self.log_event(at, Some(name.clone()), "OOMKilling", killed, None);
                    self.write_pod(at, &name);
                }
                _ => {}
            }
        }
    }

    fn crash_container(&mut self, at: usize, index: usize, reason: &'static str) {
        let start = self.pod_start_ms(at);
        let (first, most) = self.parameters.crash_back_off_s;
        let now = self.now;
        let pod = &mut self.services[at].pods[index];
        pod.restarts += 1;
        pod.last_terminated = Some(reason);
        pod.ended_at = Some(now);
        pod.ended_run_began_at = Some(pod.serving_since);
        pod.cpu_s = 0.0;
        pod.crashes += 1;
        // The first three OOM kills cause an immediate restart. All other crashes cause a back-off.
        pod.phase = if reason == "OOMKilled" && pod.crashes <= 3 {
            ContainerPhase::Starting(now.plus_ms(start))
        } else {
            let wait = (first * 2f64.powi(pod.crashes.min(8) as i32 - 1)).min(most);
            ContainerPhase::BackOff(now.plus_ms((wait * 1000.0) as i64))
        };
        pod.memory_bytes = 0.35 * pod.memory_limit_bytes;
        pod.server.clear();
        pod.client.clear();
        pod.serving_since = now;
        pod.transition_at = now;
    }

    pub(crate) fn log_event(
        &mut self,
        at: usize,
        pod: Option<String>,
        reason: &'static str,
        body: String,
        revision: Option<i64>,
    ) {
        self.log(LogLine {
            at: self.now,
            service: at,
            pod,
            body,
            reason: Some(reason),
            revision,
        });
    }

    /// Simulates the Deployment controller and its `ReplicaSet`s.
    fn roll_out(&mut self, at: usize) {
        let spec = self.services[at].spec.clone();
        let Some(deployment) = self.store.get(&objects::deployment_key(&spec)).cloned() else {
            for pod in std::mem::take(&mut self.services[at].pods) {
                let _ = self.store.delete(&pod.key(&spec), None);
            }
            self.services[at].deployment = None;
            return;
        };
        let service = &mut self.services[at];
        let is_unchanged = service
            .read_from
            .as_ref()
            .is_some_and(|read| Arc::ptr_eq(read, &deployment));
        let known = service
            .deployment
            .as_ref()
            .filter(|_| is_unchanged)
            .cloned();
        let view = known.unwrap_or_else(|| DeploymentView::from_object(&deployment));
        service.read_from = Some(deployment.clone());
        if spec.controller == Controller::StatefulSet {
            return self.roll_out_stateful_set(at, &deployment, &view);
        }
        if self.services[at]
            .deployment
            .as_ref()
            .is_none_or(|d| d.template_hash != view.template_hash)
        {
            self.start_new_revision(at, &deployment, &view);
        } else if let Some(before) = self.services[at]
            .deployment
            .as_ref()
            .map(|d| d.replicas)
            .filter(|before| *before != view.replicas)
        {
            let body = format!(
                "Scaled {} from {before} to {} replicas",
                spec.name, view.replicas
            );
            self.log_event(at, None, "SuccessfulRescale", body, None);
        }
        self.services[at].deployment = Some(view.clone());
        let replica_set = format!("{}-{}", spec.name, view.template_hash);
        let desired = view.replicas;
        let is_new = |pod: &Pod| pod.template_hash == view.template_hash;
        let pods = &self.services[at].pods;
        let mut gone: Vec<String> = Vec::new();
        // Remove old pods that are not ready first, then other old pods while enough pods remain
        // available. Remove new pods only to scale down. Like the real controller, keep even a
        // crashing old pod until a new one can take its place.
        let floor = desired.saturating_sub(view.max_unavailable);
        let replaceable = pods.iter().filter(|p| !is_new(p) || p.is_ready()).count();
        gone.extend(
            pods.iter()
                .filter(|p| !is_new(p) && !p.is_ready())
                .take(replaceable.saturating_sub(floor as usize))
                .map(|p| p.name.clone()),
        );
        let available = pods.iter().filter(|p| p.is_ready()).count() as u32;
        let spare = available.saturating_sub(floor) as usize;
        let new_count = pods.iter().filter(|p| is_new(p)).count() as u32;
        let old_ready: Vec<_> = pods
            .iter()
            .filter(|p| !is_new(p) && p.is_ready())
            .map(|p| p.name.clone())
            .collect();
        let over_new = new_count.saturating_sub(desired) as usize;
        gone.extend(old_ready.into_iter().take(spare));
        let mut by_readiness: Vec<_> = pods.iter().filter(|p| is_new(p)).collect();
        by_readiness.sort_by_key(|p| (p.is_ready(), std::cmp::Reverse(p.created_at)));
        gone.extend(by_readiness.iter().take(over_new).map(|p| p.name.clone()));
        for name in &gone {
            let _ = self
                .store
                .delete(&ObjectKey::new("v1", "Pod", spec.namespace, name), None);
        }
        self.services[at].pods.retain(|p| !gone.contains(&p.name));
        let total = self.services[at].pods.len() as u32;
        let new_count = self.services[at].pods.iter().filter(|p| is_new(p)).count() as u32;
        let room = (desired + view.max_surge).saturating_sub(total);
        for _ in 0..room.min(desired.saturating_sub(new_count)) {
            let suffix: String = (0..5)
                .map(|_| {
                    char::from(
                        POD_SUFFIX_ALPHABET[self
                            .streams
                            .controllers
                            .random_range(0..POD_SUFFIX_ALPHABET.len())],
                    )
                })
                .collect();
            let owner = self
                .store
                .get(&ObjectKey::new(
                    "apps/v1",
                    "ReplicaSet",
                    spec.namespace,
                    &replica_set,
                ))
                .cloned()
                .unwrap_or_default();
            self.create_pod(
                at,
                &view,
                &deployment["spec"]["template"],
                &owner,
                format!("{replica_set}-{suffix}"),
            );
        }
        self.write_replica_sets(at);
    }

    /// Handles a changed pod template: creates its `ReplicaSet`, or assigns a new revision to an
    /// existing one.
    fn start_new_revision(&mut self, at: usize, deployment: &Value, view: &DeploymentView) {
        let spec = self.services[at].spec.clone();
        let name = format!("{}-{}", spec.name, view.template_hash);
        let key = ObjectKey::new("apps/v1", "ReplicaSet", spec.namespace, &name);
        let revision = self.services[at].revision + 1;
        self.services[at].revision = revision;
        if self.store.get(&key).is_some() {
            self.store.update(&key, |set| {
                set["metadata"]["annotations"][REVISION_ANNOTATION] = json!(revision.to_string())
            });
        } else {
            let mut template = deployment["spec"]["template"].clone();
            template["metadata"]["labels"][POD_TEMPLATE_HASH] = json!(view.template_hash);
            let mut labels = template["metadata"]["labels"].clone();
            labels[POD_TEMPLATE_HASH] = json!(view.template_hash);
            let set = json!({
                "apiVersion": "apps/v1",
                "kind": "ReplicaSet",
                "metadata": {
                    "name": name,
                    "namespace": spec.namespace,
                    "labels": labels,
                    "annotations": {REVISION_ANNOTATION: revision.to_string(), "deployment.kubernetes.io/desired-replicas": view.replicas.to_string()},
                    "ownerReferences": [{
                        "apiVersion": "apps/v1", "kind": "Deployment", "name": spec.name, "uid": deployment["metadata"]["uid"],
                        "controller": true, "blockOwnerDeletion": true,
                    }],
                },
                "spec": {
                    "replicas": 0,
                    "selector": {"matchLabels": {"app": spec.name, POD_TEMPLATE_HASH: view.template_hash}},
                    "template": template,
                },
                "status": {"replicas": 0, "readyReplicas": 0, "availableReplicas": 0, "observedGeneration": 1},
            });
            if let Err(error) = self.store.create(set) {
                tracing::error!(%error, service = spec.name, "cannot create a ReplicaSet");
            }
        }
        self.store
            .update_status(&objects::deployment_key(&spec), |object| {
                object["metadata"]["annotations"][REVISION_ANNOTATION] =
                    json!(revision.to_string());
            });
        let body = format!(
            "Scaled up replica set {name} of {}: revision {revision} ({})",
            spec.name,
            objects::image_tag(&view.image)
        );
        self.log_event(at, None, "ScalingReplicaSet", body, Some(revision));
    }

    pub(super) fn replica_sets_of(&self, at: usize) -> Vec<Arc<Value>> {
        let spec = &self.services[at].spec;
        let sets = self
            .store
            .list("apps/v1", "ReplicaSet", Some(spec.namespace));
        sets.into_iter()
            .filter(|set| set["metadata"]["labels"]["app"] == spec.name)
            .collect()
    }

    /// Creates a pod. `owner` is its `ReplicaSet` or `StatefulSet`.
    pub(super) fn create_pod(
        &mut self,
        at: usize,
        view: &DeploymentView,
        template: &Value,
        owner: &Value,
        name: String,
    ) {
        let start = self.pod_start_ms(at);
        // The cluster has only the default scheduler.
        let scheduler = template["spec"]["schedulerName"].as_str();
        let ready_at = if scheduler.is_some_and(|name| name != "default-scheduler") {
            Timestamp(i64::MAX)
        } else {
            self.now.plus_ms(start)
        };
        let node = self.least_used_node(at);
        let spec = self.services[at].spec.clone();
        let limit = view
            .memory_limit_bytes
            .unwrap_or(f64::from(spec.memory_limit_mib) * 1_048_576.0);
        let pod = Pod {
            name,
            uid: String::new(),
            template_hash: view.template_hash.clone(),
            replica_set: (owner["kind"] == "ReplicaSet").then(|| {
                let named = |key: &str| {
                    owner["metadata"][key]
                        .as_str()
                        .unwrap_or_default()
                        .to_owned()
                };
                (named("name"), named("uid"))
            }),
            node,
            image: view.image.clone(),
            memory_limit_bytes: limit,
            memory_request_bytes: view.memory_request_bytes,
            cpu_request: view.cpu_request,
            cpu_limit: view.cpu_limit,
            created_at: self.now,
            serving_since: self.now,
            transition_at: self.now,
            phase: ContainerPhase::Starting(ready_at),
            restarts: 0,
            last_terminated: None,
            ended_at: None,
            ended_run_began_at: None,
            crashes: 0,
            memory_bytes: f64::from(spec.memory_limit_mib) * 1_048_576.0 * spec.memory_share * 0.98,
            cpu: 0.0,
            cpu_s: 0.0,
            requests: 0.0,
            connections: 0.0,
            effect: PodFaultEffects::NONE,
            server: BTreeMap::new(),
            client: BTreeMap::new(),
        };
        match self.store.create(pod.to_object(&spec, template, owner)) {
            Ok(made) => {
                let uid = made["metadata"]["uid"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                self.services[at].pods.push(Pod { uid, ..pod });
            }
            Err(error) => tracing::error!(%error, "cannot create a pod"),
        }
    }

    /// Returns the node with the fewest pods of this service. If there are several, returns the one
    /// with the fewest pods in total.
    fn least_used_node(&self, at: usize) -> &'static str {
        let all = |node: &str| {
            self.services
                .iter()
                .flat_map(|s| &s.pods)
                .filter(|p| p.node == node)
                .count()
        };
        let own = |node: &str| {
            self.services[at]
                .pods
                .iter()
                .filter(|p| p.node == node)
                .count()
        };
        NODES
            .iter()
            .min_by_key(|node| (own(node), all(node), **node))
            .copied()
            .unwrap_or(NODES[0])
    }

    fn write_replica_sets(&mut self, at: usize) {
        for set in self.replica_sets_of(at) {
            let Some(key) = ObjectKey::from_object(&set) else {
                continue;
            };
            let hash = set["metadata"]["labels"][POD_TEMPLATE_HASH]
                .as_str()
                .unwrap_or_default();
            let pods: Vec<_> = self.services[at]
                .pods
                .iter()
                .filter(|p| p.template_hash == hash)
                .collect();
            let ready = pods.iter().filter(|p| p.is_ready()).count();
            let count = pods.len();
            if set["spec"]["replicas"] != json!(count)
                || set["status"]["readyReplicas"] != json!(ready)
                || set["status"]["replicas"] != json!(count)
            {
                self.store.update(&key, |set| {
                    set["spec"]["replicas"] = json!(count);
                    let generation = set["metadata"]["generation"].clone();
                    set["status"] =
                        json!({"replicas": count, "readyReplicas": ready, "availableReplicas": ready, "observedGeneration": generation});
                });
            }
        }
    }

    pub(crate) fn write_pod(&mut self, at: usize, name: &str) {
        let service = &self.services[at];
        if let Some(pod) = service.pods.iter().find(|p| p.name == name) {
            let (key, status) = (pod.key(&service.spec), pod.status(&service.spec));
            self.store.update(&key, |object| object["status"] = status);
        }
    }

    fn write_deployment_status(&mut self, at: usize) {
        let service = &mut self.services[at];
        let Some(view) = &service.deployment else {
            return;
        };
        let total = service.pods.len() as u32;
        let updated = service
            .pods
            .iter()
            .filter(|p| p.template_hash == view.template_hash)
            .count() as u32;
        let ready = service.pods.iter().filter(|p| p.is_ready()).count() as u32;
        let desired = view.replicas;
        service.short_since = if ready < desired {
            Some(service.short_since.unwrap_or(self.now))
        } else {
            None
        };
        let available = if ready >= desired.saturating_sub(view.max_unavailable) {
            "True"
        } else {
            "False"
        };
        let done = updated >= desired && ready >= desired && total == desired;
        let key = objects::deployment_key(&service.spec);
        let (counts, present) = ([total, updated, ready], self.store.get(&key));
        // Skip the update if neither the Deployment nor the pod counts have changed since the last
        // one.
        if service.status.as_ref().is_some_and(|(written, of)| {
            *of == counts && present.is_some_and(|it| Arc::ptr_eq(it, written))
        }) {
            return;
        }
        if done && let Some(workload) = present.cloned() {
            let kind = if service.spec.controller == Controller::StatefulSet {
                "ControllerRevision"
            } else {
                "ReplicaSet"
            };
            revision_history::prune(&mut self.store, &workload, kind);
        }
        if service.spec.controller == Controller::StatefulSet {
            let revision = format!("{}-{}", service.spec.name, view.template_hash);
            let written = self.store.update(&key, |object| {
                object["status"] = json!({
                    "observedGeneration": object["metadata"]["generation"],
                    "replicas": total,
                    "readyReplicas": ready,
                    "availableReplicas": ready,
                    "currentReplicas": if done { total } else { total - updated },
                    "updatedReplicas": updated,
                    "updateRevision": revision,
                });
            });
            service.status = written.map(|object| (object, counts));
            return;
        }
        let progressing = if done {
            "NewReplicaSetAvailable"
        } else {
            "ReplicaSetUpdated"
        };
        let written = self.store.update(&key, |object| {
            let mut status = json!({
                "observedGeneration": object["metadata"]["generation"],
                "replicas": total,
                "updatedReplicas": updated,
                "readyReplicas": ready,
                "availableReplicas": ready,
                "conditions": [
                    {"type": "Available", "status": available, "reason": "MinimumReplicasAvailable"},
                    {"type": "Progressing", "status": "True", "reason": progressing},
                ],
            });
            if ready < desired {
                status["unavailableReplicas"] = json!(desired - ready);
            }
            object["status"] = status;
        });
        service.status = written.map(|object| (object, counts));
    }
}
