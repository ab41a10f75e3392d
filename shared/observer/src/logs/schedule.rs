//! Decides when each workload's logs are read, within limits that spare the API server.

use super::novelty::LEAD_MS;
use super::reading::WorkloadLogs;
use super::wanted::Interest;
use futures::channel::oneshot;
use picket_core::blind_spot::BlindSpot;
use picket_core::clues::PodRequests;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::NewLogPatterns;
use picket_core::ports::PodLogSource;
use picket_core::time::Timestamp;
use picket_core::topics::PublishedLogs;
use std::collections::BTreeMap;
use std::sync::Arc;

const INTERVAL_MS: i64 = 15_000;
const READINGS_PER_INTERVAL_MAX: usize = 32;
const CONCURRENT_READINGS_MAX: usize = 8;
const WORKLOADS_MAX: usize = 100;
/// A harm that returns within this time is compared with the same past.
const MEMORY_MS: i64 = 5 * 60_000;
/// A harm that began this much later than the known one is another.
const OTHER_HARM_MS: i64 = 30 * 60_000;

#[derive(Debug, Default)]
struct Followed {
    /// `None` while a reading has it.
    logs: Option<WorkloadLogs>,
    wanted_at: Timestamp,
    due_at: Timestamp,
    failure: Option<String>,
}

type Reading = oneshot::Receiver<(WorkloadLogs, Option<NewLogPatterns>)>;

#[derive(Debug)]
pub struct LogSchedule {
    pub source: Arc<dyn PodLogSource>,
    pub planned_at: Option<Timestamp>,
    followed: BTreeMap<ServiceId, Followed>,
    readings: BTreeMap<ServiceId, Reading>,
    /// When the readings of the last interval began.
    starts: Vec<Timestamp>,
    left_out: usize,
}

impl LogSchedule {
    pub fn new(source: Arc<dyn PodLogSource>) -> Self {
        Self {
            source,
            planned_at: None,
            followed: BTreeMap::new(),
            readings: BTreeMap::new(),
            starts: Vec::new(),
            left_out: 0,
        }
    }

    pub fn start_due(
        &mut self,
        wanted: &[(ServiceId, Interest)],
        requests: impl Fn(&ServiceId) -> Vec<PodRequests>,
        now: Timestamp,
    ) {
        self.left_out = wanted.len().saturating_sub(WORKLOADS_MAX);
        let mut due = Vec::new();
        for (id, interest) in wanted.iter().take(WORKLOADS_MAX) {
            let one = self.followed.entry(id.clone()).or_insert(Followed {
                due_at: now,
                ..Followed::default()
            });
            one.wanted_at = now;
            if one.due_at <= now && !self.readings.contains_key(id) {
                // A lower rank waits longer, but gets its turn.
                let turn = one.due_at.plus_ms(interest.rank as i64 * INTERVAL_MS);
                due.push((turn, id, interest.onset));
            }
        }
        let has_room = self.followed.len() <= WORKLOADS_MAX;
        self.followed.retain(|_, one| {
            one.wanted_at == now || (has_room && now.since_ms(one.wanted_at) < MEMORY_MS)
        });
        self.starts.retain(|at| now.since_ms(*at) < INTERVAL_MS);
        let free = (READINGS_PER_INTERVAL_MAX - self.starts.len())
            .min(CONCURRENT_READINGS_MAX - self.readings.len());
        due.sort_by_key(|(turn, ..)| *turn);
        for (_, id, onset) in due.into_iter().take(free) {
            let one = self.followed.entry(id.clone()).or_default();
            one.due_at = now.plus_ms(INTERVAL_MS);
            let known = (one.logs.take())
                .filter(|logs| (-LEAD_MS..OTHER_HARM_MS).contains(&onset.since_ms(logs.onset)));
            let mut logs = known.unwrap_or_else(|| WorkloadLogs::new(id.clone(), onset));
            let (source, requests) = (self.source.clone(), requests(id));
            let (sender, reading) = oneshot::channel();
            self.source.spawn(Box::pin(async move {
                let found = logs.read(&*source, &requests, now).await;
                _ = sender.send((logs, found));
            }));
            self.readings.insert(id.clone(), reading);
            self.starts.push(now);
        }
    }

    pub fn take_results(&mut self) -> Vec<PublishedLogs> {
        let mut results = Vec::new();
        self.readings.retain(|id, reading| {
            match (reading.try_recv(), self.followed.get_mut(id)) {
                (Ok(None), _) => return true,
                (Ok(Some((mut logs, found))), Some(one)) => {
                    one.failure = logs.failure.take();
                    one.logs = Some(logs);
                    let service = id.clone();
                    results.extend(found.map(|logs| PublishedLogs { service, logs }));
                }
                (Err(_), Some(one)) => one.failure = Some("the reading was aborted".to_owned()),
                (_, None) => {}
            }
            false
        });
        results
    }

    /// Returns true if incidents use more than half of the readings.
    pub const fn is_busy(&self) -> bool {
        2 * self.starts.len() > READINGS_PER_INTERVAL_MAX
    }

    pub fn note_failure(&mut self, service: &ServiceId, why: String) {
        if let Some(one) = self.followed.get_mut(service) {
            one.failure = Some(why);
        }
    }

    /// These are notices, because Picket finds the harm without logs too.
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let all = self.followed.values();
        let mut wanted = all.filter(|one| Some(one.wanted_at) >= self.planned_at);
        let failed = wanted.find_map(|one| one.failure.as_ref()).map(|why| {
            BlindSpot::new(
                "pod_logs",
                format!("Diagnoses lack the logs of some pods: {why}."),
                "Check the pod's node and the bus, and that the observer may get `pods/log`.",
            )
        });
        let left_out = self.left_out;
        let limited = (left_out > 0).then(|| {
            BlindSpot::new(
                "pod_logs_limit",
                format!("Picket reads the logs of {WORKLOADS_MAX} troubled workloads, and leaves out {left_out}."),
                "Look for a cause that they share, and read the others with `kubectl logs`.",
            )
        });
        let spots = failed.into_iter().chain(limited);
        Vec::from_iter(spots.map(|spot| BlindSpot {
            is_notice: true,
            ..spot
        }))
    }
}
