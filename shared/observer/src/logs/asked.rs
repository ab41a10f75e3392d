//! Reads the logs that a model asks for. It has limits of its own, and yields to incidents.

use super::reading::WorkloadLogs;
use futures::channel::oneshot;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::{LOG_QUERY_SPAN_MS, LogAnswer, LogQuery};
use picket_core::ports::PodLogSource;
use picket_core::time::Timestamp;
use std::sync::Arc;

const READINGS_PER_MINUTE_MAX: usize = 12;
const CONCURRENT_READINGS_MAX: usize = 2;
/// Nobody waits for the answer to an older query, which a new process finds on the bus.
const QUERY_AGE_MS_MAX: i64 = 120_000;
const OFF: &str = "the observer of this cluster may not read logs (`read_logs` is off)";
const BUSY: &str = "the observer is reading other logs; ask again in a minute";
const NO_PODS: &str = "no container runs; the tool `workload` has the last lines of a crash";

#[derive(Debug, Default)]
pub struct AskedLogs {
    /// Of the last query that was read from the bus.
    pub revision: u64,
    starts: Vec<Timestamp>,
    readings: Vec<(ServiceId, oneshot::Receiver<LogAnswer>)>,
    refusals: Vec<(ServiceId, LogAnswer)>,
}

impl AskedLogs {
    /// `is_busy` says that incidents use much of what the API server should bear.
    pub fn start(
        &mut self,
        query: LogQuery,
        source: Option<&Arc<dyn PodLogSource>>,
        is_busy: bool,
        now: Timestamp,
    ) {
        let LogQuery { service, asked_at } = query;
        if now.since_ms(asked_at) > QUERY_AGE_MS_MAX {
            return;
        }
        self.starts.retain(|at| now.since_ms(*at) < 60_000);
        let is_full = is_busy
            || self.starts.len() >= READINGS_PER_MINUTE_MAX
            || self.readings.len() >= CONCURRENT_READINGS_MAX;
        let Some(source) = source.filter(|_| !is_full) else {
            let logs = Err(source.map_or(OFF, |_| BUSY).to_owned());
            return self.refusals.push((service, LogAnswer { asked_at, logs }));
        };
        let mut logs = WorkloadLogs::of_all_since(service.clone(), now.plus_ms(-LOG_QUERY_SPAN_MS));
        let (reader, (sender, reading)) = (source.clone(), oneshot::channel());
        source.spawn(Box::pin(async move {
            let found = logs.read(&*reader, &[], now).await;
            let logs = found.ok_or_else(|| logs.failure.unwrap_or_else(|| NO_PODS.to_owned()));
            _ = sender.send(LogAnswer { asked_at, logs });
        }));
        self.starts.push(now);
        self.readings.push((service, reading));
    }

    pub fn take_answers(&mut self) -> Vec<(ServiceId, LogAnswer)> {
        let mut answers = std::mem::take(&mut self.refusals);
        self.readings
            .retain_mut(|(service, reading)| match reading.try_recv() {
                Ok(None) => true,
                ended => {
                    answers.extend(ended.ok().flatten().map(|answer| (service.clone(), answer)));
                    false
                }
            });
        answers
    }
}
