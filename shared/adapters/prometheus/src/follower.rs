//! Polls one server. It first reads the recent history, so that baselines are available
//! immediately, and then each new interval. Between two intervals, it looks for new scrapes of
//! requests, which would otherwise wait for half an interval on average.

use super::answer::{PART_OF_DATA, Series, is_too_much};
use super::blind_spots;
use super::clusters::ClusterLabels;
use super::intervals::Intervals;
use super::measures::{all_metric_queries, fill_query, raw_sample_query, with_matchers};
use super::reader::{MetricReader, Poll};
use super::scrapes::{NEWEST_SCRAPE_QUERY, Stalls};
use super::server::{Prometheus, QueryRange, Transport};
use super::survey::{discover, require_answer};
use picket_core::action::Digest;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::OwnRequestMetric;
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::signal::{Signal, SignalBatch, SignalKind};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_otlp::{SignalBatcher, publishing_lanes, redact_resource};
use std::time::Duration;

/// The time after a scrape until its samples can be queried.
const INGESTION_DELAY_MS: i64 = 5_000;
/// How often the poller looks for new scrapes of requests. A look can follow a scrape sooner than
/// an interval can, because the next look finds what it has missed.
const LOOK_EVERY_MS: i64 = 10_000;
const LOOK_DELAY_MS: i64 = 1_000;
/// A look that fails may have delayed an interval, so the next one waits for this long.
const LOOK_PAUSE_MS: i64 = 600_000;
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
/// The poller reports that it is behind if it lacks this much beyond the newest interval.
const BEHIND_AFTER_MS: i64 = 90_000;
/// After this many intervals without a sample, the server counts as empty.
const EMPTY_INTERVALS: i64 = 3;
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
    cluster_labels: ClusterLabels,
    readers: Vec<MetricReader>,
    next_discovery: Timestamp,
    /// The end of the time range that has been read; `None` before the first read.
    read_until: Option<Timestamp>,
    /// Where the last poll began. Earlier batches are those of a missed period.
    read_from: Timestamp,
    /// The time of the last look for new scrapes, and when the next may be.
    looked_at: Timestamp,
    looks_from: Timestamp,
    stalls: Stalls,
    intervals: Intervals,
    /// The interval that is published next.
    waiting: Option<(Timestamp, Vec<SignalBatch>)>,
    partial_reads: u32,
    accepts_partial_until: Timestamp,
    /// The end of the last poll that had a sample.
    sampled_until: Timestamp,
    was_empty: bool,
    /// Why the last step failed.
    failure: Option<BlindSpot>,
}

impl<T: Transport, B: Bus> PrometheusPoller<T, B> {
    /// Reads `server` and publishes on `bus`.
    #[must_use]
    pub fn new(server: Prometheus<T>, bus: B, cluster: ClusterName, matchers: &str) -> Self {
        Self {
            server,
            bus,
            cluster,
            matchers: matchers.to_owned(),
            cluster_labels: ClusterLabels::new(""),
            readers: Vec::new(),
            next_discovery: Timestamp(0),
            read_from: Timestamp(0),
            read_until: None,
            looked_at: Timestamp(0),
            looks_from: Timestamp(0),
            stalls: Stalls::default(),
            intervals: Intervals::default(),
            waiting: None,
            partial_reads: 0,
            accepts_partial_until: Timestamp(0),
            sampled_until: Timestamp(0),
            was_empty: false,
            failure: None,
        }
        .with_metrics(&[], &[])
    }

    /// Also refuses series with several values of this label.
    #[must_use]
    pub fn with_cluster_label(mut self, label: &str) -> Self {
        self.cluster_labels = ClusterLabels::new(label);
        self
    }

    /// Also reads the user's metrics of requests, and publishes the raw samples of the series in
    /// `samples` in the same form as remote write.
    #[must_use]
    pub fn with_metrics(mut self, own: &[OwnRequestMetric], samples: &[&str]) -> Self {
        let raw = samples.iter().copied().map(raw_sample_query);
        let all = all_metric_queries(own).into_iter().chain(raw);
        self.readers = all.map(MetricReader::new).collect();
        self
    }

    /// Returns what the poller cannot show after its last step.
    #[must_use]
    pub fn blind_spots(&self, now: Timestamp) -> Vec<BlindSpot> {
        if let Some(failure) = &self.failure {
            return vec![failure.clone()];
        }
        let mut spots = blind_spots::of_metrics(&self.readers);
        let backlog = self.readers.iter().filter_map(|one| one.backlog_ms(now));
        if let Some(age_ms) = backlog.max().filter(|ms| *ms > BEHIND_AFTER_MS) {
            spots.push(blind_spots::behind(age_ms));
        } else if self.was_empty {
            spots.push(blind_spots::without_samples());
        }
        spots.extend((now < self.accepts_partial_until).then(blind_spots::partial_answers));
        spots
    }

    /// Publishes the next interval, and queries the server first if none is pending. Returns the
    /// pause until the next step.
    ///
    /// # Errors
    /// Returns an error if the server or the bus is unavailable. The next step resumes at the same
    /// point without losing data.
    pub async fn step(&mut self, now: Timestamp) -> PortResult<Duration> {
        self.failure = None;
        if self.read_until.is_none() {
            let published = self.published_until().await;
            self.failure = published.as_ref().err().map(blind_spots::unpublished);
            self.read_until = published?;
        }
        if self.waiting.is_none() {
            self.server.needs_whole_answers = now >= self.accepts_partial_until;
            let read = self.read_next_intervals(now).await;
            self.count_partial_reads(&read, now);
            self.failure = read.as_ref().err().map(blind_spots::of_server);
            read?;
        }
        if let Some((at, batches)) = &self.waiting {
            let published = self.publish(*at, batches).await;
            self.failure = published.as_ref().err().map(blind_spots::unpublished);
            published?;
            self.waiting = self.convert_next_interval();
        }
        Ok(if self.waiting.is_none() {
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
        // The bus would take the late batches of an interval for copies of its earlier ones.
        let is_late = at <= self.read_from.max(self.looked_at);
        let late = is_late.then(|| format!(" after {} {}", self.read_from, self.looked_at));
        let late = late.as_deref().unwrap_or_default();
        let (bus, cluster, mut sends) = (&self.bus, &self.cluster, Vec::new());
        for lane in publishing_lanes(batches) {
            sends.push(async move {
                for number in lane {
                    let batch = &batches[number];
                    let key = format!(
                        "prometheus {cluster} {} {at} {number}{late}",
                        batch.namespace
                    );
                    bus.publish(batch, &Digest::of(key.as_bytes())).await?;
                }
                PortResult::Ok(())
            });
        }
        futures::future::try_join_all(sends).await?;
        // A look leaves out the other metrics, so a restart must not continue from it.
        let progress = Some(at.max(self.read_from))
            .min(self.read_until)
            .unwrap_or(at);
        self.bus
            .put(&self.progress_topic(), progress.0.to_string().into_bytes())
            .await
    }

    /// Returns the topic that stores the last published time. The poller resumes there after a
    /// restart.
    fn progress_topic(&self) -> String {
        topics::PROMETHEUS.of(&self.cluster).name
    }

    async fn published_until(&self) -> PortResult<Option<Timestamp>> {
        let topic = self.progress_topic();
        let entry = self.bus.get(&topic, 0).await?;
        let entry = entry.and_then(|entry| String::from_utf8(entry.value).ok());
        Ok(entry.and_then(|text| text.parse().ok()).map(Timestamp))
    }

    /// Returns the polling interval: the shortest scrape interval among the server's metrics. The
    /// other intervals are roughly multiples of it.
    fn interval_ms(&self) -> i64 {
        self.readers
            .iter()
            .map(|reader| reader.interval_ms)
            .filter(|ms| *ms > 0)
            .min()
            .unwrap_or(1_000)
    }

    fn pause_until_next_step(&self, now: Timestamp) -> Duration {
        let interval_ms = self.interval_ms();
        let is_behind = self
            .read_until
            .is_some_and(|until| now.since_ms(until) >= interval_ms + INGESTION_DELAY_MS);
        let wait_ms = interval_ms - now.plus_ms(-INGESTION_DELAY_MS).0.rem_euclid(interval_ms);
        let look_ms = LOOK_EVERY_MS - now.plus_ms(-LOOK_DELAY_MS).0.rem_euclid(LOOK_EVERY_MS);
        if is_behind {
            HISTORY_PUBLISH_PAUSE
        } else if self.follows_scrapes() {
            Duration::from_millis(wait_ms.min(look_ms).unsigned_abs())
        } else {
            Duration::from_millis(wait_ms.unsigned_abs())
        }
    }

    /// Returns true if the metrics of requests are few enough to be read after each scrape. Detection
    /// compares them with each other, so this holds for all or none.
    fn follows_scrapes(&self) -> bool {
        let mut of_requests = self
            .readers
            .iter()
            .filter(|reader| reader.request_senders().is_some());
        of_requests
            .clone()
            .any(|reader| reader.interval_ms > LOOK_EVERY_MS)
            && of_requests.all(|reader| !reader.is_large())
    }

    /// Reads the requests that were scraped since the last interval or look.
    async fn look_for_scrapes(&mut self, now: Timestamp) {
        let at = QueryRange::between(now, now.plus_ms(-LOOK_DELAY_MS), LOOK_EVERY_MS).last;
        let is_read = |reader: &MetricReader| reader.failure.is_none();
        if at == self.looked_at
            || now < self.looks_from
            || !self.follows_scrapes()
            || !self.readers.iter().all(is_read)
        {
            return;
        }
        self.looked_at = at;
        let mut answers = Vec::new();
        for reader in &mut self.readers {
            let source = (&self.server, &*self.matchers);
            let answer = read_new_scrapes(reader, source, at).await;
            // The next interval reads what this has missed, and reports a failure that lasts.
            if answer.as_ref().is_err_and(is_too_much) {
                self.looks_from = now.plus_ms(LOOK_PAUSE_MS);
            }
            let Ok(answer) = answer else { break };
            answers.push(answer);
        }
        self.intervals.add(&self.cluster, &self.readers, answers);
        self.waiting = self.convert_next_interval();
    }

    async fn read_next_intervals(&mut self, now: Timestamp) -> PortResult<()> {
        let settled = now.plus_ms(-INGESTION_DELAY_MS);
        if self.next_discovery <= now {
            let (labels, readers) = (self.cluster_labels.clone(), &mut self.readers);
            self.next_discovery =
                discover(&self.server, &self.matchers, labels, readers, settled).await?;
        }
        let interval_ms = self.interval_ms();
        let oldest = settled.plus_ms(-(HISTORY_INTERVALS_MAX * interval_ms).min(HISTORY_MAX_MS));
        let from = self.read_until.unwrap_or(oldest);
        // If the clock was set back, reading continues from the new time instead of waiting for the
        // old one.
        let from = if from > now {
            settled
        } else {
            from.max(oldest)
        };
        let span_ms = INTERVALS_PER_QUERY_MAX * interval_ms;
        let until = QueryRange::between(from, settled.min(from.plus_ms(span_ms)), interval_ms).last;
        if until > from {
            let answers = self.query_all([oldest, from, until, now], span_ms).await?;
            self.intervals.add(&self.cluster, &self.readers, answers);
            self.waiting = self.convert_next_interval();
            self.read_from = from;
            self.read_until = Some(until);
        } else {
            self.read_until = Some(from);
            self.look_for_scrapes(now).await;
        }
        Ok(())
    }

    /// Returns the series of each of the readers up to `until`. A metric whose queries fail
    /// does not block the others, and a later poll reads what it has missed.
    async fn query_all(
        &mut self,
        [oldest, from, until, now]: [Timestamp; 4],
        span_ms: i64,
    ) -> PortResult<Vec<Vec<Series>>> {
        let (server, matchers) = (&self.server, &*self.matchers);
        let mut poll = Poll {
            now,
            has_timed_out: false,
            server,
            matchers,
            oldest,
            from,
            until,
            span_ms,
        };
        let steps = QueryRange::between(from, until, self.interval_ms());
        let query = with_matchers(NEWEST_SCRAPE_QUERY, matchers);
        let newest_scrapes = unless_too_much(server.query_range(&query, steps).await)?;
        let follows_scrapes = self.follows_scrapes();
        let mut readings = Vec::new();
        for reader in &mut self.readers {
            let reading = reader.read(&poll).await?;
            if let Some((_, error)) = &reading.failure {
                poll.has_timed_out |= matches!(error, PortError::Timeout { .. });
                require_answer(server, matchers).await?;
            }
            let mut times = Vec::new();
            let steps = reading
                .series
                .iter()
                .flat_map(|series| &series.points)
                .map(|(at, _)| *at);
            if let Some(senders) = reader.request_senders().filter(|_| follows_scrapes)
                && let Some((first, last)) = steps.clone().min().zip(steps.max())
            {
                let range = QueryRange {
                    first,
                    last,
                    step_ms: reader.interval_ms,
                };
                times = unless_too_much(
                    reader
                        .read_scrape_times((server, matchers), senders, range)
                        .await,
                )?;
            }
            readings.push((reading, times));
        }
        self.stalls.observe(&newest_scrapes, oldest);
        let mut accepted = Vec::new();
        for (reader, (mut reading, times)) in self.readers.iter_mut().zip(readings) {
            reader.cursors = reading.cursors;
            if times.is_empty() {
                self.stalls
                    .remove_repeats(&mut reading.series, reader.interval_ms);
            }
            if reading.series.iter().any(|one| !one.points.is_empty()) {
                self.sampled_until = until;
            }
            if let Some(senders) = reader.request_senders().filter(|_| !times.is_empty()) {
                reader
                    .scrapes
                    .pass_on(&mut reading.series, &times, senders, reader.interval_ms);
            }
            accepted.push(reading.series);
        }
        // One poll may come between two scrapes, or find only repeated samples.
        self.was_empty = until.since_ms(self.sampled_until) >= EMPTY_INTERVALS * self.interval_ms();
        Ok(accepted)
    }

    fn convert_next_interval(&mut self) -> Option<(Timestamp, Vec<SignalBatch>)> {
        let (at, signals) = self.intervals.take_next(&self.readers)?;
        let mut batches = SignalBatcher::new(&self.cluster);
        for mut signal in signals {
            if let Signal::Metric(point) = &mut signal {
                redact_resource(&mut point.resource);
            }
            batches.push(SignalKind::Metrics, signal);
        }
        Some((at, batches.finish().0))
    }
}

/// A query about scrapes only refines the others, so they go on without it.
fn unless_too_much(answer: PortResult<Vec<Series>>) -> PortResult<Vec<Series>> {
    match answer {
        Err(error) if is_too_much(&error) => Ok(Vec::new()),
        answer => answer,
    }
}

async fn read_new_scrapes<T: Transport>(
    reader: &mut MetricReader,
    (server, matchers): (&Prometheus<T>, &str),
    at: Timestamp,
) -> PortResult<Vec<Series>> {
    let Some(senders) = reader.request_senders() else {
        return Ok(Vec::new());
    };
    let step_ms = reader.interval_ms;
    let range = QueryRange {
        first: at,
        last: at,
        step_ms,
    };
    let times = reader
        .read_scrape_times((server, matchers), senders, range)
        .await?;
    if !reader.scrapes.has_news(&times, senders, step_ms) {
        return Ok(Vec::new());
    }
    let query = fill_query(&reader.measure.query, step_ms, matchers);
    let mut series = server.query_range(&query, range).await?;
    reader
        .scrapes
        .pass_on(&mut series, &times, senders, step_ms);
    Ok(series)
}
