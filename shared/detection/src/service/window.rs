//! Closes a service's window: computes the values of its series and reports confirmed anomalies.

use super::calls::CallSample;
use super::latest::UsageShare;
use super::{DetectedAnomaly, HighestNoveltyScores, POD_EXPIRY_MS, SeriesKey, ServiceState};
use crate::detector::limits::Limit;
use crate::intake::cadence::is_due;
use crate::methods::joint::WindowFeatures;
use crate::methods::series::{Series, SeriesKind, SeriesPoint};
use crate::settings::DetectionSettings;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::time::Timestamp;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

impl<'a> SeriesKey<'a> {
    pub(super) fn name(self) -> Cow<'static, str> {
        match self {
            Self::Latency => "http.server.request.duration p95 (ms)".into(),
            Self::Errors => "http.server.request error ratio".into(),
            Self::Rate => "http.server.request rate (1/s)".into(),
            Self::Cpu(container) => with_container_name("container.cpu.usage of limit", container),
            Self::Memory(container) => {
                with_container_name("container.memory.working_set of limit", container)
            }
            Self::ErrorLogs => "error log records".into(),
            Self::PeerLatency(peer) => {
                format!("http.client.request.duration p95 to {peer} (ms)").into()
            }
            Self::PeerErrors(peer) => format!("http.client.request error ratio to {peer}").into(),
        }
    }

    /// Returns the latency and the errors of the calls to `peer`, or of the served ones.
    pub(super) fn of_calls(peer: Option<&'a str>) -> [Self; 2] {
        peer.map_or([Self::Latency, Self::Errors], |peer| {
            [Self::PeerLatency(peer), Self::PeerErrors(peer)]
        })
    }

    pub(super) const fn symptom(self) -> Symptom {
        self.kind_and_symptoms().1
    }

    const fn kind_and_symptoms(self) -> (SeriesKind, Symptom, Option<Symptom>) {
        match self {
            Self::Latency => (SeriesKind::LatencyMs, Symptom::LatencyHigh, None),
            Self::Errors => (SeriesKind::ErrorRatio, Symptom::ErrorRateHigh, None),
            Self::Rate => (
                SeriesKind::RequestRate,
                Symptom::TrafficHigh,
                Some(Symptom::TrafficLow),
            ),
            Self::Cpu(_) => (
                SeriesKind::CpuFraction,
                Symptom::CpuHigh,
                Some(Symptom::CpuLow),
            ),
            Self::Memory(_) => (SeriesKind::MemoryFraction, Symptom::MemoryHigh, None),
            Self::ErrorLogs => (SeriesKind::ErrorLogs, Symptom::ErrorLogsHigh, None),
            Self::PeerLatency(_) => (SeriesKind::LatencyMs, Symptom::DependencyLatencyHigh, None),
            Self::PeerErrors(_) => (SeriesKind::ErrorRatio, Symptom::DependencyErrorsHigh, None),
        }
    }

    pub(super) fn new_series(self, name: String, settings: &DetectionSettings) -> Series {
        let (kind, up, down) = self.kind_and_symptoms();
        Series::new(name, kind, up, down, self.peer(), settings)
    }

    const fn peer(self) -> Option<&'a str> {
        match self {
            Self::PeerLatency(peer) | Self::PeerErrors(peer) => Some(peer),
            _ => None,
        }
    }
}

fn with_container_name(series: &'static str, container: &str) -> Cow<'static, str> {
    if container.is_empty() {
        series.into()
    } else {
        [series, container].join(", ").into()
    }
}

/// By container name: the highest usage across pods and the mean usage, both as shares of the
/// limit, and when they were measured.
type UsageSharesByContainer = BTreeMap<String, (f64, f64, UsageShare)>;

impl ServiceState {
    /// Closes the window at `now` and returns the active anomalies. Reports are assigned to windows
    /// by arrival time, but anomalies carry the time of measurement.
    pub fn close_window(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
        records: &mut HighestNoveltyScores,
    ) -> Vec<DetectedAnomaly> {
        let stamped = self.arrival.sender_time(now);
        let alive = self.is_reporting(now, settings);
        self.pods
            .retain(|_, pod| stamped.since_ms(pod.last_seen) < POD_EXPIRY_MS);
        self.tallies.forget_old(stamped);
        self.forget_silent_calls(now);
        self.main = self.main_container();
        let mut features: WindowFeatures = [0.0; 7];
        self.close_call_windows(now, settings, &mut features);
        self.close_container_windows(now, settings, &mut features);
        let logs = std::mem::take(&mut self.error_logs) as f64;
        // Between the reports of a slow sender, there are no features to score.
        let has_features = alive && features != [0.0; 7];
        if alive {
            self.add_series_point(now, SeriesKey::ErrorLogs, logs, 1.0, settings);
            features[5] = logs.ln_1p() as f32;
            self.long.close_window(now, settings.long_window_ms);
        }

        self.continue_inherited_anomalies(settings);
        let mut prompt = self.confirmed_breach_detections(&self.span_series, now, settings);
        let mut found = self.confirmed_breach_detections(&self.series, now, settings);
        found.extend(self.evaluate_conditions(now, settings));
        found.extend(self.close_gauge_windows(now, settings, records));
        let mut events = self.event_detections(now);
        events.extend(self.security_detections(now, settings));
        let quiet = found.is_empty()
            && prompt.is_empty()
            && events.is_empty()
            && !self.series.values().any(Series::has_recent_breach);
        if has_features && let Some(unusual) = self.joint.observe(now, features, quiet, settings) {
            // This score is not in standard deviations. Scale it to stay below the baselines'
            // threshold.
            let score = 3.0 * f64::from(unusual.score);
            found.push(self.new_detection(
                Symptom::JointlyUnusual,
                DetectorKind::IsolationForest,
                "features taken together",
                score,
                Direction::Up,
            ));
            if let Some(last) = found.last_mut() {
                let a = &mut last.anomaly;
                (a.value, a.expected) = (f64::from(unusual.score), f64::from(unusual.threshold));
                (a.onset, a.last_seen) = (unusual.onset, unusual.last_seen);
            }
        }
        for one in &mut found {
            one.anomaly.onset = self.measurement_time(one.anomaly.symptom, one.anomaly.onset);
            one.anomaly.last_seen =
                self.measurement_time(one.anomaly.symptom, one.anomaly.last_seen);
        }
        prompt.extend(found.into_iter().chain(events));
        let mut found = merge_duplicates(prompt);
        self.add_harm(&mut found, now, settings);
        found
    }

    fn close_call_windows(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
        features: &mut WindowFeatures,
    ) {
        if let Some(sample) = self.close_calls(None, now, settings) {
            features[1] = sample.p95_ms.unwrap_or(0.0).max(0.01).ln() as f32;
            features[2] = sample.error_ratio.unwrap_or(0.0) as f32;
        }
        self.close_request_rate_window(now, settings, features);
        let peers: BTreeSet<String> = self
            .sent
            .keys()
            .chain(self.traced.sent.keys())
            .cloned()
            .collect();
        for peer in &peers {
            if let Some(sample) = self.close_calls(Some(peer), now, settings) {
                features[6] = features[6].max(sample.p95_ms.unwrap_or(0.0).max(1.0).ln() as f32);
            }
        }
    }

    /// Closes the windows of the calls to `peer`, or of the served ones. Returns the calls that the
    /// metrics counted, or those of the spans if no metric counts them.
    fn close_calls(
        &mut self,
        peer: Option<&str>,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<CallSample> {
        let by_spans = self.traced.is_metrics_wait_over(now);
        let terms = self.harm_terms(peer.is_none(), now, settings);
        let (metrics, mut spans) = match peer {
            None => (Some(&mut self.served), Some(&mut self.traced.served)),
            Some(peer) => (self.sent.get_mut(peer), self.traced.sent.get_mut(peer)),
        };
        let traced = spans.as_mut().and_then(|spans| spans.close_window(now));
        if let Some(spans) = spans.as_mut().filter(|_| traced.is_some()) {
            spans.measure_harm(peer.is_none(), terms);
        }
        let keys = SeriesKey::of_calls(peer);
        let (sample, ahead) = match metrics.filter(|metrics| metrics.is_counted_by_metrics()) {
            Some(metrics) => {
                let counted = metrics.close_window(now);
                if counted.is_some() {
                    metrics.measure_harm(peer.is_none(), terms);
                }
                if let Some(spans) = spans.filter(|_| counted.is_some()) {
                    metrics.compare_with_spans(spans, now, settings);
                }
                (counted, metrics.spans_are_ahead.then_some(traced))
            }
            None => (traced.filter(|_| by_spans), None),
        };
        if let Some(sample) = &sample {
            // The first reports may lack buckets, and their means are no baseline for percentiles.
            let is_of_means = |series: &Series| !series.is_warm() && series.name != keys[0].name();
            if !sample.is_mean
                && sample.p95_ms.is_some()
                && self.series.get(&*keys[0].name()).is_some_and(is_of_means)
            {
                self.series.remove(&*keys[0].name());
            }
            for (key, value) in keys.into_iter().zip([sample.p95_ms, sample.error_ratio]) {
                if let Some(value) = value {
                    self.add_series_point(now, key, value, sample.count, settings);
                }
            }
            let name = keys[0].name();
            if let Some(series) = self
                .series
                .get_mut(&*name)
                .filter(|_| sample.p95_ms.is_some())
            {
                series.name = name.replacen("p95", if sample.is_mean { "mean" } else { "p95" }, 1);
            }
        }
        match ahead {
            Some(traced) => self.add_span_points(keys, traced.as_ref(), now, settings),
            None => self.retire_span_series(keys, now, settings),
        }
        sample
    }

    fn close_request_rate_window(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
        features: &mut WindowFeatures,
    ) {
        let Some(every_ms) = self.pending_rate_interval_ms else {
            return;
        };
        let series = self.series.get(&*SeriesKey::Rate.name());
        if !is_due(
            series.and_then(Series::latest_point).map(|(at, _)| at),
            now,
            every_ms,
        ) {
            return;
        }
        let Some(rate) = self.request_rate(now, settings) else {
            return;
        };
        self.pending_rate_interval_ms = None;
        let interval_s = every_ms.max(settings.interval_ms) as f64 / 1_000.0;
        let usual = series.map_or(0.0, Series::baseline_value);
        // Estimate the sampling noise from at least the usual number of requests. Otherwise a drop
        // in traffic would widen the tolerance and go undetected.
        self.add_series_point(
            now,
            SeriesKey::Rate,
            rate,
            (rate * interval_s).max(usual * interval_s),
            settings,
        );
        features[0] = (rate + 0.1).ln() as f32;
    }

    fn close_container_windows(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
        features: &mut WindowFeatures,
    ) {
        let (stale_ms, stamped) = (settings.stale_after_ms(), self.arrival.sender_time(now));
        let cpu = self.usage_shares_by_container(settings, |c| c.cpu_share(stamped, stale_ms));
        let memory =
            self.usage_shares_by_container(settings, |c| c.memory_share(stamped, stale_ms));
        let is_one = memory
            .keys()
            .chain(cpu.keys())
            .collect::<BTreeSet<_>>()
            .len()
            <= 1;
        let label = |name: &'_ str| {
            if is_one {
                String::new()
            } else {
                name.to_owned()
            }
        };
        for (name, (_, mean, share)) in &cpu {
            if self.add_usage_series_point(
                now,
                SeriesKey::Cpu(&label(name)),
                *mean,
                *share,
                settings,
            ) {
                features[3] = features[3].max(*mean as f32);
            }
        }
        for (name, (highest, _, share)) in &memory {
            if self.add_usage_series_point(
                now,
                SeriesKey::Memory(&label(name)),
                *highest,
                *share,
                settings,
            ) {
                features[4] = features[4].max(*highest as f32);
            }
        }
    }

    fn usage_shares_by_container(
        &self,
        settings: &DetectionSettings,
        of: impl Fn(&super::container::Container) -> Option<UsageShare>,
    ) -> UsageSharesByContainer {
        let mut all: BTreeMap<String, Vec<UsageShare>> = BTreeMap::new();
        for pod in self.live_pods(settings) {
            for (name, share) in pod.container_usage_shares(&of) {
                all.entry(name.to_owned()).or_default().push(share);
            }
        }
        let summed = all.into_iter().filter_map(|(name, shares)| {
            let mean = shares.iter().map(|share| share.value).sum::<f64>() / shares.len() as f64;
            let share = shares
                .into_iter()
                .reduce(UsageShare::merge_keeping_highest)?;
            Some((name, (share.value, mean, share)))
        });
        summed.collect()
    }

    /// Adds one point per report to a CPU or memory series. Returns false if there is no new
    /// report.
    fn add_usage_series_point(
        &mut self,
        now: Timestamp,
        key: SeriesKey<'_>,
        value: f64,
        share: UsageShare,
        settings: &DetectionSettings,
    ) -> bool {
        let name = key.name();
        let is_new = self.read.get(&*name).is_none_or(|read| share.read > *read);
        let last = self
            .series
            .get(&*name)
            .and_then(Series::latest_point)
            .map(|(at, _)| at);
        if !is_new || !is_due(last, now, share.every_ms) {
            return false;
        }
        self.add_series_point(now, key, value, 1.0, settings);
        if self.series.contains_key(&*name) {
            self.read.insert(name.into_owned(), share.read);
        }
        true
    }

    /// Converts an arrival time to the time of measurement. Logs are counted on arrival and need no
    /// correction.
    const fn measurement_time(&self, symptom: Symptom, came: Timestamp) -> Timestamp {
        if matches!(symptom, Symptom::ErrorLogsHigh) {
            came
        } else {
            self.arrival.measured_at(came)
        }
    }

    fn add_series_point(
        &mut self,
        at: Timestamp,
        key: SeriesKey<'_>,
        value: f64,
        samples: f64,
        settings: &DetectionSettings,
    ) {
        let name = key.name();
        if !self.series.contains_key(&*name) {
            // The other series are bounded by the callees.
            let is_of_container = matches!(key, SeriesKey::Cpu(_) | SeriesKey::Memory(_));
            if is_of_container && self.series.len() >= 5 * settings.series_max {
                self.reached.insert(Limit::Series);
                return;
            }
            let series = key.new_series(name.to_string(), settings);
            self.series.insert(name.to_string(), series);
        }
        if let Some(series) = self.series.get_mut(&*name) {
            let point = SeriesPoint {
                value,
                samples,
                newest_spans: None,
            };
            series.observe(at, point, self.is_in_incident, settings);
        }
    }

    /// Returns the series that shows a measure soonest.
    pub(super) fn series_by_key(&self, key: SeriesKey<'_>) -> Option<&Series> {
        let name = key.name();
        self.span_series_in_use(&name)
            .or_else(|| self.series.get(&*name))
    }

    fn confirmed_breach_detections(
        &self,
        all: &BTreeMap<String, Series>,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Vec<DetectedAnomaly> {
        let recent = |series: &&Series| series.is_recent(now, settings);
        let breaching = all
            .values()
            .filter(recent)
            .filter_map(|s| s.confirmed_breach().map(|c| (s, c)));
        breaching
            .map(|(series, c)| {
                let mut found = self.new_detection(
                    c.symptom,
                    DetectorKind::Baseline,
                    &series.name,
                    c.score,
                    c.direction,
                );
                found.peer_name.clone_from(&series.peer);
                let a = &mut found.anomaly;
                let last_seen = if series.is_last_report_valid(now, settings) {
                    now
                } else {
                    c.last_seen
                };
                (a.value, a.expected, a.onset, a.last_seen) =
                    (c.value, c.expected, c.onset, last_seen);
                found
            })
            .collect()
    }

    pub(super) fn new_detection(
        &self,
        symptom: Symptom,
        detector: DetectorKind,
        series: &str,
        score: f64,
        direction: Direction,
    ) -> DetectedAnomaly {
        let anomaly = Anomaly {
            service: self.id.clone(),
            pod: None,
            symptom,
            detector,
            series: series.to_owned(),
            score,
            direction,
            value: 0.0,
            expected: 0.0,
            onset: Timestamp(0),
            last_seen: Timestamp(0),
            peer: None,
            object: None,
            alert: None,
            fault: None,
            harm: None,
        };
        DetectedAnomaly {
            anomaly,
            peer_name: None,
        }
    }
}

/// Merges anomalies with the same symptom, peer and object, keeping the strongest detector and the
/// earliest onset.
fn merge_duplicates(found: Vec<DetectedAnomaly>) -> Vec<DetectedAnomaly> {
    let mut kept: Vec<DetectedAnomaly> = Vec::with_capacity(found.len());
    for next in found {
        let same = kept.iter_mut().find(|k| {
            k.anomaly.symptom == next.anomaly.symptom
                && k.peer_name == next.peer_name
                && k.anomaly.object == next.anomaly.object
                && next.anomaly.symptom != Symptom::SecurityFinding
        });
        match same {
            None => kept.push(next),
            Some(known) => {
                let onset = known.anomaly.onset.min(next.anomaly.onset);
                let last_seen = known.anomaly.last_seen.max(next.anomaly.last_seen);
                // A forecast outranks a direct observation, which outranks a deviation from the
                // baseline.
                if next.anomaly.detector > known.anomaly.detector {
                    *known = next;
                }
                (known.anomaly.onset, known.anomaly.last_seen) = (onset, last_seen);
            }
        }
    }
    kept
}
