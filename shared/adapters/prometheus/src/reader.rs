//! Reads one metric in queries that the server can answer, and remembers what is still unread.

use super::answer::{Series, is_too_much};
use super::attention::Attention;
use super::measures::{MetricQuery, MetricQueryKind, fill_query, with_matchers, without_repeats};
use super::requests::counts_and_buckets_queries;
use super::routes::Routes;
use super::scrapes::{PassedScrapes, SenderLabels, scrape_times_query};
use super::server::{Prometheus, QueryRange, Transport};
use super::shard::{SeriesCounts, Shard};
use super::survey::require_answer;
use picket_core::config::RequestMetricUnit;
use picket_core::ports::{PortError, PortResult};
use picket_core::request_metrics::NOT_FOUND_METRIC;
use picket_core::time::Timestamp;
use std::cmp::Reverse;
use std::collections::VecDeque;

/// The number of series that one query reads, until the server has failed at fewer.
const QUERY_COST_MAX: f64 = 100_000.0;
/// A query of this size fails for another reason.
const QUERY_COST_MIN: f64 = 500.0;
/// Only a failure splits a metric into more queries than about this many.
const PLANNED_QUERIES_MAX: f64 = 64.0;
/// The usual number of a histogram's buckets.
const BUCKETS: f64 = 12.0;
/// Above this number of histograms, namespaces take turns to have their buckets read.
const HISTOGRAMS_READ_WHOLE_MAX: f64 = 1_000.0;
const TURNS: usize = 4;
/// A baseline of latency needs this many reads of each namespace's buckets.
const WARM_UP_READS: usize = 13;
/// A poll gives up on a metric after this many refusals, or after two timeouts.
const FAILURES_MAX: u32 = 16;
/// A query that times out delays all others, so it rests for this long.
const PAUSE_AFTER_TIMEOUT_MS: i64 = 90_000;

/// A shard, and the time up to which it has been read.
pub(super) type Cursor = (Shard, Timestamp);

/// What one poll asks of each metric.
pub(super) struct Poll<'a, T> {
    pub server: &'a Prometheus<T>,
    pub matchers: &'a str,
    /// Nothing is read up to this time, even if it was missed.
    pub oldest: Timestamp,
    pub from: Timestamp,
    pub until: Timestamp,
    /// The longest time that is read at once.
    pub span_ms: i64,
    pub now: Timestamp,
    /// After a timeout, the poll does not try again what has failed before.
    pub has_timed_out: bool,
}

#[derive(Default)]
pub(super) struct Reading {
    pub series: Vec<Series>,
    pub cursors: Vec<Cursor>,
    /// A shard that could not be read, and why.
    pub failure: Option<(Shard, PortError)>,
    /// Failed queries. A timeout counts as many.
    failures: u32,
    last_error: Option<PortError>,
}

#[derive(Clone, Debug)]
pub(super) struct MetricReader {
    pub measure: MetricQuery,
    /// The scrape interval; 0 until the server has had the metric.
    pub interval_ms: i64,
    pub counts: SeriesCounts,
    pub routes: Routes,
    /// Empty before the first read.
    pub cursors: Vec<Cursor>,
    pub failure: Option<(Shard, PortError)>,
    pub scrapes: PassedScrapes,
    cost_max: f64,
    rests_until: Timestamp,
    attention: Attention,
    turns_taken: usize,
}

impl MetricReader {
    pub fn new(measure: MetricQuery) -> Self {
        Self {
            measure,
            interval_ms: 0,
            counts: SeriesCounts::new(),
            routes: Routes::default(),
            cursors: Vec::new(),
            failure: None,
            scrapes: PassedScrapes::default(),
            cost_max: QUERY_COST_MAX,
            rests_until: Timestamp(0),
            attention: Attention::default(),
            turns_taken: 0,
        }
    }

    /// Returns how much is unread beyond the newest interval, unless a failure explains that.
    pub fn backlog_ms(&self, now: Timestamp) -> Option<i64> {
        let oldest = self.cursors.iter().map(|(_, at)| *at).min()?;
        self.failure
            .is_none()
            .then(|| now.since_ms(oldest) - self.interval_ms)
    }

    /// Tries larger queries again, because the server may have been busy only for a while.
    pub fn relax(&mut self) {
        self.cost_max = (2.0 * self.cost_max).min(QUERY_COST_MAX);
    }

    pub fn namespace_label(&self) -> &'static str {
        self.measure
            .shard_labels
            .map_or("namespace", |labels| labels.0)
    }

    /// Returns the labels of its senders, if the server has the metric and it counts requests.
    pub fn request_senders(&self) -> Option<SenderLabels> {
        match &self.measure.kind {
            _ if self.interval_ms == 0 => None,
            MetricQueryKind::Requests(metric) => Some(metric.sender),
            MetricQueryKind::Gauge(NOT_FOUND_METRIC, _) => self.measure.shard_labels,
            _ => None,
        }
    }

    pub fn is_large(&self) -> bool {
        Shard::ALL.size(&self.counts) > HISTOGRAMS_READ_WHOLE_MAX
    }

    /// Returns when each of its senders was last scraped, at each step.
    pub async fn read_scrape_times<T: Transport>(
        &self,
        (server, matchers): (&Prometheus<T>, &str),
        senders: SenderLabels,
        range: QueryRange,
    ) -> PortResult<Vec<Series>> {
        let query = scrape_times_query(&self.measure.source, senders);
        server
            .query_range(&with_matchers(&query, matchers), range)
            .await
    }

    /// Estimates how many series the query reads for each that was counted.
    pub fn series_per_count(&self) -> f64 {
        match &self.measure.kind {
            MetricQueryKind::Requests(metric) if metric.unit != RequestMetricUnit::Requests => {
                BUCKETS
            }
            _ => 1.0,
        }
    }

    /// Reads the intervals after `from` with all their buckets. A failure stays on record.
    ///
    /// # Errors
    /// Returns an error if the server is unavailable.
    pub async fn read_past<T: Transport>(
        &mut self,
        server: &Prometheus<T>,
        matchers: &str,
        from: Timestamp,
        until: Timestamp,
    ) -> PortResult<Vec<Series>> {
        let range = QueryRange::between(from, until, self.interval_ms);
        if range.first > range.last {
            return Ok(Vec::new());
        }
        let (query, each) = (
            without_repeats(&self.measure.query, self.interval_ms),
            self.series_per_count(),
        );
        loop {
            let (mut reading, cost_max) = (Reading::default(), self.cost_max);
            let all = [(Shard::ALL, range)].into();
            self.read_shards((server, matchers), (&query, each), all, &mut reading)
                .await?;
            if reading.failure.is_some() {
                require_answer(server, matchers).await?;
                // No later poll makes up for it, so try again while the queries still get smaller.
                if self.failure.is_none() && self.cost_max < cost_max {
                    continue;
                }
                self.failure = reading.failure;
            }
            return Ok(reading.series);
        }
    }

    /// Reads what is due. The caller stores the cursors once it has accepted the series.
    ///
    /// # Errors
    /// Returns an error if the server is unavailable.
    pub async fn read<T: Transport>(&mut self, poll: &Poll<'_, T>) -> PortResult<Reading> {
        let mut reading = Reading::default();
        if self.interval_ms == 0 {
            return Ok(reading);
        }
        let is_resting = (1..=PAUSE_AFTER_TIMEOUT_MS)
            .contains(&self.rests_until.since_ms(poll.now))
            || (poll.has_timed_out && self.failure.is_some());
        let due = self.due_ranges(poll, is_resting, &mut reading);
        let Some(newest) = due.front().map(|(_, range)| *range) else {
            return Ok(reading);
        };
        let source = (poll.server, poll.matchers);
        let apart = match &self.measure.kind {
            MetricQueryKind::Requests(metric) if self.measure.shard_labels.is_some() => {
                counts_and_buckets_queries(metric, &self.routes)
                    .map(|queries| (metric.clone(), queries))
            }
            _ => None,
        };
        match apart {
            Some((metric, [counts, buckets])) if self.is_large() => {
                self.read_shards(source, (&counts, 2.0), due, &mut reading)
                    .await?;
                let turns = self.take_turns(&reading.series, newest);
                let chosen = self
                    .attention
                    .observe(&metric, &reading.series, newest.last);
                // Buckets are cumulative, so the next turn makes up for one that is missed.
                let cursors = reading.cursors.len();
                if !matches!(reading.failure, Some((_, PortError::Timeout { .. }))) {
                    reading.failures = 0;
                }
                if let Some(chosen) = chosen.filter(|_| !is_resting) {
                    let query = with_matchers(&buckets, &chosen);
                    let last = [(Shard::ALL, newest.at(newest.last))].into();
                    self.read_shards(source, (&query, 0.0), last, &mut reading)
                        .await?;
                }
                if !is_resting {
                    self.read_shards(source, (&buckets, BUCKETS), turns, &mut reading)
                        .await?;
                }
                reading.cursors.truncate(cursors);
            }
            apart => {
                let (query, each) = (self.measure.query.clone(), apart.map_or(1.0, |_| BUCKETS));
                self.read_shards(source, (&query, each), due, &mut reading)
                    .await?;
            }
        }
        if let Some((_, PortError::Timeout { .. })) = reading.failure {
            self.rests_until = poll.now.plus_ms(PAUSE_AFTER_TIMEOUT_MS);
        }
        self.failure = (reading.failure.clone()).or(self.failure.take().filter(|_| is_resting));
        Ok(reading)
    }

    /// Returns the shards that have unread intervals. Those that failed before come last.
    fn due_ranges<T>(
        &self,
        poll: &Poll<'_, T>,
        is_resting: bool,
        reading: &mut Reading,
    ) -> VecDeque<(Shard, QueryRange)> {
        let mut cursors = self.cursors.clone();
        cursors.sort_by_key(|(_, at)| Reverse(*at));
        let newest = cursors.first().map_or(poll.from, |(_, at)| *at);
        if cursors.iter().all(|(_, at)| *at == newest) {
            cursors = vec![(Shard::ALL, newest)];
        }
        let (step_ms, mut due) = (self.interval_ms, VecDeque::new());
        for (shard, at) in cursors {
            let from = at.min(poll.from).max(poll.oldest);
            let until = poll.until.min(from.plus_ms(poll.span_ms + step_ms));
            let range = QueryRange::between(from, until, step_ms);
            if range.first > range.last || (is_resting && range.first <= poll.from) {
                reading.cursors.push((shard, at));
            } else {
                due.push_back((shard, range));
            }
        }
        due
    }

    /// Returns the namespaces whose turn it is in each interval that has `counts`. That is all of
    /// them until latency has a baseline.
    fn take_turns(
        &mut self,
        counts: &[Series],
        mut range: QueryRange,
    ) -> VecDeque<(Shard, QueryRange)> {
        let Some(first) = counts.iter().filter_map(Series::first_time).min() else {
            return VecDeque::new();
        };
        range.first = range.first.max(first);
        // A long query is cheaper than turns. Servers with a cache align it to its step.
        if range.steps() >= TURNS as i64 {
            self.turns_taken += range.steps() as usize;
            let step_ms = range.step_ms * TURNS as i64;
            return [(
                Shard::ALL,
                QueryRange::between(range.first.plus_ms(-1), range.last, step_ms),
            )]
            .into();
        }
        let mut shards = vec![Shard::ALL];
        for _ in 0..TURNS.ilog2() {
            let halves = |one: Shard| {
                one.halve_namespaces(&self.counts)
                    .map_or(vec![one], Vec::from)
            };
            shards = shards.into_iter().flat_map(halves).collect();
        }
        let times = (range.first.0..=range.last.0).step_by(range.step_ms as usize);
        let turns = times.map(Timestamp).filter_map(|at| {
            if self.turns_taken < WARM_UP_READS * TURNS && at == range.last {
                self.turns_taken += TURNS;
                return Some((Shard::ALL, range.at(at)));
            }
            self.turns_taken += 1;
            let shard = shards.get((at.0 / range.step_ms) as usize % TURNS)?;
            Some((shard.clone(), range.at(at)))
        });
        turns.collect()
    }

    /// `query` reads `each` series for one that was counted, or an unknown few if that is 0. A
    /// shard is read in the order of time, because detection ignores a counter's older points.
    async fn read_shards<T: Transport>(
        &mut self,
        (server, matchers): (&Prometheus<T>, &str),
        (query, each): (&str, f64),
        due: VecDeque<(Shard, QueryRange)>,
        reading: &mut Reading,
    ) -> PortResult<()> {
        let labels = self.measure.shard_labels;
        let mut queue: VecDeque<_> = due
            .into_iter()
            .map(|(shard, range)| (shard, range, range.steps()))
            .collect();
        while let Some((shard, range, steps)) = queue.pop_front() {
            // Most of the server's work is to find a series. A further step costs far less.
            let cost_of =
                |shard: &Shard| each * shard.size(&self.counts) * (steps + 9) as f64 / 10.0;
            let cost = cost_of(&shard);
            let smaller = match labels.and(shard.halve_namespaces(&self.counts)) {
                None if steps > 1 => vec![(shard.clone(), range, steps / 2)],
                halves => {
                    let halves = halves.or(labels.and(shard.halve_pods())).into_iter();
                    halves.flatten().map(|half| (half, range, steps)).collect()
                }
            };
            let fits = cost
                <= self
                    .cost_max
                    .max(cost_of(&Shard::ALL) / PLANNED_QUERIES_MAX);
            if reading.failures < FAILURES_MAX && (fits || smaller.is_empty()) {
                let own = labels.map(|labels| shard.matchers(labels).join(", "));
                let text = with_matchers(query, &own.unwrap_or_default());
                let text = fill_query(&text, range.step_ms, matchers);
                let last = range
                    .last
                    .min(range.first.plus_ms((steps - 1) * range.step_ms));
                match server
                    .query_range(&text, QueryRange { last, ..range })
                    .await
                {
                    Ok(series) => {
                        reading.series.extend(series);
                        let rest = QueryRange::between(last, range.last, range.step_ms);
                        match last < range.last {
                            true => queue.push_front((shard, rest, steps.min(rest.steps()))),
                            false => reading.cursors.push((shard, last)),
                        }
                        continue;
                    }
                    Err(error) if is_too_much(&error) => {
                        let is_slow = matches!(error, PortError::Timeout { .. });
                        reading.failures += if is_slow { FAILURES_MAX / 2 } else { 1 };
                        if cost > 0.0 {
                            let less = cost / if is_slow { 4.0 } else { 1.5 };
                            self.cost_max = less.clamp(QUERY_COST_MIN, self.cost_max);
                        }
                        reading.last_error = Some(error);
                    }
                    Err(error) => return Err(error),
                }
            }
            if reading.failures < FAILURES_MAX && !smaller.is_empty() {
                queue.extend(smaller);
            } else {
                let failure = reading
                    .last_error
                    .clone()
                    .map(|error| (shard.clone(), error));
                reading.failure = reading.failure.take().or(failure);
                reading
                    .cursors
                    .push((shard, range.first.plus_ms(-range.step_ms)));
            }
        }
        Ok(())
    }
}
