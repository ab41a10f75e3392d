//! Polls one server. It first reads the recent history, so that baselines are available
//! immediately, and then each new interval.

use super::answer::PART_OF_DATA;
use super::measures::{MetricQuery, MetricQueryKind, all_metric_queries, raw_sample_query};
use super::server::{Prometheus, QueryRange, Transport};
use super::signals::PointConverter;
use super::survey::{AvailableMetric, DiscoveredMetrics};
use picket_core::action::Digest;
use picket_core::config::OwnRequestMetric;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::request_metrics::RequestSources;
use picket_core::signal::{MetricPoint, Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_otlp::{SignalBatcher, publishing_lanes};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The time after a scrape until its samples can be queried.
const INGESTION_DELAY_MS: i64 = 5_000;
/// The maximum number of past intervals to read at startup.
const HISTORY_INTERVALS_MAX: i64 = 60;
/// How far back the poller reads at startup. The bus keeps telemetry for an hour, so older points
/// would expire before a restarted agent reads them.
const HISTORY_MAX_MS: i64 = 3_600_000;
/// The maximum number of intervals per query.
const INTERVALS_PER_QUERY_MAX: i64 = 20;
/// The pause after publishing each interval of past data, so that catching up does not crowd out
/// other publishers on the bus.
const HISTORY_PUBLISH_PAUSE: Duration = Duration::from_millis(20);
/// After this many queries of one poll have timed out, the poller skips the rest and backs off.
const QUERY_TIMEOUTS_MAX: u32 = 3;
/// The poller asks this often for an interval whose answer is partial.
const PARTIAL_READS_MAX: u32 = 3;
/// It then accepts partial answers for this long, because a store that stays down must not stop
/// detection.
const PARTIAL_TOLERANCE_MS: i64 = 600_000;

/// Publishes one cluster's metrics from a Prometheus server.
pub struct PrometheusPoller<T, B> {
    server: Prometheus<T>,
    bus: B,
    cluster: ClusterName,
    /// Label matchers that select the cluster's series; empty for all.
    matchers: String,
    queries: Vec<MetricQuery>,
    survey: Option<DiscoveredMetrics>,
    sources: RequestSources,
    /// The end of the time range that has been read; `None` before the first read.
    read_until: Option<Timestamp>,
    /// Batches that are not yet published, oldest first.
    waiting: VecDeque<(Timestamp, Vec<SignalBatch>)>,
    partial_reads: u32,
    accepts_partial_until: Timestamp,
    was_empty: bool,
}

impl<T: Transport, B: Bus> PrometheusPoller<T, B> {
    /// Reads `server` and publishes on `bus`.
    #[must_use]
    pub fn new(server: Prometheus<T>, bus: B, cluster: ClusterName, matchers: &str) -> Self {
        let matchers = matchers.trim().trim_end_matches(',').to_owned();
        let (sources, waiting) = (RequestSources::default(), VecDeque::new());
        Self {
            server,
            bus,
            cluster,
            matchers,
            queries: all_metric_queries(&[]),
            survey: None,
            sources,
            read_until: None,
            waiting,
            partial_reads: 0,
            accepts_partial_until: Timestamp(0),
            was_empty: false,
        }
    }

    /// Also reads the user's metrics of requests, and publishes the raw samples of the series in
    /// `samples` in the same form as remote write.
    #[must_use]
    pub fn with_metrics(mut self, own: &[OwnRequestMetric], samples: &[&str]) -> Self {
        self.queries = all_metric_queries(own);
        self.queries
            .extend(samples.iter().copied().map(raw_sample_query));
        self
    }

    /// Publishes the next interval, and queries the server first if none is pending. Returns the
    /// pause until the next step.
    ///
    /// # Errors
    /// Returns an error if the server or the bus is unavailable. The next step resumes at the same
    /// point without losing data.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<Duration> {
        if self.waiting.is_empty() {
            self.server.needs_whole_answers = now >= self.accepts_partial_until;
            let read = self.read_next_intervals(now).await;
            self.count_partial_reads(&read, now);
            read?;
        }
        if let Some((at, batches)) = self.waiting.front() {
            self.publish(*at, batches).await?;
            self.waiting.pop_front();
        }
        Ok(if self.waiting.is_empty() {
            self.pause_until_next_step(now)
        } else {
            HISTORY_PUBLISH_PAUSE
        })
    }

    fn count_partial_reads(&mut self, read: &PortResult<()>, now: Timestamp) {
        match read {
            Err(PortError::Unavailable { what, why }) if what == PART_OF_DATA => {
                self.partial_reads += 1;
                if self.partial_reads >= PARTIAL_READS_MAX {
                    self.accepts_partial_until = now.plus_ms(PARTIAL_TOLERANCE_MS);
                    tracing::warn!(%why, "Prometheus keeps giving partial answers; metrics may have gaps until its stores are back");
                }
            }
            _ => self.partial_reads = 0,
        }
    }

    async fn publish(&self, at: Timestamp, batches: &[SignalBatch]) -> PortResult<()> {
        let (bus, cluster, mut sends) = (&self.bus, &self.cluster, Vec::new());
        for lane in publishing_lanes(batches) {
            sends.push(async move {
                for number in lane {
                    let batch = &batches[number];
                    let key = format!("prometheus {cluster} {} {at} {number}", batch.namespace);
                    bus.publish(batch, &Digest::of(key.as_bytes())).await?;
                }
                PortResult::Ok(())
            });
        }
        futures::future::try_join_all(sends).await?;
        self.bus
            .put(&self.progress_topic(), at.0.to_string().into_bytes())
            .await
    }

    /// Returns the topic that stores the last published time. The poller resumes there after a
    /// restart.
    fn progress_topic(&self) -> String {
        topics::PROMETHEUS.of(&self.cluster).name
    }

    async fn published_until(&self) -> PortResult<Option<Timestamp>> {
        let topic = self.progress_topic();
        let values = self.bus.latest(&topic, 0).await?;
        let entry = values
            .into_iter()
            .find(|entry| entry.topic == topic)
            .and_then(|entry| String::from_utf8(entry.value).ok());
        Ok(entry.and_then(|text| text.parse().ok()).map(Timestamp))
    }

    /// Returns the polling interval: the shortest scrape interval among the server's metrics. The
    /// other intervals are roughly multiples of it.
    fn interval_ms(&self) -> i64 {
        let present = self.survey.iter().flat_map(|survey| &survey.present);
        present
            .map(|present| present.interval_ms)
            .min()
            .unwrap_or(1_000)
    }

    fn pause_until_next_step(&self, now: Timestamp) -> Duration {
        let interval_ms = self.interval_ms();
        let is_behind = self
            .read_until
            .is_some_and(|until| now.since_ms(until) >= interval_ms + INGESTION_DELAY_MS);
        let wait_ms = interval_ms - now.plus_ms(-INGESTION_DELAY_MS).0.rem_euclid(interval_ms);
        if is_behind {
            HISTORY_PUBLISH_PAUSE
        } else {
            Duration::from_millis(wait_ms.unsigned_abs())
        }
    }

    async fn read_next_intervals(&mut self, now: Timestamp) -> PortResult<()> {
        let settled = now.plus_ms(-INGESTION_DELAY_MS);
        if self
            .survey
            .as_ref()
            .is_none_or(|survey| survey.valid_until <= now)
        {
            self.survey = Some(
                DiscoveredMetrics::new(&self.server, &self.matchers, &self.queries, settled)
                    .await?,
            );
        }
        let interval_ms = self.interval_ms();
        let oldest = settled.plus_ms(-(HISTORY_INTERVALS_MAX * interval_ms).min(HISTORY_MAX_MS));
        let from = match self.read_until {
            Some(until) => until,
            None => self.published_until().await?.unwrap_or(oldest),
        };
        // If the clock was set back, reading continues from the new time instead of waiting for the
        // old one.
        let from = if from > now {
            settled
        } else {
            from.max(oldest)
        };
        let until = floor_to_interval(
            settled.min(from.plus_ms(INTERVALS_PER_QUERY_MAX * interval_ms)),
            interval_ms,
        );
        if until > from {
            let points = self.query_points(from, until).await?;
            if points.is_empty() && !self.was_empty {
                tracing::warn!(
                    "Prometheus has the series that Picket reads, but no recent samples of them; check its targets and its clock"
                );
            }
            self.was_empty = points.is_empty();
            self.waiting = points
                .into_iter()
                .map(|(at, points)| (at, self.group_into_batches(points)))
                .collect();
            self.read_until = Some(until);
        } else {
            self.read_until = Some(from);
        }
        Ok(())
    }

    /// Returns the points of all metrics after `from` and up to `until`, grouped by time. A metric
    /// whose query fails is skipped until the next discovery of the server's metrics, so that it
    /// does not block the others.
    async fn query_points(
        &mut self,
        from: Timestamp,
        until: Timestamp,
    ) -> PortResult<BTreeMap<Timestamp, Vec<MetricPoint>>> {
        let mut points: BTreeMap<Timestamp, Vec<MetricPoint>> = BTreeMap::new();
        let Some(survey) = &mut self.survey else {
            return Ok(points);
        };
        let (mut failures, mut requests) = (Vec::new(), Vec::new());
        let (mut answered, mut slow) = (0, 0);
        for AvailableMetric {
            measure,
            interval_ms,
            has_failed,
        } in &mut survey.present
        {
            let step_ms = *interval_ms;
            let range = QueryRange {
                first: floor_to_interval(from, step_ms).plus_ms(step_ms),
                last: floor_to_interval(until, step_ms),
                step_ms,
            };
            if *has_failed || range.first > range.last {
                continue;
            }
            match self
                .server
                .query_range(&measure.query(step_ms, &self.matchers), range)
                .await
            {
                Ok(series) => {
                    answered += 1;
                    let cluster = &self.cluster;
                    for point in (PointConverter { cluster }).convert_series(measure, series) {
                        if let MetricQueryKind::Requests(metric) = &measure.kind {
                            self.sources.offer(metric, &point);
                            requests.push((metric, point));
                        } else {
                            points.entry(point.at).or_default().push(point);
                        }
                    }
                }
                Err(error @ PortError::Unavailable { .. }) => return Err(error),
                Err(error) => {
                    *has_failed = true;
                    slow += u32::from(matches!(error, PortError::Timeout { .. }));
                    failures.push((measure.source.clone(), error));
                }
            }
            if slow >= QUERY_TIMEOUTS_MAX {
                break;
            }
        }
        // Only now is each pod's best metric known.
        for (metric, point) in requests {
            if let Some(point) = self.sources.select(metric, point) {
                points.entry(point.at).or_default().push(point);
            }
        }
        let Some((name, error)) = failures.first() else {
            return Ok(points);
        };
        if answered == 0 || slow >= QUERY_TIMEOUTS_MAX {
            // No query succeeded, so the server itself is failing.
            if answered == 0 {
                self.survey = None;
            }
            return Err(error.clone());
        }
        tracing::warn!(measure = name, %error, failed = failures.len(), "some Prometheus queries failed; skipping them for a few minutes");
        Ok(points)
    }

    fn group_into_batches(&self, points: Vec<MetricPoint>) -> Vec<SignalBatch> {
        let mut batches = SignalBatcher::new(&self.cluster);
        points
            .into_iter()
            .for_each(|point| batches.push(SignalKind::Metrics, Signal::Metric(point)));
        batches.finish().0
    }
}

/// Rounds `at` down to a multiple of the interval.
const fn floor_to_interval(at: Timestamp, interval_ms: i64) -> Timestamp {
    Timestamp(at.0 - at.0.rem_euclid(interval_ms))
}
