//! Converts Prometheus samples into the metric points that OpenTelemetry senders produce. This is
//! the first step of detection.
//!
//! The samples of one scrape arrive in any order and in several remote write requests. This module
//! combines the samples that belong together.

mod containers;
mod expiring_map;
mod histograms;
mod objects;
mod replicas;
mod sample;
mod table;
#[cfg(test)]
mod tests;

pub use table::{raw_queried_series_names, supported_series_names};

use containers::ContainerMetricConverter;
use histograms::RequestHistogramBuilder;
use objects::ObjectMetricConverter;
use picket_core::signal::{MetricPoint, Signal};
use picket_core::time::Timestamp;
use replicas::ReplicaSelector;
use sample::Sample;
use table::{Conversion, rules_for_series};

/// Time in ms without samples after which state is removed.
const STATE_EXPIRY_MS: i64 = 600_000;

/// Converts the Prometheus samples of one cluster.
#[derive(Clone, Debug, Default)]
pub struct PrometheusSampleConverter {
    replicas: ReplicaSelector,
    containers: ContainerMetricConverter,
    histograms: RequestHistogramBuilder,
    objects: ObjectMetricConverter,
    newest: Timestamp,
    expired_at: Timestamp,
    ignored: u64,
}

impl PrometheusSampleConverter {
    /// Returns the metric points for which this signal was the last missing sample. Returns `None`
    /// if the signal is not a Prometheus sample and needs no conversion.
    pub fn convert_signal(&mut self, signal: &Signal) -> Option<Vec<MetricPoint>> {
        let Signal::Metric(point) = signal else {
            return None;
        };
        let sample = Sample::from_point(point)?;
        self.remove_expired_state(sample.at);
        let mut points = Vec::new();
        let mut is_counted = None;
        for (rank, row) in rules_for_series(sample.name) {
            // Select the Prometheus replica once per sample, and only for series that have a rule.
            if !*is_counted.get_or_insert_with(|| self.replicas.is_from_selected_replica(&sample)) {
                break;
            }
            match &row.becomes {
                Conversion::Requests(requests) => {
                    self.histograms
                        .convert(&sample, requests, rank, &mut points)
                }
                Conversion::OfContainer(what) => {
                    self.containers.convert(&sample, *what, &mut points)
                }
                Conversion::OfObject(what) => self.objects.convert(&sample, *what, &mut points),
            }
        }
        self.ignored += u64::from(is_counted != Some(true));
        Some(points)
    }

    /// Returns the number of samples that no rule read: those of unknown series, and those of the
    /// second Prometheus of a pair.
    #[must_use]
    pub const fn ignored_samples(&self) -> u64 {
        self.ignored
    }

    /// Returns the number of bucket samples that were dropped because too many series are tracked.
    #[must_use]
    pub const fn dropped_points(&self) -> u64 {
        self.histograms.left_out
    }

    fn remove_expired_state(&mut self, at: Timestamp) {
        self.newest = self.newest.max(at);
        if self.newest.since_ms(self.expired_at) < STATE_EXPIRY_MS / 2 {
            return;
        }
        self.expired_at = self.newest;
        let oldest = self.newest.plus_ms(-STATE_EXPIRY_MS);
        self.replicas.remove_older_than(oldest);
        self.containers.remove_older_than(oldest);
        self.histograms.remove_older_than(oldest);
        self.objects.remove_older_than(oldest);
    }
}
