//! Decides whether an anomaly is over. That needs evidence, because a service that is down raises
//! no anomaly either.

use super::{OBJECTS_PER_SERVICE_MAX, ServiceState};
use crate::methods::outage::OutageWatch;
use crate::methods::series::Series;
use crate::settings::DetectionSettings;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::time::Timestamp;

impl ServiceState {
    /// Returns true if measurements show that an anomaly, which is no longer reported, has ended.
    pub fn has_recovered(
        &self,
        anomaly: &Anomaly,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> bool {
        if self.workload.is_deleted {
            return true;
        }
        let is_inherited = self.inherited.iter().any(|a| a.series == anomaly.series);
        let mut harmed = self
            .series_of_anomaly(anomaly)
            .filter(|series| series.is_harmed());
        // A service that sends only events and logs is silent while all is well.
        let reports = !self.arrival.has_metrics() || self.is_reporting(now, settings);
        match anomaly.symptom {
            Symptom::LatencyHigh | Symptom::ErrorRateHigh => {
                !is_inherited && harmed.next().is_none()
            }
            Symptom::DependencyLatencyHigh | Symptom::DependencyErrorsHigh => {
                // A caller that serves its requests well may have stopped making these calls.
                let is_well = self.is_monitored(now, settings) && !self.are_requests_harmed();
                (is_well || !is_inherited)
                    && harmed.all(|series| is_well && !series.is_recent(now, settings))
            }
            Symptom::OomKilled
            | Symptom::Restarts
            | Symptom::CrashLoop
            | Symptom::ReplicasUnavailable
            | Symptom::FailedScheduling => self
                .workload
                .pods(now)
                .map_or(reports, |pods| pods.ready() > 0 && pods.lacking() == 0),
            _ => reports,
        }
    }

    /// Returns the series that raised an anomaly, and the other one about the same calls.
    fn series_of_anomaly(&self, anomaly: &Anomaly) -> impl Iterator<Item = &Series> {
        let mut all = self.span_series.iter().chain(&self.series);
        let name = all
            .find(|(_, series)| series.name == anomaly.series)
            .map_or(&anomaly.series, |(name, _)| name);
        [self.series.get(name), self.span_series.get(name)]
            .into_iter()
            .flatten()
    }

    /// Returns true if the requests that the service serves are slow or fail.
    pub(super) fn are_requests_harmed(&self) -> bool {
        let mut all = self.series.values().chain(self.span_series.values());
        all.any(|series| series.peer.is_none() && series.is_harmed())
    }

    /// Makes the current levels usual, for the anomalies that began by `at`.
    pub fn accept_levels(&mut self, at: Timestamp, now: Timestamp, settings: &DetectionSettings) {
        self.inherited.retain(|anomaly| anomaly.onset > at);
        for calls in self.traced.sent.values_mut() {
            if calls.watch.outage.is_some_and(|(since, ..)| since <= at) {
                calls.watch = OutageWatch::default();
            }
        }
        for (name, series) in &mut self.series {
            let by_metric = series.accept(at, now, settings);
            let Some(of_spans) = self.span_series.get_mut(name) else {
                continue;
            };
            // If only one of the two has an anomaly, the other must learn the new level too.
            match (by_metric, of_spans.accept(at, now, settings)) {
                (false, true) => series.restart_warm_up(settings),
                (true, false) => of_spans.restart_warm_up(settings),
                _ => {}
            }
        }
    }

    /// Remembers an anomaly that an earlier detector found, with the level from before it.
    pub fn inherit_anomaly(&mut self, anomaly: &Anomaly) {
        let has_level = matches!(
            anomaly.symptom,
            Symptom::LatencyHigh
                | Symptom::ErrorRateHigh
                | Symptom::DependencyLatencyHigh
                | Symptom::DependencyErrorsHigh
        );
        if has_level && self.inherited.len() < OBJECTS_PER_SERVICE_MAX {
            self.inherited.push(anomaly.clone());
        }
    }

    pub(super) fn continue_inherited_anomalies(&mut self, settings: &DetectionSettings) {
        let (of_metrics, of_spans) = (&mut self.series, &mut self.span_series);
        self.inherited.retain(|anomaly| {
            let mut all = of_metrics.values_mut().chain(of_spans.values_mut());
            !all.any(|series| {
                series.name == anomaly.series && series.continue_anomaly(anomaly, settings)
            })
        });
    }
}
