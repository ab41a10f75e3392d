//! Decides whether an anomaly is over. That needs evidence, because a service that is down raises
//! no anomaly either.

use super::harm::kind_of;
use super::{OBJECTS_PER_SERVICE_MAX, SeriesKey, ServiceState};
use crate::harm::{HarmMeter, Kind};
use crate::methods::series::Series;
use crate::settings::DetectionSettings;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;

/// A certificate has been replaced if the workload reports only others for this long.
const REPLACED_AFTER_MS: i64 = 300_000;
/// A volume or certificate without a reading for a day is no longer in use.
const UNREAD_MAX_MS: i64 = 86_400_000;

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
        let lasts = |peer| {
            let run = self.meter(peer).zip(kind_of(anomaly.symptom));
            run.is_some_and(|(meter, kind)| meter.run(kind).is_some())
        };
        // A service that sends only events and logs is silent while all is well.
        let reports = !self.arrival.has_metrics() || self.is_reporting(now, settings);
        match anomaly.symptom {
            Symptom::LatencyHigh | Symptom::ErrorRateHigh => !is_inherited && !lasts(None),
            Symptom::DependencyLatencyHigh | Symptom::DependencyErrorsHigh => {
                // A caller that serves its requests well may have stopped making these calls.
                let is_well = self.is_monitored(now, settings)
                    && !self.meter(None).is_some_and(HarmMeter::is_harmed);
                let harmed = self.series_of_anomaly(anomaly);
                let mut harmed = harmed.filter(|series| lasts(series.peer.as_deref()));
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
            _ => reports && !self.is_still_undone(anomaly),
        }
    }

    /// Returns true for a full volume or an expiring certificate whose last reading is no better than
    /// the anomaly's. Its readings have only stopped, as when the full volume has crashed its pod.
    pub fn is_still_exhausted(&self, anomaly: &Anomaly, now: Timestamp) -> bool {
        let object = anomaly.object.as_deref().unwrap_or_default();
        let last = match anomaly.symptom {
            Symptom::DiskFilling => self
                .volumes
                .get(object)
                .and_then(|own| own.available.back()),
            Symptom::CertificateExpiring => self.certificates.get(object).filter(|(at, _)| {
                let mut readings = self.certificates.values();
                !readings.any(|(other, _)| other.since_ms(*at) > REPLACED_AFTER_MS)
            }),
            _ => None,
        };
        !self.workload.is_deleted
            && now.since_ms(anomaly.last_seen) < UNREAD_MAX_MS
            && anomaly.least_severity() == Severity::Two
            && last.is_some_and(|(_, left)| *left <= anomaly.value)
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

    /// Makes the current levels usual, for the anomalies that began by `at`.
    pub fn accept_levels(&mut self, at: Timestamp, now: Timestamp, settings: &DetectionSettings) {
        self.accept_undone(at);
        self.inherited.retain(|anomaly| anomaly.onset > at);
        let is_accepted = |peer: &Option<&str>| {
            let mut runs = Kind::ALL
                .into_iter()
                .filter_map(|kind| self.meter(*peer)?.run(kind));
            runs.any(|(run, _)| run.onset <= at)
        };
        let accepted = self.peers().filter(is_accepted);
        for peer in Vec::from_iter(accepted.map(|peer| peer.map(str::to_owned))) {
            let errors = self.series_by_key(SeriesKey::of_calls(peer.as_deref())[1]);
            // Calls that have ended have no current level.
            let go_on = errors.is_some_and(|series| series.is_recent(now, settings));
            self.meters_mut(peer.as_deref())
                .for_each(|meter| meter.accept(at, go_on));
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
        self.inherit_undone(anomaly);
        if kind_of(anomaly.symptom).is_some() && self.inherited.len() < OBJECTS_PER_SERVICE_MAX {
            self.inherited.push(anomaly.clone());
        }
    }

    pub(super) fn continue_inherited_anomalies(&mut self, settings: &DetectionSettings) {
        for anomaly in std::mem::take(&mut self.inherited) {
            let all = self
                .series
                .values_mut()
                .chain(self.span_series.values_mut());
            let mut own = all.filter(|series| series.name == anomaly.series);
            let peer = own.find_map(|one| {
                one.continue_anomaly(&anomaly, settings)
                    .then(|| one.peer.clone())
            });
            match peer.zip(kind_of(anomaly.symptom)) {
                Some((peer, kind)) => self
                    .meters_mut(peer.as_deref())
                    .for_each(|meter| meter.inherit(kind, &anomaly)),
                None => self.inherited.push(anomaly),
            }
        }
    }
}
