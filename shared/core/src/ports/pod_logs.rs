//! Access to the logs of running pods.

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

#[derive(Clone, Debug, Default)]
pub struct LogRequest {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    /// It is rounded down to a second.
    pub since: Option<Timestamp>,
    pub tail_lines: Option<usize>,
    /// The answer ends here, so it lacks the newest lines.
    pub bytes_max: usize,
}

pub trait PodLogSource: Send + Sync {
    /// Returns the pods that have a running container. MUST NOT send a request.
    fn running_pods(&self, workload: &ServiceId) -> Vec<RunningPod>;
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
