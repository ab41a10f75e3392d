//! Provides the latest measurements of a service, from which the parameters of actions are
//! computed.

use super::conditions::FULL_POOL_SHARE;
use super::container::Container;
use super::latest::LatestGaugeValue;
use super::{Pod, SeriesKey, ServiceState};
use crate::methods::forecast;
use crate::methods::series::Series;
use crate::methods::use_summary::UsageSummary;
use crate::settings::DetectionSettings;
use picket_core::ports::{PeakRatios, Readings};
use picket_core::time::Timestamp;

/// The latest values are compared with the peak of this period, in ms. It covers at least
/// `PEAK_LOOKBACK_REPORTS_MIN` reports.
const PEAK_LOOKBACK_MS: i64 = 60_000;
const PEAK_LOOKBACK_REPORTS_MIN: i64 = 6;
/// Replaces `PEAK_LOOKBACK_MS` for the request rate of a sender that reports rarely. One minute is
/// too short to show a gradual decline in load.
const LOAD_PEAK_LOOKBACK_MS: i64 = 300_000;
/// Minimum reporting interval assumed for a service whose requests are known only from spans. Spans
/// are sampled, so a shorter period contains too few of them.
const SPAN_REPORT_INTERVAL_MS: i64 = 60_000;
/// A container counts as measured if its usage was reported within this time, in ms, however rarely
/// its collector reports.
const USAGE_SAMPLE_AGE_MAX_MS: i64 = 300_000;
/// A container that restarted within this time is assumed to be the faulty one of its pod.
const RECENT_RESTART_MS: i64 = 600_000;

impl ServiceState {
    /// Returns the name of the main container. This is the container that restarted last, because a
    /// remedy should target it, or else the one that uses the most memory, because sidecars are
    /// usually small.
    pub(super) fn main_container(&self) -> String {
        let all = || {
            self.pods
                .values()
                .flat_map(|pod| &pod.containers)
                .filter(|(name, _)| !name.is_empty())
        };
        let order = |c: &Container| {
            (
                c.restarted_at()
                    .filter(|at| self.last_seen.since_ms(*at) <= RECENT_RESTART_MS),
                c.memory.value().unwrap_or(0.0),
            )
        };
        let main = all().max_by(|(_, a), (_, b)| {
            let ((a_ended, a_bytes), (b_ended, b_bytes)) = (order(a), order(b));
            a_ended.cmp(&b_ended).then(a_bytes.total_cmp(&b_bytes))
        });
        main.map_or_else(String::new, |(name, _)| name.clone())
    }

    /// Returns the value of the newest pod that reports one. After a change of limits, the values
    /// of older pods are outdated.
    pub(super) fn newest_main_container_value(
        &self,
        of: impl Fn(&Container) -> LatestGaugeValue,
    ) -> Option<f64> {
        let of_pod = |pod: &Pod| {
            let named = pod
                .containers
                .get(&self.main)
                .and_then(|container| of(container).last());
            named.or_else(|| of(pod.containers.get("")?).last())
        };
        self.pods
            .values()
            .filter_map(of_pod)
            .max_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)))
            .map(|(_, v)| v)
    }

    /// Returns the highest current working set of a container, in bytes.
    pub fn memory_in_use(
        &self,
        container: &str,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<f64> {
        let (stale_ms, stamped) = (settings.stale_after_ms(), self.arrival.sender_time(now));
        self.pods
            .values()
            .filter_map(|pod| pod.containers.get(container))
            .filter_map(|one| one.memory.value_if_fresh(stamped, stale_ms))
            .reduce(f64::max)
    }

    pub fn readings(
        &self,
        now: Timestamp,
        settings: &DetectionSettings,
        revision: Option<(i64, i64)>,
    ) -> Readings {
        let (stale_ms, stamped) = (settings.stale_after_ms(), self.arrival.sender_time(now));
        let long = self.long.summary().unwrap_or_default();
        let main = self.main.clone();
        let limit = self.newest_main_container_value(|c| c.memory_limit);
        let highest_in_history = || {
            let memory = self
                .series_by_key(SeriesKey::Memory(&main))
                .or_else(|| self.series_by_key(SeriesKey::Memory("")))?;
            let shares = memory.history().iter().map(|(_, share)| *share);
            Some(shares.reduce(f64::max)? * limit?)
        };
        let volumes = self.volumes.iter().filter_map(|(claim, v)| {
            let growth =
                forecast::find_significant_fall(&v.available, 0.0).map_or(0.0, |f| f.per_s);
            Some((
                claim.clone(),
                v.capacity.value()?,
                v.available.back()?.1,
                growth,
            ))
        });
        Readings {
            memory_limit_bytes: limit,
            memory_working_set_max_bytes: long.memory_max_bytes.or_else(highest_in_history),
            cpu_request_cores: self.newest_main_container_value(|c| c.cpu_request),
            cpu_p95_cores: long.cpu_p95_cores,
            cpu_utilization: self
                .live_pods(settings)
                .filter_map(|p| p.cpu_share(stamped, stale_ms))
                .map(|share| share.value)
                .reduce(f64::max),
            cpu_throttled: self
                .live_pods(settings)
                .flat_map(|pod| pod.containers.values())
                .filter_map(|c| c.cpu_throttled.value_if_fresh(stamped, stale_ms))
                .reduce(f64::max)
                .map(|share| share.clamp(0.0, 1.0)),
            memory_request_bytes: self.newest_main_container_value(|c| c.memory_request),
            replicas_desired: self.desired.value().map(|v| v.clamp(0.0, 1e6) as u32),
            request_rate: self
                .span_series_in_use(&SeriesKey::Rate.name())
                .filter(|series| series.is_recent(now, settings))
                .and_then(|series| Some(series.latest_point()?.1))
                .or_else(|| self.request_rate(now, settings)),
            request_rate_usual: self
                .series_by_key(SeriesKey::Rate)
                .and_then(Series::baseline_value_if_known),
            volumes: volumes.collect(),
            certificates: self
                .certificates
                .iter()
                .map(|(secret, (_, left_s))| (secret.clone(), *left_s))
                .collect(),
            revision,
            container: Some(main).filter(|name| !name.is_empty()),
            containers: Vec::new(),
            memory_limit_in_pods_bytes: limit,
            heap_limit_bytes: self
                .pods
                .values()
                .filter_map(Pod::heap_limit)
                .reduce(f64::max),
            receding: PeakRatios {
                errors: self.error_ratio_to_peak(now, settings),
                latency: self.ratio_to_peak(SeriesKey::Latency, now, settings),
                request_rate: self.ratio_to_peak(SeriesKey::Rate, now, settings),
            },
            pools_full: self.count_pods_with_full_pool(now, settings),
            requests_reported: self.last_request_report(settings),
            ..Readings::default()
        }
    }

    /// Returns when the service's incoming requests were last reported, on the local clock, and the
    /// usual time between two reports in ms.
    pub fn last_request_report(&self, settings: &DetectionSettings) -> Option<(Timestamp, i64)> {
        if let Some(series) = self.span_series_in_use(&SeriesKey::Latency.name()) {
            // A batch of spans that just misses its window does not make the reports rare.
            let every_ms = Some(series.report_interval_ms())
                .filter(|every_ms| *every_ms >= settings.stale_after_ms())
                .unwrap_or(settings.interval_ms);
            return series.latest_point().map(|(at, _)| (at, every_ms));
        }
        // Not every report has a latency.
        let series = self.series_by_key(SeriesKey::Errors)?;
        let least_ms = if self.served.is_counted_by_metrics() {
            0
        } else {
            SPAN_REPORT_INTERVAL_MS
        };
        series.latest_point().map(|(at, _)| {
            (
                self.arrival.measured_at(at),
                series.report_interval_ms().max(least_ms),
            )
        })
    }

    /// Returns how late the service's requests become known, or `None` if it reports none.
    pub fn request_delay_ms(&self) -> Option<i64> {
        let name = SeriesKey::Latency.name();
        if self.span_series_in_use(&name).is_some() {
            return Some(0);
        }
        (self.series.contains_key(&*SeriesKey::Errors.name()) && self.arrival.has_metrics())
            .then(|| self.arrival.metric_delay_ms())
    }

    /// Returns the share of failed requests relative to its recent peak. For a service that reports
    /// rarely, this is `None` while reports are missing, because its latest figure may be outdated.
    fn error_ratio_to_peak(&self, now: Timestamp, settings: &DetectionSettings) -> Option<f64> {
        match self.last_request_report(settings) {
            Some((_, every_ms)) if every_ms > settings.interval_ms * 3 / 2 => {
                let calls = if self.served.is_counted_by_metrics() {
                    &self.served
                } else {
                    &self.traced.served
                };
                calls.errors_relative_to_peak(now, every_ms)
            }
            _ => self.ratio_to_peak(SeriesKey::Errors, now, settings),
        }
    }

    /// Returns true if the absence of anomalies in the service's own requests can be trusted. A
    /// service that does not report may be down.
    pub fn is_monitored(&self, now: Timestamp, settings: &DetectionSettings) -> bool {
        self.series_by_key(SeriesKey::Latency)
            .is_some_and(|series| series.is_monitored(now, settings))
    }

    /// Returns the latest value as a share of the peak of the last minute, or of the last six
    /// reports if these take longer. A single report of a slow sender may be low by chance, so the
    /// mean of its last two values is used.
    fn ratio_to_peak(
        &self,
        key: SeriesKey<'_>,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<f64> {
        let series = self.series_by_key(key)?;
        let least_ms = if matches!(key, SeriesKey::Rate) && series.is_slow_sender(settings) {
            LOAD_PEAK_LOOKBACK_MS
        } else {
            PEAK_LOOKBACK_MS
        };
        let within_ms = least_ms.max(PEAK_LOOKBACK_REPORTS_MIN * series.report_interval_ms());
        let mut recent = series
            .history()
            .iter()
            .rev()
            .take_while(|(at, _)| now.since_ms(*at) <= within_ms)
            .map(|(_, value)| *value);
        let mut latest = series.latest_point()?.1;
        let peak = recent.clone().reduce(f64::max).filter(|peak| *peak > 0.0)?;
        if series.is_slow_sender(settings) {
            latest = recent
                .nth(1)
                .map_or(latest, |before| f64::midpoint(before, latest));
        }
        Some((latest / peak).min(1.0))
    }

    fn count_pods_with_full_pool(
        &self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<(u32, u32, Option<String>)> {
        let stamped = self.arrival.sender_time(now);
        let pools = || {
            self.live_pods(settings)
                .filter_map(|p| Some((p, p.pool_share(stamped, settings.stale_after_ms())?.value)))
        };
        let full: Vec<&Pod> = pools()
            .filter(|(_, used)| *used > FULL_POOL_SHARE)
            .map(|(pod, _)| pod)
            .collect();
        let node = full
            .first()
            .and_then(|pod| pod.node.clone())
            .filter(|node| full.iter().all(|pod| pod.node.as_ref() == Some(node)));
        let all = pools().count();
        (all > 0).then(|| {
            (
                full.len().try_into().unwrap_or(u32::MAX),
                all.try_into().unwrap_or(u32::MAX),
                node,
            )
        })
    }

    pub fn long_window_usage(&self) -> Option<UsageSummary> {
        let summary = self.long.summary()?;
        let is_read = |latest: &LatestGaugeValue| {
            latest
                .value_if_fresh(self.last_seen, USAGE_SAMPLE_AGE_MAX_MS)
                .is_some()
        };
        let is_both_read = |pod: &&Pod| {
            pod.containers.values().any(|c| is_read(&c.cpu))
                && pod.containers.values().any(|c| is_read(&c.memory))
        };
        Some(UsageSummary {
            cpu_request_cores: self.newest_main_container_value(|c| c.cpu_request),
            cpu_limit_cores: self.newest_main_container_value(|c| c.cpu_limit),
            memory_request_bytes: self.newest_main_container_value(|c| c.memory_request),
            memory_limit_bytes: self.newest_main_container_value(|c| c.memory_limit),
            pods: self.pods.values().filter(is_both_read).count(),
            ..summary
        })
    }
}
