//! Hands out the details of a service's pods and calls.

use super::container::Container;
use super::latest::LatestGaugeValue;
use super::{Pod, ServiceState};
use crate::settings::DetectionSettings;
use picket_core::clues::{Clues, RequestCounts, SeenError};
use picket_core::time::Timestamp;

/// What one pod takes of its node. A value is 0 if nothing reports it.
#[derive(Clone, Debug, Default)]
pub struct PodUsage {
    pub pod: String,
    pub cores: f64,
    pub requested_cores: f64,
    pub memory_bytes: f64,
    pub disk_bytes: f64,
}

impl ServiceState {
    /// Returns the clues that need no knowledge of other workloads.
    pub fn clues(&self, now: Timestamp, settings: &DetectionSettings) -> Clues {
        let stamped = self.arrival.sender_time(now);
        let cores = self.pod_usages(now, settings).map(|pod| pod.cores);
        Clues {
            pods: self.tallies.pods(stamped).collect(),
            callees_unknown: !self.traced.has_spans() && self.sent.is_empty(),
            usual_ms: self.tallies.usual_ms,
            cpu_cores: cores.reduce(f64::max).filter(|cores| *cores > 0.0),
            stalled_since: self.stalled_since(now, settings),
            errors: self.errors().cloned().collect(),
            store: self.store_state(now),
            ..Clues::default()
        }
    }

    pub fn errors(&self) -> impl Iterator<Item = &SeenError> {
        self.errors.all()
    }

    /// Returns since when each of its pods has had a container that uses no CPU any more.
    pub fn stalled_since(&self, now: Timestamp, settings: &DetectionSettings) -> Option<Timestamp> {
        let (stamped, stale_ms) = (self.arrival.sender_time(now), settings.stale_after_ms());
        let of_pod = |pod: &Pod| {
            let all = pod.containers.values();
            let read = all.filter(|one| one.cpu.value_if_fresh(stamped, stale_ms).is_some());
            read.map(|one| one.stalled_since).max()
        };
        self.pods.values().filter_map(of_pod).min()?
    }

    /// Returns true if it answers 401, 403 or 404 in place of successes.
    pub const fn is_refusing(&self) -> bool {
        self.served.is_refusing || self.traced.served.is_refusing
    }

    /// Returns the recent calls by the name that the service uses for the callee.
    pub fn calls(&self, now: Timestamp) -> impl Iterator<Item = (&String, RequestCounts)> {
        self.tallies.callees(self.arrival.sender_time(now))
    }

    pub fn pod_usages(
        &self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> impl Iterator<Item = PodUsage> {
        let (stamped, stale_ms) = (self.arrival.sender_time(now), settings.stale_after_ms());
        let total = move |pod: &Pod, of: fn(&Container) -> &LatestGaugeValue| {
            let value = |one: &Container| of(one).value_if_fresh(stamped, stale_ms);
            let named = pod.containers.iter().filter(|(name, _)| !name.is_empty());
            let whole = pod.containers.get("").and_then(|whole| value(whole));
            whole.unwrap_or_else(|| named.filter_map(|(_, one)| value(one)).sum())
        };
        self.pods.iter().map(move |(name, pod)| PodUsage {
            pod: name.clone(),
            cores: total(pod, |c| &c.cpu),
            requested_cores: total(pod, |c| &c.cpu_request),
            memory_bytes: total(pod, |c| &c.memory),
            disk_bytes: total(pod, |c| &c.disk_use),
        })
    }
}
