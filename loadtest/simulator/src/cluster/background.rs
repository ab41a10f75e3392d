//! Simulates workloads that serve no requests: kube-proxy on every node, and scheduled jobs. Their
//! pods have the same container metrics as all others.

use super::SimCluster;
use crate::store::{ObjectKey, hash_text};
use crate::topology::NODES;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

pub(super) const NODE_AGENT: (&str, &str) = ("kube-system", "kube-proxy");
const JOB_IMAGE: &str = "registry.local/jobs:v2.3.1";
const NODE_AGENT_IMAGE: &str = "registry.k8s.io/kube-proxy:v1.33.2";
/// Maximum number of finished jobs that a `CronJob` keeps.
const FINISHED_JOBS_MAX: usize = 3;

struct CronJobSpec {
    name: &'static str,
    namespace: &'static str,
    schedule: &'static str,
    every_s: i64,
    /// Start of the first run, in seconds after the cluster's start at 08:00.
    first_s: i64,
    lasts_s: i64,
    cores: f64,
    memory_mib: f64,
    /// The service that the job calls, and the load that it adds as a share of the normal load.
    loads: (&'static str, f64),
}

const CRON_JOBS: [CronJobSpec; 2] = [
    CronJobSpec {
        name: "price-sync",
        namespace: "shop",
        schedule: "5,20,35,50 * * * *",
        every_s: 900,
        first_s: 300,
        lasts_s: 90,
        cores: 0.4,
        memory_mib: 180.0,
        loads: ("catalog", 0.35),
    },
    CronJobSpec {
        name: "nightly-backup",
        namespace: "logistics",
        schedule: "0 2 * * *",
        every_s: 86_400,
        first_s: 18 * 3600,
        lasts_s: 1500,
        cores: 0.9,
        memory_mib: 700.0,
        loads: ("stock", 0.5),
    },
];

/// A pod that serves no requests.
#[derive(Clone, Debug)]
pub(crate) struct BackgroundPod {
    /// Kind and name of the workload.
    pub workload: (&'static str, &'static str),
    pub namespace: &'static str,
    /// Name of the job, and the index of its `CronJob`.
    pub job: Option<(String, usize)>,
    pub name: String,
    pub uid: String,
    pub node: &'static str,
    pub image: &'static str,
    pub since: Timestamp,
    pub is_finished: bool,
    pub cores: f64,
    pub cpu_s: f64,
    pub memory_bytes: f64,
}

/// All pods that serve no requests, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct BackgroundPods {
    pub pods: Vec<BackgroundPod>,
}

fn pod_template(name: &str, image: &str) -> Value {
    json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": name, "image": image}], "restartPolicy": "Always"}})
}

impl BackgroundPod {
    fn to_object(&self, owner: &Value) -> Value {
        let (name, started) = (self.workload.1, self.since.to_rfc3339());
        let mut spec = pod_template(name, self.image)["spec"].clone();
        spec["nodeName"] = json!(self.node);
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": self.name, "namespace": self.namespace, "labels": {"app": name}, "annotations": {},
                "ownerReferences": [{
                    "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
                    "uid": owner["metadata"]["uid"], "controller": true, "blockOwnerDeletion": true,
                }],
            },
            "spec": spec,
            "status": {
                "phase": "Running",
                "startTime": started,
                "conditions": [
                    {"type": "PodScheduled", "status": "True"},
                    {"type": "Ready", "status": "True", "lastTransitionTime": started},
                ],
                "containerStatuses": [{
                    "name": name, "image": self.image, "ready": true, "started": true, "restartCount": 0,
                    "state": {"running": {"startedAt": started}}, "lastState": {},
                }],
            },
        })
    }
}

impl SimCluster {
    /// Creates the nodes, the kube-proxy pod on each node, and the `CronJob`s.
    pub(super) fn set_up_background_workloads(&mut self) {
        let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": self.now.to_rfc3339()}]);
        for node in NODES {
            self.create_object(
                json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node, "labels": {}, "annotations": {}}, "spec": {},
                "status": {"conditions": ready}}),
            );
        }
        let (namespace, name) = NODE_AGENT;
        let nodes = NODES.len();
        let agent = self.create_object(json!({
            "apiVersion": "apps/v1",
            "kind": "DaemonSet",
            "metadata": {"name": name, "namespace": namespace, "labels": {"app": name}, "annotations": {}},
            "spec": {"selector": {"matchLabels": {"app": name}}, "template": pod_template(name, NODE_AGENT_IMAGE)},
            "status": {
                "desiredNumberScheduled": nodes, "currentNumberScheduled": nodes, "numberReady": nodes, "numberAvailable": nodes,
                "updatedNumberScheduled": nodes, "numberMisscheduled": 0, "observedGeneration": 1,
            },
        }));
        for node in NODES {
            let pod = BackgroundPod {
                workload: ("DaemonSet", name),
                namespace,
                job: None,
                name: format!("{name}-{}", name_suffix(node)),
                uid: String::new(),
                node,
                image: NODE_AGENT_IMAGE,
                since: self.now,
                is_finished: false,
                cores: 0.01,
                cpu_s: 0.0,
                memory_bytes: 48e6,
            };
            self.start_background_pod(pod, &agent);
        }
        for plan in &CRON_JOBS {
            self.create_object(json!({
                "apiVersion": "batch/v1",
                "kind": "CronJob",
                "metadata": {"name": plan.name, "namespace": plan.namespace, "labels": {}, "annotations": {}},
                "spec": {"schedule": plan.schedule, "suspend": false, "jobTemplate": {"spec": {"template": pod_template(plan.name, JOB_IMAGE)}}},
                "status": {"active": []},
            }));
        }
    }

    fn create_object(&mut self, object: Value) -> Value {
        match self.store.create(object) {
            Ok(made) => (*made).clone(),
            Err(error) => {
                tracing::error!(%error, "cannot create a background object");
                Value::Null
            }
        }
    }

    fn start_background_pod(&mut self, mut pod: BackgroundPod, owner: &Value) {
        let made = self.create_object(pod.to_object(owner));
        made["metadata"]["uid"]
            .as_str()
            .unwrap_or_default()
            .clone_into(&mut pod.uid);
        self.background.pods.push(pod);
    }

    /// Starts and ends scheduled jobs, and adds one second of their load and CPU time.
    pub(super) fn run_background_workloads(&mut self) {
        if self.parameters.emitter.is_none() {
            return;
        }
        let second = self.now.since_ms(self.started_at) / 1000;
        for (place, plan) in CRON_JOBS.iter().enumerate() {
            let of_run = second - plan.first_s;
            if of_run < 0 {
                continue;
            }
            match of_run % plan.every_s {
                0 => self.start_job(place),
                since if since == plan.lasts_s => self.end_job(place),
                _ => {}
            }
            if of_run % plan.every_s < plan.lasts_s
                && let Some(at) = self.service_index(plan.loads.0)
            {
                self.add_load(at, plan.loads.1);
            }
        }
        for pod in self
            .background
            .pods
            .iter_mut()
            .filter(|pod| !pod.is_finished)
        {
            pod.cpu_s += pod.cores;
        }
    }

    fn start_job(&mut self, place: usize) {
        let plan = &CRON_JOBS[place];
        let cron_job = ObjectKey::new("batch/v1", "CronJob", plan.namespace, plan.name);
        let uid = self
            .store
            .get(&cron_job)
            .map_or(Value::Null, |object| object["metadata"]["uid"].clone());
        let name = format!("{}-{}", plan.name, self.now.0 / 60_000);
        let job = self.create_object(json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {
                "name": name, "namespace": plan.namespace, "labels": {}, "annotations": {},
                "ownerReferences": [{"apiVersion": "batch/v1", "kind": "CronJob", "name": plan.name, "uid": uid, "controller": true}],
            },
            "spec": {"parallelism": 1, "completions": 1, "template": pod_template(plan.name, JOB_IMAGE)},
            "status": {"active": 1, "startTime": self.now.to_rfc3339()},
        }));
        let pod = BackgroundPod {
            workload: ("CronJob", plan.name),
            namespace: plan.namespace,
            name: format!("{name}-{}", name_suffix(&name)),
            job: Some((name, place)),
            uid: String::new(),
            node: NODES[place % NODES.len()],
            image: JOB_IMAGE,
            since: self.now,
            is_finished: false,
            cores: plan.cores,
            cpu_s: 0.0,
            memory_bytes: plan.memory_mib * 1_048_576.0,
        };
        self.start_background_pod(pod, &job);
    }

    fn end_job(&mut self, place: usize) {
        let (plan, ended) = (&CRON_JOBS[place], self.now.to_rfc3339());
        let is_own = |pod: &BackgroundPod| pod.job.as_ref().is_some_and(|(_, of)| *of == place);
        let job_key = |pod: &BackgroundPod| {
            ObjectKey::new(
                "batch/v1",
                "Job",
                pod.namespace,
                pod.job.as_ref().map_or("", |(name, _)| name.as_str()),
            )
        };
        for pod in self
            .background
            .pods
            .iter_mut()
            .filter(|pod| is_own(pod) && !pod.is_finished)
        {
            pod.is_finished = true;
            self.store.update(&ObjectKey::new("v1", "Pod", pod.namespace, &pod.name), |object| {
                let started = object["status"]["startTime"].clone();
                let status = &mut object["status"];
                status["phase"] = json!("Succeeded");
                status["conditions"][1] =
                    json!({"type": "Ready", "status": "False", "reason": "PodCompleted", "lastTransitionTime": ended});
                status["containerStatuses"][0]["ready"] = json!(false);
                status["containerStatuses"][0]["state"] =
                    json!({"terminated": {"reason": "Completed", "exitCode": 0, "startedAt": started, "finishedAt": ended}});
            });
            self.store.update(&job_key(pod), |job| {
                job["status"] = json!({"succeeded": 1, "completionTime": ended, "conditions": [{"type": "Complete", "status": "True"}]});
            });
        }
        self.store.update(
            &ObjectKey::new("batch/v1", "CronJob", plan.namespace, plan.name),
            |cron_job| {
                cron_job["status"]["lastSuccessfulTime"] = json!(ended);
            },
        );
        let kept = self
            .background
            .pods
            .iter()
            .filter(|pod| is_own(pod))
            .count();
        let mut surplus = kept.saturating_sub(FINISHED_JOBS_MAX);
        let (store, pods) = (&mut self.store, &mut self.background.pods);
        pods.retain(|pod| {
            if surplus == 0 || !is_own(pod) {
                return true;
            }
            surplus -= 1;
            _ = store.delete(&ObjectKey::new("v1", "Pod", pod.namespace, &pod.name), None);
            _ = store.delete(&job_key(pod), None);
            false
        });
    }
}

/// Derives a five-character suffix for a generated name from a hash of the text.
fn name_suffix(text: &str) -> String {
    const LETTERS: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";
    let hash = hash_text(text);
    (0..5)
        .map(|place| char::from(LETTERS[(hash >> (8 * place)) as usize % LETTERS.len()]))
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::SimCluster;
    use crate::emitters::MonitoringSetup;
    use crate::parameters::SimParameters;
    use picket_core::time::Timestamp;

    #[test]
    fn runs_jobs_on_schedule_and_prunes_old_ones() {
        let parameters = SimParameters {
            emitter: Some(MonitoringSetup::Every60s),
            ..SimParameters::default()
        };
        let mut cluster = SimCluster::new("east", 1, Timestamp(1_767_600_000_000), parameters);
        let mut running = 0;
        for second in (10..=5_400).step_by(10) {
            cluster.advance(Timestamp(1_767_600_000_000 + second * 1_000));
            running += cluster
                .background
                .pods
                .iter()
                .filter(|pod| pod.job.is_some() && !pod.is_finished)
                .count()
                * 10;
        }
        // Six runs of `price-sync`, 90 s each.
        assert_eq!(running, 540);
        assert_eq!(cluster.store.list("batch/v1", "Job", None).len(), 3);
        let pods = cluster.store.list("v1", "Pod", Some("shop"));
        assert_eq!(
            pods.iter()
                .filter(|pod| pod["status"]["phase"] == "Succeeded")
                .count(),
            3
        );
    }
}
