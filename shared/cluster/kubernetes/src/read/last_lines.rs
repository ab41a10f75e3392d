//! Reads the last log lines of containers that ended, because often only these lines show the
//! cause.

use crate::ApiObjects;
use picket_core::redact::Redacted;
use picket_inventory::{ContainerLog, ListedProblem, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeMap;

/// The maximum number of logs to read per update.
const LOGS_PER_UPDATE_MAX: usize = 10;

/// The last log lines of each workload with a problem.
#[derive(Clone, Debug, Default)]
pub struct LastLogLines(BTreeMap<ProblemSubject, (ContainerLog, Vec<Redacted>)>);

impl LastLogLines {
    /// Reads the missing logs that these problems refer to, and drops all others.
    pub async fn update(&mut self, objects: &ApiObjects, listed: &[&ListedProblem]) {
        let wanted: BTreeMap<ProblemSubject, ContainerLog> = listed
            .iter()
            .filter_map(|listed| {
                Some((listed.problem.workload.clone(), listed.problem.log.clone()?))
            })
            .collect();
        self.0
            .retain(|workload, (log, _)| wanted.get(workload) == Some(log));
        let missing = wanted
            .into_iter()
            .filter(|(workload, _)| !self.0.contains_key(workload))
            .take(LOGS_PER_UPDATE_MAX);
        let read = missing.map(|(workload, log)| async move {
            // Many roles do not allow reading logs. The problem is then reported without log lines.
            let read = async |log: &ContainerLog| {
                let lines = objects.last_messages(log).await;
                lines.unwrap_or_default()
            };
            let mut lines = read(&log).await;
            // The kubelet keeps only one ended container, which may be the current one by now.
            if lines.is_empty() && log.previous {
                let current = ContainerLog {
                    previous: false,
                    ..log.clone()
                };
                lines = read(&current).await;
            }
            (workload, (log, lines))
        });
        self.0.extend(futures::future::join_all(read).await);
    }

    /// Returns the last log lines of one workload.
    #[must_use]
    pub fn for_workload(&self, workload: &ProblemSubject) -> &[Redacted] {
        self.0.get(workload).map_or(&[], |(_, lines)| lines)
    }
}

/// Removes from a pod's status what its containers wrote when they ended.
pub(crate) fn remove_termination_messages(pod: &mut Value) {
    let status = pod.get_mut("status").and_then(Value::as_object_mut);
    let lists = status.into_iter().flat_map(|status| status.values_mut());
    for container in lists.filter_map(Value::as_array_mut).flatten() {
        for state in ["/state/terminated", "/lastState/terminated"] {
            let Some(Value::Object(ended)) = container.pointer_mut(state) else {
                continue;
            };
            // If the container never ran, the runtime wrote the message.
            let reason = ended.get("reason").and_then(Value::as_str);
            if !matches!(reason, Some("StartError" | "ContainerCannotRun")) {
                ended.shift_remove("message");
            }
        }
    }
}

/// Returns a problem that refers to the previous log of a pod in the namespace `shop`.
#[cfg(test)]
pub fn crash_of_pod(name: &str) -> picket_inventory::Problem {
    use picket_inventory::{Impact, Problem, ProblemReason};
    let pod = ProblemSubject::new("Pod", &("shop".into(), name.into()));
    let (summary, next_step, since): (_, String, _) = Default::default();
    let (reason, impact) = (ProblemReason::CrashLoop, Impact::Down);
    Problem {
        log: Some(ContainerLog {
            namespace: "shop".into(),
            pod: name.into(),
            container: "app".into(),
            previous: true,
            restarts: 7,
        }),
        ..Problem::new(pod, reason, impact, summary, next_step, since)
    }
}
