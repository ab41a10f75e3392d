//! Watches one kind of work: the requests of a service, its tasks, or a queue.

use super::backlog::{BacklogWatch, PastRise};
use super::creep::{CreepWatch, PastCreep};
use super::meter::WorkMeter;
use super::queue::{QueueSeries, is_parking_queue};
use super::stop::{StopHabits, StopWatch};
use super::{MEMORY_MS, Shortfall, Step};
use picket_core::anomaly::Symptom;
use picket_core::harm::{BACKLOG_GROWING, WORK_STOPPED};
use picket_core::time::{HOUR_MS, Timestamp};
use serde::{Deserialize, Serialize};

/// Prometheus repeats the last value of a silent series for five minutes.
const REPEATED_MS: i64 = 330_000;
/// Harm that has ended is reported for this long, so that its incident learns of the end.
const ENDED_MS: i64 = 10_000;

/// What is kept across restarts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WorkHabits {
    stops: StopHabits,
    rises: Vec<PastRise>,
    creeps: Vec<PastCreep>,
}

impl WorkHabits {
    /// Orders histories by their length.
    pub fn extent(&self) -> usize {
        self.stops.known_hours() + self.rises.len() + self.creeps.len()
    }
}

/// What other telemetry says about some work.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Circumstances {
    /// By the sender's clock.
    pub now: Timestamp,
    pub sigma: f64,
    pub ready_pods: Option<f64>,
    /// The newest span of any service.
    pub traced_at: Timestamp,
    pub is_meant_to_stop: bool,
    /// Whether a worker takes from this queue at its usual pace.
    pub is_worked_on: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct WorkWatch {
    pub meter: WorkMeter,
    pub stop: StopWatch,
    pub backlog: BacklogWatch,
    pub creep: CreepWatch,
    /// The name of the queue, unless this is other work or all queues of a broker.
    pub queue: Option<String>,
    pub lengths: QueueSeries,
    pub counters: QueueSeries,
    /// When the work last appeared in any telemetry.
    pub seen_at: Timestamp,
    pub counted_at: Option<Timestamp>,
    pub probed_at: Timestamp,
    /// The spans of this work since the last step.
    pub spans: f64,
    /// Whether its senders report nothing, instead of zero, while they have no work.
    pub is_silent_when_idle: bool,
    /// The newest steps that the watches of stops and of backlogs have used.
    used: [Option<Step>; 2],
    ended: [Option<(Timestamp, Shortfall)>; 2],
}

impl WorkWatch {
    pub const SYMPTOMS: [Symptom; 2] = [WORK_STOPPED, BACKLOG_GROWING];

    /// In the order of [`Self::SYMPTOMS`].
    pub fn shortfalls(&self) -> [Option<&Shortfall>; 2] {
        [
            self.stop.shortfall(),
            self.backlog.shortfall().or(self.creep.shortfall()),
        ]
    }

    pub fn is_harmed(&self) -> bool {
        self.shortfalls().iter().any(Option::is_some)
    }

    pub fn last_step(&self) -> Option<Step> {
        self.used.into_iter().flatten().max_by_key(|step| step.at)
    }

    pub fn habits(&self) -> WorkHabits {
        WorkHabits {
            stops: self.stop.habits.clone(),
            rises: self.backlog.past.clone(),
            creeps: self.creep.past.clone(),
        }
    }

    pub fn restore(&mut self, habits: WorkHabits) {
        if habits.extent() > self.habits().extent() {
            (self.stop.habits, self.backlog.past) = (habits.stops, habits.rises);
            self.creep.past = habits.creeps;
        }
    }

    /// Temporary queues come and go, and have no habits to keep.
    pub fn is_forgotten(&self, now: Timestamp) -> bool {
        let silent_ms = now.since_ms(self.seen_at);
        let is_new = || {
            self.backlog.past.is_empty()
                && self.creep.past.is_empty()
                && self.stop.habits.known_hours() < 24
        };
        silent_ms > HOUR_MS && !self.is_harmed() && (silent_ms > MEMORY_MS || is_new())
    }

    /// Returns the harm that current reports show.
    pub fn close(&mut self, around: Circumstances) -> [Option<Shortfall>; 2] {
        let (now, mut before) = (around.now, self.shortfalls().map(|found| found.cloned()));
        if let Some((step, is_whole)) = self.meter.close(now, around.ready_pods) {
            self.observe(step, is_whole, around);
        }
        if around.is_meant_to_stop {
            self.stop.accept();
        }
        self.lengths.forget_old(now);
        self.counters.forget_old(now);
        if let Some(step) = self.used[0] {
            let done = self.meter.pending().max(self.spans);
            self.stop.end_if_resumed(Step { done, ..step });
        }
        [0, 1].map(|kind| {
            let Some(found) = self.shortfalls()[kind].cloned() else {
                if let Some(mut found) = before[kind].take() {
                    found.harm.goes_on = false;
                    self.ended[kind] = Some((now, found));
                }
                self.ended[kind].take_if(|(at, _)| now.since_ms(*at) > ENDED_MS);
                return self.ended[kind].clone().map(|(_, found)| found);
            };
            let step = self.used[kind].filter(|step| now.since_ms(step.at) <= 3 * step.ms)?;
            // After a restart, older telemetry is read first.
            (step.at >= found.last_seen).then_some(found)
        })
    }

    fn observe(&mut self, mut step: Step, is_whole: bool, around: Circumstances) {
        step.done = step.done.max(std::mem::take(&mut self.spans));
        if self.queue.as_deref().is_some_and(is_parking_queue) {
            return;
        }
        let is_counted = self.counted_at.is_some();
        let is_reported = match self.counted_at {
            Some(at) => self.is_silent_when_idle || step.at.since_ms(at) < step.ms,
            None => self.is_silent_when_idle && step.at.since_ms(around.traced_at) < step.ms / 2,
        };
        // If even probes have stopped, the values may be repeated ones.
        let is_frozen = (step.ms..REPEATED_MS).contains(&step.at.since_ms(self.probed_at));
        if is_whole && (step.done > 0.0 || (is_reported && !is_frozen)) {
            self.stop.observe(step, !is_counted, around.sigma);
            self.used[0] = Some(step);
        }
        // Without a label for the queue, each node of RabbitMQ reports the sum of its own queues.
        let are_shares = self.queue.is_none() && self.lengths.metric.starts_with("rabbitmq_");
        if let Some(length) = self.lengths.total(step, are_shares).filter(|_| is_whole) {
            if around.is_worked_on && !is_counted && self.backlog.shortfall().is_none() {
                self.backlog.excuse_rise();
            }
            self.backlog.observe(step, length, is_counted, around.sigma);
            self.creep.observe(step, length, is_counted);
            self.used[1] = Some(step);
        }
    }
}
