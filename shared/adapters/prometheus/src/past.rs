//! Reads a period of the past, and returns what the poller would have published.

use super::answer::{PART_OF_DATA, Series, is_too_much};
use super::blind_spots;
use super::clusters::ClusterLabels;
use super::intervals::Intervals;
use super::measures::{MetricQueryKind, all_metric_queries, raw_sample_query, with_matchers};
use super::reader::MetricReader;
use super::server::{Prometheus, QueryRange, Transport};
use super::shard::{Shard, is_plain_name};
use super::survey::{Survey, discover, record_counts, require_answer};
use picket_core::blind_spot::BlindSpot;
use picket_core::config::{Cluster, OwnRequestMetric};
use picket_core::ids::ClusterName;
use picket_core::ports::{PortError, PortResult};
use picket_core::signal::{Signal, SignalBatch, SignalKind};
use picket_core::time::{DAY_MS, Timestamp};
use picket_otlp::BATCH_SIGNALS_MAX;
use std::collections::BTreeSet;
use std::ops::Range;

/// Series are counted at this step. Every server looks back as far, so it leaves no gaps.
const SURVEY_STEP_MS: i64 = 300_000;
/// The samples that are in memory at once, unless [`STEPS_MIN`] intervals have more.
const SAMPLES_MAX: f64 = 1_000_000.0;
const STEPS_MIN: i64 = 20;
const STEPS_MAX: i64 = 2_000;
/// A cluster's requests are read at a step of one minute for each so many series, up to five.
const SERIES_PER_MINUTE_OF_STEP: f64 = 5_000.0;

/// The metrics of requests that a cluster has now, in the form in which the poller reads them.
pub struct RequestSurvey {
    cluster: Cluster,
    readers: Vec<MetricReader>,
}

impl RequestSurvey {
    /// # Errors
    /// Returns an error if the server fails, or mixes several clusters.
    pub async fn take<T: Transport>(
        server: &Prometheus<T>,
        cluster: &Cluster,
        own: &[OwnRequestMetric],
        at: Timestamp,
    ) -> PortResult<Self> {
        // The metrics of Kubernetes show which labels name clusters.
        let mut readers =
            Vec::from_iter(all_metric_queries(own).into_iter().map(MetricReader::new));
        let labels = ClusterLabels::new(&cluster.prometheus_cluster_label);
        discover(
            server,
            &cluster.prometheus_matchers,
            labels,
            &mut readers,
            at,
        )
        .await?;
        readers.retain(|one| matches!(one.measure.kind, MetricQueryKind::Requests(_)));
        Ok(Self {
            cluster: cluster.clone(),
            readers,
        })
    }

    #[must_use]
    pub fn namespaces(&self) -> BTreeSet<String> {
        let all = self.readers.iter().flat_map(|one| one.counts.keys());
        all.filter(|name| is_plain_name(name)).cloned().collect()
    }

    /// Returns a reader of one namespace's requests, at a step of one to five minutes.
    #[must_use]
    pub fn past_of<T: Transport>(
        &self,
        server: Prometheus<T>,
        namespace: &str,
        period: Range<Timestamp>,
    ) -> PastReader<T> {
        let series: f64 = self
            .readers
            .iter()
            .map(|one| Shard::ALL.size(&one.counts))
            .sum();
        let minutes = (series / SERIES_PER_MINUTE_OF_STEP).ceil().clamp(1.0, 5.0) as i64;
        let mut readers = self.readers.clone();
        readers.retain(|one| one.counts.contains_key(namespace));
        for reader in &mut readers {
            reader.interval_ms = reader.interval_ms.max(minutes * 60_000);
        }
        let (name, matchers) = (
            self.cluster.name.as_str(),
            &self.cluster.prometheus_matchers,
        );
        PastReader {
            keeps_form: true,
            ..PastReader::new(
                server,
                name.into(),
                matchers,
                &[namespace.to_owned()],
                readers,
                period,
            )
        }
    }
}

/// Reads a period in long queries, with bounded memory.
pub struct PastReader<T> {
    server: Prometheus<T>,
    cluster: ClusterName,
    matchers: String,
    namespaces: Vec<String>,
    readers: Vec<MetricReader>,
    /// Whether the intervals and routes are those of a [`RequestSurvey`].
    keeps_form: bool,
    /// For each reader, the times at which the last survey found series.
    present: Vec<BTreeSet<Timestamp>>,
    surveyed_until: Timestamp,
    read_until: Timestamp,
    last: Timestamp,
    intervals: Intervals,
}

impl<T: Transport> PastReader<T> {
    /// Reads the `namespaces`, or all if there are none. `own` and `samples` are as in
    /// [`crate::PrometheusPoller::with_metrics`].
    ///
    /// # Errors
    /// Returns an error if a namespace is invalid, or if the server does not answer.
    pub async fn open(
        server: Prometheus<T>,
        cluster: ClusterName,
        matchers: &str,
        namespaces: &[String],
        own: &[OwnRequestMetric],
        samples: &[String],
        period: Range<Timestamp>,
    ) -> PortResult<Self> {
        if let Some(name) = namespaces.iter().find(|name| !is_plain_name(name)) {
            let why = "the name of a namespace has only letters, digits and dashes";
            return Err(PortError::refused(format!("namespace {name:?}"), why));
        }
        require_answer(&server, matchers).await?;
        let raw = samples.iter().map(String::as_str).map(raw_sample_query);
        let readers = all_metric_queries(own)
            .into_iter()
            .chain(raw)
            .map(MetricReader::new)
            .collect();
        Ok(Self::new(
            server, cluster, matchers, namespaces, readers, period,
        ))
    }

    fn new(
        mut server: Prometheus<T>,
        cluster: ClusterName,
        matchers: &str,
        namespaces: &[String],
        readers: Vec<MetricReader>,
        period: Range<Timestamp>,
    ) -> Self {
        server.needs_whole_answers = true;
        Self {
            server,
            cluster,
            matchers: matchers.to_owned(),
            namespaces: namespaces.to_vec(),
            readers,
            keeps_form: false,
            present: Vec::new(),
            surveyed_until: period.start.plus_ms(-1),
            read_until: period.start.plus_ms(-1),
            last: period.end.plus_ms(-1),
            intervals: Intervals::default(),
        }
    }

    /// Returns the next interval that has samples, or `None` at the end of the period.
    ///
    /// # Errors
    /// Returns an error if the server is unavailable or mixes several clusters. The next call
    /// resumes at the same point.
    pub async fn next(&mut self) -> PortResult<Option<(Timestamp, Vec<SignalBatch>)>> {
        loop {
            if let Some((at, signals)) = self.intervals.take_next(&self.readers) {
                return Ok(Some((at, into_batches(&self.cluster, signals))));
            }
            if self.read_until >= self.last {
                return Ok(None);
            }
            let outcome = match self.read_until < self.surveyed_until {
                true => self.read().await,
                false => self.survey().await,
            };
            match outcome {
                Err(PortError::Unavailable { what, .. }) if what == PART_OF_DATA => {
                    self.server.needs_whole_answers = false;
                }
                other => other?,
            }
        }
    }

    /// Returns what could not be read so far.
    #[must_use]
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let mut spots = blind_spots::of_metrics(&self.readers);
        spots.extend((!self.server.needs_whole_answers).then(blind_spots::partial_answers));
        spots
    }

    /// Finds out when each metric existed on the next day, or in the next week after an empty time.
    async fn survey(&mut self) -> PortResult<()> {
        let was_empty = !self.present.is_empty() && self.present.iter().all(BTreeSet::is_empty);
        let days = if was_empty { 7 } else { 1 };
        let until = self.last.min(self.read_until.plus_ms(days * DAY_MS));
        let Range { start, end } = witnesses(self.read_until, until);
        let range = QueryRange::between(start, end, SURVEY_STEP_MS);
        let (mut clusters, mut has_kubernetes) = (ClusterLabels::new(""), false);
        let mut present = Vec::new();
        for reader in &mut self.readers {
            reader.relax();
            let matchers = matchers_of(reader, &self.matchers, &self.namespaces);
            let query = clusters.count_query(&reader.measure.source, reader.namespace_label());
            let text = with_matchers(&query, &matchers);
            let (counted, times) = match self.server.query_range(&text, range).await {
                Ok(counted) => {
                    let times = times_of(&counted);
                    (Some(counted), times)
                }
                Err(error) if is_too_much(&error) => {
                    let mut survey = Survey::new(&self.server, &matchers, until);
                    let counted = survey.ask(query).await?.filter(|all| !all.is_empty());
                    let times = (range.first.0..=range.last.0).step_by(SURVEY_STEP_MS as usize);
                    (
                        counted.map(<[Series]>::to_vec),
                        times.map(Timestamp).collect(),
                    )
                }
                Err(error) => return Err(error),
            };
            if !times.is_empty() {
                record_counts(reader, counted.as_deref());
            }
            let middle = times.iter().nth(times.len() / 2).copied();
            if let Some(middle) = middle.filter(|_| !self.keeps_form) {
                let counted = counted.unwrap_or_default();
                if matches!(reader.measure.kind, MetricQueryKind::Gauge(..)) {
                    clusters.check_past(&counted)?;
                    clusters.check_present(&present_at(counted, middle))?;
                    has_kubernetes = true;
                } else {
                    clusters.check_program(&counted, has_kubernetes)?;
                }
                // The series of one moment may be too new to show their interval.
                for at in [middle, middle.plus_ms(2 * SURVEY_STEP_MS), until] {
                    if Survey::new(&self.server, &matchers, at)
                        .choose_form(reader)
                        .await?
                    {
                        break;
                    }
                }
            }
            present.push(times);
        }
        (self.present, self.surveyed_until) = (present, until);
        Ok(())
    }

    /// Returns the next surveyed time that may have samples, as far as they fit in memory.
    fn next_window(&self) -> Option<(Timestamp, Timestamp)> {
        let rest = witnesses(self.read_until, self.surveyed_until);
        let (mut first, mut step_ms, mut samples_per_ms) = (rest.end, DAY_MS, 0.0);
        for (reader, times) in self.readers.iter().zip(&self.present) {
            if let Some(at) = times.range(rest.clone()).next() {
                (first, step_ms) = (first.min(*at), step_ms.min(reader.interval_ms));
                let series = reader.series_per_count() * Shard::ALL.size(&reader.counts);
                samples_per_ms += series / reader.interval_ms as f64;
            }
        }
        let from = self.read_until.max(first.plus_ms(-SURVEY_STEP_MS));
        let span_ms =
            ((SAMPLES_MAX / samples_per_ms) as i64).clamp(STEPS_MIN * step_ms, STEPS_MAX * step_ms);
        let until = self.surveyed_until.min(from.plus_ms(span_ms));
        (from < until).then_some((from, until))
    }

    async fn read(&mut self) -> PortResult<()> {
        let Some((from, until)) = self.next_window() else {
            self.read_until = self.surveyed_until;
            return Ok(());
        };
        let mut answers = Vec::new();
        for (reader, times) in self.readers.iter_mut().zip(&self.present) {
            let matchers = matchers_of(reader, &self.matchers, &self.namespaces);
            let is_present = times.range(witnesses(from, until)).next().is_some();
            answers.push(match is_present {
                true => {
                    reader
                        .read_past(&self.server, &matchers, from, until)
                        .await?
                }
                false => Vec::new(),
            });
        }
        self.intervals.add(&self.cluster, &self.readers, answers);
        if !self.namespaces.is_empty() {
            self.intervals.restrict_to(&self.namespaces);
        }
        self.read_until = until;
        Ok(())
    }
}

/// Returns the times at which a survey can find the series of a period.
fn witnesses(from: Timestamp, until: Timestamp) -> Range<Timestamp> {
    from.plus_ms(-SURVEY_STEP_MS)..until.plus_ms(SURVEY_STEP_MS)
}

fn times_of(series: &[Series]) -> BTreeSet<Timestamp> {
    series
        .iter()
        .flat_map(|one| &one.points)
        .map(|(at, _)| *at)
        .collect()
}

fn present_at(mut series: Vec<Series>, at: Timestamp) -> Vec<Series> {
    series.retain(|one| one.points.iter().any(|(time, _)| *time == at));
    series
}

/// Lets the server select the namespaces, unless the label may be that of an exporter.
fn matchers_of(reader: &MetricReader, matchers: &str, namespaces: &[String]) -> String {
    let measure = &reader.measure;
    let is_own = matches!(&measure.kind, MetricQueryKind::Requests(metric) if !metric.measures_others())
        || measure.source.starts_with("container_");
    match measure.shard_labels {
        Some((label, _)) if is_own && !namespaces.is_empty() => {
            format!(r#"{label}=~"{}", {matchers}"#, namespaces.join("|"))
        }
        _ => matchers.to_owned(),
    }
}

/// These batches stay in the process, which spares measuring each signal.
fn into_batches(cluster: &ClusterName, signals: Vec<Signal>) -> Vec<SignalBatch> {
    let count = signals.len().div_ceil(BATCH_SIGNALS_MAX);
    let mut signals = signals.into_iter();
    let batch = |_| SignalBatch {
        cluster: cluster.clone(),
        namespace: "_".to_owned(),
        kind: SignalKind::Metrics,
        replay: false,
        signals: signals.by_ref().take(BATCH_SIGNALS_MAX).collect(),
    };
    (0..count).map(batch).collect()
}
