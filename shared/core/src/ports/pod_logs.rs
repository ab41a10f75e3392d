//! Access to the logs of pods.

use super::PortResult;
use crate::ids::ServiceId;
use crate::time::Timestamp;
use std::pin::Pin;

pub type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

#[derive(Clone, Debug)]
pub struct RunningPod {
    pub is_ready: bool,
    pub name: String,
    /// The name and the start of each running container, with the sidecars last.
    pub containers: Vec<(String, Timestamp)>,
}

/// A run of a container whose log the kubelet keeps.
#[derive(Clone, Debug)]
pub struct ContainerRun {
    pub pod: String,
    pub container: String,
    /// `None` while it runs.
    pub end: Option<RunEnd>,
}

#[derive(Clone, Debug)]
pub struct RunEnd {
    pub at: Timestamp,
    pub exit_code: i64,
    pub reason: String,
    /// True if the kubelet calls this run the previous one.
    pub is_previous: bool,
}

#[derive(Clone, Debug, Default)]
pub struct LogRequest {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    pub is_previous: bool,
    /// It is rounded down to a second.
    pub since: Option<Timestamp>,
    pub tail_lines: Option<usize>,
    /// The answer ends here, so it lacks the newest lines.
    pub bytes_max: usize,
}

pub trait PodLogSource: Send + Sync {
    /// Returns the pods that have a running container. MUST NOT send a request.
    fn running_pods(&self, workload: &ServiceId) -> Vec<RunningPod>;
    /// Returns the runs of the workload, Job or pod with this name, pod by pod and the failing pods
    /// first. Of a running container, it leaves out an end before `since`. MUST NOT send a request.
    fn runs(&self, workload: &ServiceId, since: Timestamp) -> Vec<ContainerRun>;
    /// Returns lines that each begin with a time in RFC 3339. MUST end within a deadline.
    fn read(&self, request: LogRequest) -> Task<PortResult<Vec<u8>>>;
    /// Runs a task in the background, so that an unreachable node delays nothing else.
    fn spawn(&self, task: Task<()>);
}

impl std::fmt::Debug for dyn PodLogSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PodLogSource")
    }
}
