//! Notices that a cluster has lost its metrics, and says which anomalies are out of sight then.

use super::Detector;
use crate::correlate::holds_incident_open;
use crate::intake::cadence::ReportingInterval;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::ids::ServiceId;
use picket_core::signal::{Resource, SignalBatch};
use picket_core::time::Timestamp;

/// Shorter than the time in which an anomaly goes stale and its incident ends.
const SILENCE_MIN_MS: i64 = 30_000;
/// Detection needs this many reports to find a lasting fault again. So many also make a source one
/// whose silence means something.
const REPORTS_MIN: u32 = 3;

/// The metrics that arrive in one way.
#[derive(Clone, Debug, Default)]
struct Source {
    has_reported: bool,
    cadence: ReportingInterval,
    last_at: Timestamp,
    reports: u32,
    /// Its last report before a silence, and the number of reports since.
    loss: Option<(Timestamp, u32)>,
}

impl Source {
    fn tick(&mut self, now: Timestamp) {
        let is_silent = now.since_ms(self.last_at) > self.cadence.timeout_ms(SILENCE_MIN_MS);
        if is_silent && self.reports >= REPORTS_MIN {
            self.loss = Some((self.last_at, 0));
        }
        if std::mem::take(&mut self.has_reported) {
            self.cadence.record_report(now);
            self.last_at = now;
            self.reports = self.reports.saturating_add(1);
            let loss = self.loss.map(|(since, reports)| (since, reports + 1));
            self.loss = loss.filter(|(_, reports)| *reports < REPORTS_MIN);
        }
    }
}

/// SDKs go on reporting when Prometheus stops, so they are a source of their own.
#[derive(Clone, Debug, Default)]
pub(super) struct MetricSources {
    scraped: Source,
    sdks: Source,
}

impl MetricSources {
    pub fn record_report(&mut self, sender: &Resource) {
        if sender.attributes.value("telemetry.sdk.language").is_some() {
            self.sdks.has_reported = true;
        } else {
            // The observer reads the metrics API when it gets nothing better.
            let source = sender.attributes.value(SignalBatch::SOURCE_ATTRIBUTE);
            self.scraped.has_reported |= source.is_none();
        }
    }

    pub fn tick(&mut self, now: Timestamp) {
        self.scraped.tick(now);
        self.sdks.tick(now);
    }

    /// SDKs also fall silent when their applications are deleted, so scraped metrics decide.
    fn deciding(&self) -> Option<&Source> {
        let mut sources = [&self.scraped, &self.sdks].into_iter();
        sources.find(|source| source.reports >= REPORTS_MIN)
    }

    fn lost_since(&self) -> Option<Timestamp> {
        self.deciding()?.loss.map(|(since, _)| since)
    }
}

impl Detector {
    /// Returns when the cluster's metrics last arrived and how often they usually do, if it has had any.
    #[must_use]
    pub fn metrics_reports(&self) -> Option<(Timestamp, i64)> {
        let source = self.sources.deciding()?;
        Some((source.last_at, source.cadence.usual_interval_ms()))
    }

    /// Returns true if the cluster has lost its metrics, and nothing else has reported the
    /// service's requests since.
    #[must_use]
    pub fn has_lost_metrics_of(&self, service: &ServiceId) -> bool {
        self.sources.lost_since().is_some_and(|since| {
            let report = self.last_request_report(service);
            !self.is_deleted(service) && report.is_none_or(|(at, _)| at <= since)
        })
    }

    /// Returns true if only the lost metrics could show that an anomaly has ended.
    pub(crate) fn is_out_of_sight(&self, anomaly: &Anomaly) -> bool {
        use Symptom as S;
        if self.sources.lost_since().is_none() || self.is_deleted(&anomaly.service) {
            return false;
        }
        match anomaly.symptom {
            // Alertmanager resolves the alerts of a Prometheus that has stopped.
            _ if anomaly.alert_level().is_some() || is_about_unreached_pods(anomaly) => true,
            _ if anomaly.is_about_connections() || !holds_incident_open(anomaly) => false,
            S::LatencyHigh
            | S::ErrorRateHigh
            | S::DependencyLatencyHigh
            | S::DependencyErrorsHigh => self.has_lost_metrics_of(&anomaly.service),
            // The cluster's API shows these.
            S::OomKilled
            | S::Restarts
            | S::CrashLoop
            | S::ReplicasUnavailable
            | S::FailedScheduling => {
                let state = self.services.get(&anomaly.service);
                state.is_some_and(|state| {
                    state.listed_pods(self.closed.unwrap_or_default()).is_none()
                })
            }
            S::SecurityFinding => false,
            _ => true,
        }
    }
}
