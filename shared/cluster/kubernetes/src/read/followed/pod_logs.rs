//! Reads the logs of the pods that the watches know.

use super::{ClusterMirror, WatchingReader, lock_mirror};
use crate::ApiObjects;
use crate::client::api::percent_encode;
use crate::client::error::{CallKind, RequestError, port_error};
use crate::client::objects::Kind;
use axum::http::Request;
use futures::AsyncReadExt as _;
use picket_core::ids::ServiceId;
use picket_core::ports::{
    ContainerRun, LogRequest, PodLogSource, PortError, PortResult, RunEnd, RunningPod, Task,
};
use picket_core::time::Timestamp;
use picket_inventory::record::{Container, Pod};
use std::cmp::Reverse;
use std::sync::{Arc, Mutex};

struct PodLogs(Arc<Mutex<ClusterMirror>>, ApiObjects);

impl WatchingReader {
    #[must_use]
    pub fn log_source(&self) -> Arc<dyn PodLogSource> {
        Arc::new(PodLogs(self.mirror.clone(), self.lists.objects().clone()))
    }
}

impl PodLogSource for PodLogs {
    fn running_pods(&self, workload: &ServiceId) -> Vec<RunningPod> {
        let mirror = lock_mirror(&self.0);
        let (inventory, namespace) = (mirror.inventory(), workload.namespace.as_str());
        let is_own = |pod: &Pod| {
            let owner = inventory.workload_of(namespace, pod);
            owner.to_service_id(&workload.cluster) == *workload
        };
        let pods = inventory
            .pods
            .range((namespace.to_owned(), String::new())..);
        pods.take_while(|(key, _)| key.0 == namespace)
            .filter(|(_, pod)| is_own(pod))
            .filter_map(|(_, pod)| running_pod(pod))
            .collect()
    }

    fn runs(&self, workload: &ServiceId, since: Timestamp) -> Vec<ContainerRun> {
        let mirror = lock_mirror(&self.0);
        let (inventory, namespace) = (mirror.inventory(), workload.namespace.as_str());
        let pods = inventory
            .pods
            .range((namespace.to_owned(), String::new())..);
        let pods = pods.take_while(|(key, _)| key.0 == namespace);
        let mut pods =
            Vec::from_iter(pods.map(|(_, pod)| (inventory.workload_of(namespace, pod), pod)));
        let is_known = pods
            .iter()
            .any(|(owner, _)| owner.to_service_id(&workload.cluster) == *workload);
        let name = workload.workload_name();
        pods.retain(|(owner, pod)| {
            if is_known {
                return owner.to_service_id(&workload.cluster) == *workload;
            }
            let is_controller = pod.owner.as_ref().is_some_and(|owner| owner.name == name);
            owner.name == name || pod.name == name || is_controller
        });
        pods.sort_by_key(|(_, pod)| {
            let is_old = pod.is_finished() && pod.created < since;
            (
                is_old,
                pod.is_ready() || pod.phase == "Succeeded",
                Reverse(pod.created),
            )
        });
        pods.iter()
            .flat_map(|(_, pod)| runs_of(pod, since))
            .collect()
    }

    fn read(&self, request: LogRequest) -> Task<PortResult<Vec<u8>>> {
        Box::pin(read_log(self.1.clone(), request))
    }

    fn spawn(&self, task: Task<()>) {
        tokio::spawn(task);
    }
}

fn runs_of(pod: &Pod, since: Timestamp) -> Vec<ContainerRun> {
    let mut containers = Vec::from_iter(&pod.containers);
    containers.retain(|it| !it.is_init || it.is_sidecar || !pod.has_completed(it));
    containers.sort_by_key(|container| container.is_sidecar);
    let runs = |container: &Container| {
        let end = container.latest_end().map(|ended| RunEnd {
            at: ended.at.unwrap_or(pod.created),
            exit_code: ended.exit_code,
            reason: ended.reason.clone(),
            is_previous: container.has_restarted_since_end(),
        });
        let end = end.filter(|end| end.at >= since || !container.is_running());
        let ends = end
            .map(Some)
            .into_iter()
            .chain(container.is_running().then_some(None));
        Vec::from_iter(ends.map(|end| ContainerRun {
            pod: pod.name.clone(),
            container: container.name.clone(),
            end,
        }))
    };
    containers.into_iter().flat_map(runs).collect()
}

fn running_pod(pod: &Pod) -> Option<RunningPod> {
    let mut running = Vec::from_iter(pod.containers.iter().filter(|one| one.is_running()));
    running.sort_by_key(|one| one.is_sidecar);
    (!running.is_empty()).then(|| RunningPod {
        name: pod.name.clone(),
        // A pod that is being replaced does not do badly.
        is_ready: pod.is_ready() || pod.deletion_deadline.is_some(),
        containers: (running.iter())
            .map(|one| (one.name.clone(), one.changed_at().unwrap_or(pod.created)))
            .collect(),
    })
}

async fn read_log(objects: ApiObjects, log: LogRequest) -> PortResult<Vec<u8>> {
    let what = format!("log of Pod {}/{}", log.namespace, log.pod);
    let bytes_max = log.bytes_max as u64;
    let mut path = format!(
        "{}/{}/log?container={}&timestamps=true&limitBytes={bytes_max}",
        Kind::Pod.collection_path(Some(log.namespace.as_str())),
        percent_encode(&log.pod),
        percent_encode(&log.container)
    );
    if log.is_previous {
        path += "&previous=true";
    }
    if let Some(since) = log.since {
        path += &format!("&sinceTime={}", percent_encode(&since.to_rfc3339()));
    }
    if let Some(lines) = log.tail_lines {
        path += &format!("&tailLines={lines}");
    }
    let request = Request::builder().uri(path).body(Vec::new());
    let request = request.map_err(|error| PortError::refused(what.clone(), error.to_string()))?;
    let answer = objects.send_with_deadline(request, move |client, request| async move {
        let body = Box::pin(client.request_stream(request).await?);
        let mut bytes = Vec::new();
        match body.take(bytes_max).read_to_end(&mut bytes).await {
            Ok(_) => Ok(bytes),
            Err(error) => Err(RequestError::Unknown(error.to_string())),
        }
    });
    (answer.await).map_err(|error| port_error(&what, CallKind::Read, error))
}
