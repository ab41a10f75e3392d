//! Measures both stores on generated records, and prints the rows of a Markdown table.
//!
//! `PICKET_STORE_SCALE` is the share of the full size. `PICKET_STORE_KINDS` selects among
//! `measures`, `decisions` and `passages`, or names `report`, which needs a store of its own.

use super::records::{FIRST_RECORD_MS, decision_batch, sample_incident, viewer_of};
use super::server::PostgresServer;
use super::{DAY_MS, new_store_service, open_store};
use crate::{
    AnyStore, MetricSummary, MetricSummaryQuery, PageQuery, RecordBatch, ReportQuery,
    RunbookMetadata, Store as _, StoreRequest, StoreResponse, StoreService, SummaryInterval,
    ValueSummary,
};
use picket_core::config::Span;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::time::Timestamp;
use picket_knowledge::team::{QuantisedVector, TeamPassage};
use std::path::Path;
use std::time::{Duration, Instant};

const NOW: Timestamp = Timestamp(FIRST_RECORD_MS + DAY_MS);
const QUERY_REPETITIONS: u64 = 100;
/// One bus message holds about this many metric summaries.
const METRIC_SUMMARIES_PER_BATCH: usize = 4_000;
const DECISIONS_PER_BATCH: u64 = 1_000;
const SERVICE_COUNT: u64 = 1_000;
const MINUTES_OF_METRICS: u64 = 1_250;
/// The dashboard promises a page of a list within this time.
const LIST_LATENCY_MAX_MS: f64 = 200.0;

struct Benchmark {
    name: &'static str,
    store: AnyStore,
    owner: StoreService<AnyStore>,
    server: Option<PostgresServer>,
}

/// Returns numbers that look random and are the same in each run.
fn seeded_numbers(seed: u64) -> impl Iterator<Item = u64> {
    let next = |n: &u64| Some((n ^ (n >> 29)).wrapping_mul(6_364_136_223_846_793_005));
    std::iter::successors(Some(seed + 1), next)
        .skip(3)
        .map(|n| n >> 33)
}

fn numbered_service(n: u64) -> ServiceId {
    ServiceId::new("east", &format!("team-{}", n % 50), &format!("service-{n}"))
}

/// Returns a runbook passage of sixty words with a skewed word frequency, and an embedding near one
/// of 500 cluster centres.
fn generate_passage(n: u64) -> TeamPassage {
    let words = seeded_numbers(n)
        .take(60)
        .map(|n| 20_000 / (n % 20_000 + 1));
    let parts = seeded_numbers(n / 10 % 500)
        .zip(seeded_numbers(n + 500))
        .take(384);
    let vector: Vec<_> = parts
        .map(|(topic, own)| (topic % 2_001 + own % 1_001) as f32 - 1_500.0)
        .collect();
    TeamPassage {
        heading: format!("Alert{n}"),
        text: words.map(|word| format!("w{word} ")).collect(),
        cause: None,
        remedies: Vec::new(),
        embedding: Some(QuantisedVector::quantise(&vector)),
    }
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let started = Instant::now();
    (work.await, started.elapsed())
}

impl Benchmark {
    async fn run(name: &'static str, place: &str, folder: &Path, server: Option<PostgresServer>) {
        let (store, owner) = (
            open_store(place),
            new_store_service(open_store(place), &folder.join("journal")),
        );
        let benchmark = Self {
            name,
            store,
            owner,
            server,
        };
        let scale = std::env::var("PICKET_STORE_SCALE").map_or(1.0, |text| text.parse().unwrap());
        let scaled = |full: f64| (full * scale).ceil() as u64;
        let kinds = std::env::var("PICKET_STORE_KINDS");
        println!("\n| store | what | records/s | disk | p50 | p99 |\n|---|---|---|---|---|---|");
        for kind in kinds
            .as_deref()
            .unwrap_or("measures,decisions,passages")
            .split(',')
        {
            match kind {
                "measures" => benchmark.benchmark_metric_summaries(scaled(8_000.0)).await,
                "decisions" => benchmark.benchmark_decisions(scaled(1_000.0)).await,
                "passages" => benchmark.benchmark_passages(scaled(10_000.0)).await,
                "report" => benchmark.benchmark_report(scaled(20_000.0)).await,
                other => panic!("PICKET_STORE_KINDS has the unknown kind `{other}`"),
            }
        }
    }

    /// Prints the write rate and the growth of the database. `work` writes the records and returns
    /// the time spent in the store.
    async fn report_ingest_rate(
        &self,
        count: u64,
        what: &str,
        work: impl Future<Output = Duration>,
    ) {
        let before = self.store.status().await.unwrap().size_bytes;
        let rate = count as f64 / work.await.as_secs_f64();
        let mb = (self.store.status().await.unwrap().size_bytes as f64 - before as f64) / 1e6;
        println!(
            "| {} | {count} {what} | {rate:.0} | {mb:.0} MB | | |",
            self.name
        );
        // In production, PostgreSQL would have analyzed a table long before it reached this size.
        if let Some(server) = &self.server {
            server.run_sql("postgres", "ANALYZE");
        }
    }

    async fn time_writes(&self, batches: impl Iterator<Item = RecordBatch>) -> Duration {
        let mut total = Duration::ZERO;
        for batch in batches {
            let (written, took) = timed(self.store.write(&batch)).await;
            written.unwrap();
            total += took;
        }
        total
    }

    /// Prints the latency of a kind of query, and returns its 99th percentile. `question` builds
    /// each query from a random number.
    async fn report_query_latency(
        &self,
        what: &str,
        question: impl Fn(u64) -> StoreRequest,
    ) -> f64 {
        let mut times = Vec::new();
        for n in seeded_numbers(0).take(QUERY_REPETITIONS as usize) {
            let (answer, took) = timed(self.owner.answer(&question(n))).await;
            let found = match &answer {
                StoreResponse::Measures { measures } => measures.len(),
                StoreResponse::ShadowedActs { acts, .. } => acts.len(),
                StoreResponse::Incidents { records, .. } => records.len(),
                StoreResponse::SeenBefore { seen } => seen.iter().len(),
                StoreResponse::Passages { passages } => passages.len(),
                // Some of the lists are meant to be empty.
                StoreResponse::DecisionPage { .. } | StoreResponse::IncidentPage { .. } => 1,
                _ => 0,
            };
            assert!(found > 0, "{what}: {answer:?}");
            times.push(took.as_secs_f64() * 1_000.0);
        }
        times.sort_by(f64::total_cmp);
        let [p50, p99] = [50, 99].map(|percent| times[times.len() * percent / 100 - 1]);
        println!("| {} | {what} | | | {p50:.1} ms | {p99:.1} ms |", self.name);
        p99
    }

    async fn benchmark_metric_summaries(&self, series: u64) {
        let values = |seed| {
            seeded_numbers(seed)
                .take(12)
                .map(|n| 30.0 + (n % 997) as f64 / 99.0)
        };
        let summaries: Vec<_> = (0..101)
            .filter_map(|n| ValueSummary::from_values(values(n)))
            .collect();
        let name = |n: u64| {
            (
                numbered_service(n % series / 8),
                format!("series {}", n % series % 8),
            )
        };
        let count = series * MINUTES_OF_METRICS;
        let mut all = (0..count).map(|n| {
            let at = Timestamp(FIRST_RECORD_MS + (n / series) as i64 * 60_000);
            let ((service, series), summary) = (name(n), summaries[n as usize % 101].clone());
            MetricSummary {
                service,
                series,
                at,
                summary,
            }
        });
        let batches = std::iter::from_fn(|| {
            let some = all.by_ref().take(METRIC_SUMMARIES_PER_BATCH).collect();
            Some(RecordBatch::from_metric_summaries(some).unwrap())
                .filter(|batch| !batch.is_empty())
        });
        self.report_ingest_rate(count, "measures written", self.time_writes(batches))
            .await;
        let roll_up = async { timed(async { self.owner.roll_up().await.unwrap() }).await.1 };
        self.report_ingest_rate(count, "measures summed up to 10 and 60 minutes", roll_up)
            .await;
        for step in SummaryInterval::ALL {
            let question = |n| {
                let ((service, series), from) = (name(n), Timestamp(FIRST_RECORD_MS));
                StoreRequest::Measures {
                    query: MetricSummaryQuery {
                        service,
                        series,
                        step,
                        from,
                        until: NOW,
                    },
                }
            };
            self.report_query_latency(
                &format!("a day of one series in steps of {} min", step as i64),
                question,
            )
            .await;
        }
    }

    /// Spreads incidents over a week. Each has a page, and every tenth a repair.
    async fn benchmark_report(&self, count: u64) {
        let (incident, decision) = (sample_incident(0), decision_batch(0..1).decisions.remove(0));
        let mut batch = RecordBatch::default();
        for n in 0..count {
            let at = NOW.plus_ms(n as i64 * (-7 * DAY_MS / count as i64));
            let (id, service) = (format!("inc-{n}"), numbered_service(n % SERVICE_COUNT));
            let mut delivery = super::report::delivery(0, &service.namespace, service.clone(), &id);
            delivery.at = at;
            batch.deliveries.push(delivery);
            if n.is_multiple_of(10) {
                let mut repair = decision.clone();
                repair.id = format!("act-{n}").into();
                repair.made_at = at;
                repair.state = picket_core::ledger::EntryState::Settled;
                batch.decisions.push(repair);
            }
            let mut record = incident.clone();
            record.has_recovered = true;
            let incident = &mut record.incident;
            (incident.id, incident.service) = (id.into(), service);
            [incident.onset, incident.opened_at, incident.updated_at] = [at; 3];
            batch.incidents.push(record);
            if batch.incidents.len() == 1_000 || n + 1 == count {
                self.store.write(&std::mem::take(&mut batch)).await.unwrap();
            }
        }
        let query = ReportQuery::new(viewer_of(&[], &[]), Span::from_ms(7 * DAY_MS));
        let mut times = Vec::new();
        for _ in 0..5 {
            let (report, took) = timed(super::report::ask(&self.owner, query.clone())).await;
            assert_eq!([report.incidents, report.pages], [count as usize; 2]);
            times.push(took.as_millis());
        }
        times.sort_unstable();
        let (name, median) = (self.name, times[2]);
        println!("| {name} | the report of {count} incidents | | | {median} ms | |");
    }

    /// Writes a decision for every 30 seconds, and an incident for every hundredth decision.
    async fn benchmark_decisions(&self, batches: u64) {
        let count = batches * DECISIONS_PER_BATCH;
        let at = |n: u64| NOW.plus_ms((count - n) as i64 * -30_000);
        let sample = decision_batch(0..1).decisions.remove(0);
        let decision = |n: u64| {
            let mut decision = sample.clone();
            decision.id = format!("act-0001-{n:08}").into();
            decision.incident = format!("inc-{n}").into();
            decision.proposal.action.service = numbered_service(n / 100 % SERVICE_COUNT);
            (decision.made_at, decision.changed_at) = (at(n), at(n));
            decision
        };
        let ranges = (0..batches).map(|b| b * DECISIONS_PER_BATCH..(b + 1) * DECISIONS_PER_BATCH);
        let written = self.time_writes(ranges.clone().map(|range| RecordBatch {
            decisions: range.map(decision).collect(),
            ..RecordBatch::default()
        }));
        self.report_ingest_rate(count, "decisions written", written)
            .await;
        let sample = sample_incident(0);
        let record = |n: u64| {
            let (mut record, decision) = (sample.clone(), decision(n));
            let incident = &mut record.incident;
            (incident.id, incident.service) = (decision.incident, decision.proposal.action.service);
            [incident.onset, incident.opened_at, incident.updated_at] = [at(n); 3];
            record.entry = Some(decision.id);
            record
        };
        let written = self.time_writes(ranges.map(|range| RecordBatch {
            incidents: range.step_by(100).map(record).collect(),
            ..RecordBatch::default()
        }));
        self.report_ingest_rate(count / 100, "incidents written", written)
            .await;
        self.benchmark_history_queries(|n| record(n % count)).await;
        self.benchmark_lists(|n| at(n % count)).await;
    }

    /// Fails if a list is too slow. `at` maps a random number to the time at which a page begins.
    async fn benchmark_lists(&self, at: impl Fn(u64) -> Timestamp) {
        let of = |clusters: &[&str], namespaces: &[&str]| {
            PageQuery::new(viewer_of(clusters, namespaces), 50)
        };
        let with = |change: fn(&mut PageQuery)| {
            let mut query = of(&[], &[]);
            change(&mut query);
            query
        };
        for (what, query) in [
            ("all", of(&[], &[])),
            ("one team", of(&["east"], &["team-7", "team-8"])),
            ("a team without any", of(&["west"], &["team-7"])),
            (
                "an agent without any",
                with(|q| q.agent = Some(AgentKind::SecOps)),
            ),
            (
                "a state without any",
                with(|q| q.state = "failed".to_owned()),
            ),
            (
                "a search without a match",
                with(|q| q.search = "absent".to_owned()),
            ),
        ] {
            let page = |n: u64| PageQuery {
                after: Some((at(n), String::new())),
                ..query.clone()
            };
            let name = format!("list of actions, {what}");
            let ask = |n| StoreRequest::DecisionPage { query: page(n) };
            let decisions_ms = self.report_query_latency(&name, ask).await;
            let name = format!("list of incidents, {what}");
            let ask = |n| StoreRequest::IncidentPage { query: page(n) };
            let incidents_ms = self.report_query_latency(&name, ask).await;
            assert!(
                decisions_ms.max(incidents_ms) < LIST_LATENCY_MAX_MS,
                "{what}"
            );
        }
    }

    /// `record` maps a random number to one of the stored incidents.
    async fn benchmark_history_queries(&self, record: impl Fn(u64) -> IncidentRecord) {
        let (since_ms, before) = (i64::MAX, |n| record(n).incident.opened_at.plus_ms(1));
        let report = |n| StoreRequest::ShadowedActs {
            since_ms,
            agent: None,
            after: Some((before(n), "".into())),
        };
        self.report_query_latency("shadow report, a page of 200", report)
            .await;
        let search = |n| StoreRequest::Incidents {
            since_ms,
            id: None,
            workload: None,
            after: Some((before(n), "".into())),
            search: record(n).incident.service.name,
        };
        self.report_query_latency("incident search, a page of 200", search)
            .await;
        let seen = |n| {
            let mut incident = record(n).incident;
            (incident.id, incident.onset) = ("new".into(), NOW);
            StoreRequest::SeenBefore {
                incident: (&incident).into(),
            }
        };
        self.report_query_latency("seen before", seen).await;
    }

    async fn benchmark_passages(&self, documents: u64) {
        let written = async {
            let mut total = Duration::ZERO;
            for n in 0..documents {
                let passages: Vec<_> = (n * 10..n * 10 + 10).map(generate_passage).collect();
                let document = RunbookMetadata {
                    embedding_model: String::new(),
                    embedded: None,
                    id: format!("team/{n}").into(),
                    title: format!("Runbook {n}"),
                    source: String::new(),
                    added_at: NOW,
                    supports: Vec::new(),
                    confirmed_by: None,
                    passages: 10,
                };
                let (written, took) = timed(self.store.put_document(&document, &passages)).await;
                written.unwrap();
                total += took;
            }
            total
        };
        self.report_ingest_rate(documents * 10, "passages written", written)
            .await;
        let question = |n| {
            let TeamPassage {
                text: query,
                embedding,
                ..
            } = generate_passage(n % (documents * 10));
            StoreRequest::Passages { query, embedding }
        };
        self.report_query_latency("runbook search by words and meaning", question)
            .await;
    }
}

#[tokio::test]
#[ignore = "a measurement"]
async fn sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("store.db");
    Benchmark::run("SQLite", file.to_str().unwrap(), folder.path(), None).await;
}

#[tokio::test]
#[ignore = "a measurement"]
async fn postgresql() {
    let settings = ["shared_buffers=1GB", "max_wal_size=4GB"];
    let server = PostgresServer::start_with("vector", &settings, &[]);
    server.run_sql("postgres", "CREATE EXTENSION vector");
    let (address, folder) = (server.address("postgres"), server.folder().to_owned());
    Benchmark::run("PostgreSQL", &address, &folder, Some(server)).await;
}
