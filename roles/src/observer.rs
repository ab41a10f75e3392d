//! `picket observer`: publishes the service graph and the current state of one cluster, and grades
//! the results of actions there.

pub mod history_file;
mod last_week;
pub mod observer_reader;

use super::notifier::pager::Pager;
use super::rest::Rest;
use crate::hub::link::ClusterBus;
use crate::notifier::{deliveries, pages};
use crate::process::bus_marker::BusMarker;
use crate::process::counted::InstrumentedPort;
use crate::process::fail_fast::FailFast;
use crate::process::parts;
use crate::setup::prometheus::PrometheusConnection;
use crate::setup::wiring::Wiring;
use observer_reader::ObserverReader;
use picket_adapters::clock::ClockJumps;
use picket_core::config::Cluster;
use picket_core::ids::Principal;
use picket_core::pages::{Author, PageUrlSender};
use picket_core::parts::Part;
use picket_core::ports::{HealthReporter as _, PortResult};
use picket_core::topics;
use picket_detection::exporters::queried_series_names;
use picket_files::TokenFile;
use picket_prometheus::{Prometheus, Reply, Transport, require_one_cluster};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OnceCell;

/// Real time between two iterations of the observer's loop.
const STEP_INTERVAL_MS: u64 = 250;
/// The topics that end the observer's rest, because a tool waits for the answer.
const WAKING_TOPICS: &[&str] = &[topics::LOOKUP.prefix];
/// Real time after each step in which old telemetry is read. It leaves the facts fresh.
const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// Connects to the cluster's Prometheus at the first query that finds it.
struct OnDemand(Cluster, OnceCell<Arc<PrometheusConnection>>);

impl Transport for OnDemand {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        let connect = || async {
            let connection = Arc::new(PrometheusConnection::new(&self.0).await?);
            // Another cluster may have a namespace of the same name.
            require_one_cluster(&Prometheus::new(connection.clone()), &self.0).await?;
            PortResult::Ok(connection)
        };
        let connection = self.1.get_or_try_init(connect).await?;
        Transport::get(connection, path, parameters).await
    }
}

/// Runs the observer until it should exit.
///
/// # Errors
/// Returns an error if it cannot start.
pub fn run<'a>(wiring: &'a Wiring, cluster: &'a str) -> crate::Running<'a> {
    Box::pin(serve_role(wiring, cluster))
}

async fn serve_role(wiring: &Wiring, cluster: &str) -> anyhow::Result<()> {
    let configured = wiring.cluster_config(cluster)?;
    crate::setup::sandbox::check_cluster_matches_ca(wiring, configured)?;
    let config = &wiring.config;
    let role = Principal::Observer(cluster.into());
    let client = wiring.coordinator_client(&role)?;
    let mut rest = Rest::until_news(client.clone());
    let mut bus = ClusterBus::start(wiring, &role).await?;
    if let ClusterBus::Nats(nats) = &mut bus {
        *nats = nats.clone().with_index();
        rest = Rest::until_news_or_message(client.clone(), nats.clone(), WAKING_TOPICS, false);
    }
    let reporter = Arc::new(parts::report_on(
        Part::Observer {
            cluster: cluster.into(),
        },
        bus.clone(),
    ));
    let (mut source, history_file) = ObserverReader::open(wiring, configured).await?;
    source.series = (!configured.prometheus_url.is_empty()).then(|| {
        let transport = OnDemand(configured.clone(), OnceCell::new());
        let own = &config.detection.request_metrics;
        picket_prometheus::series_source(transport, &configured.prometheus_matchers, own)
    });
    // Use a separate task, so that a slow Prometheus cannot delay the observer.
    let metrics = (!configured.prometheus_url.is_empty()).then(|| {
        let (cluster, reporter) = (configured.clone(), reporter.clone());
        let connect = move || {
            let cluster = cluster.clone();
            async move { PrometheusConnection::new(&cluster).await }
        };
        tokio::spawn(picket_prometheus::poll_prometheus(
            configured.clone(),
            connect,
            config.detection.request_metrics.clone(),
            queried_series_names(config),
            bus.clone(),
            wiring.clock,
            move |spots| reporter.set_blind_spots("prometheus", spots),
        ))
    });
    let week = metrics.is_some().then(|| {
        let reporter = reporter.clone();
        let report = move |spots| reporter.set_blind_spots("week", spots);
        let week = last_week::LastWeek::new(config, configured, bus.clone());
        tokio::spawn(week.keep_published(wiring.clock, report))
    });
    let pager = InstrumentedPort(Pager::new(&config.mesh.page_url));
    // The hub sends the pages of a joined cluster.
    let paging = (!config.hub.is_joined()).then(|| {
        reporter.set_blind_spots(
            "pager_url",
            pages::pager_unset(config).into_iter().collect(),
        );
        let reporter = reporter.clone();
        tokio::spawn(pages::forward_pages(
            PageUrlSender::new(cluster.into(), Author::Observer),
            bus.clone(),
            pager,
            deliveries::of_page_url(wiring, bus.clone()),
            client.clone(),
            move |spots| reporter.set_blind_spots("pager", spots),
        ))
    });
    let saving = tokio::spawn(history_file.clone().save_regularly());
    // Each process uses a new bus consumer name, so that it reads the telemetry stream from the
    // oldest message and learns the baselines again.
    let new_name = || format!("observer-{}", rand::random::<u32>());
    let mut current = Some(picket_assembly::observer(
        config,
        cluster.into(),
        &new_name(),
        bus.clone(),
        FailFast::new(InstrumentedPort(client)),
        source,
    ));
    let mut jumps = ClockJumps::from_now();
    let mut marker = BusMarker::new(topics::MARKER.of(&cluster.into()).name);
    let mut webhook_token: Option<TokenFile> = None;
    let mut ingest_token: Option<TokenFile> = None;
    crate::process::metrics_endpoint::set_ready(true);
    tracing::info!(cluster, "observer is up");
    rest.run_steps_until_shutdown(STEP_INTERVAL_MS, &*reporter, async || {
        let observer = current.as_mut().expect("each step leaves an observer");
        reporter.set_blind_spots("observer", observer.blind_spots());
        if marker.shows_loss(&bus).await? {
            observer.forget_published();
        }
        // After an upgrade the file arrives late. Until then, each offer says that it is missing.
        if webhook_token.is_none() {
            webhook_token = TokenFile::open(super::gateway::webhook_token_file(configured)).ok();
        }
        if ingest_token.is_none() {
            ingest_token = TokenFile::open(&configured.ingest_token_file).ok();
        }
        let webhook = webhook_token.as_ref().map(TokenFile::current);
        let ingest = ingest_token.as_ref().map(TokenFile::current);
        observer.set_tokens(webhook.as_deref(), ingest.as_deref());
        let now = wiring.clock.now();
        if jumps.take().is_some() {
            current = current.take().map(|old| old.start_over(new_name()));
            return Ok(Duration::ZERO);
        }
        observer.step(now).await?;
        let until = Instant::now() + BACKLOG_TIME.div_f64(wiring.clock.speed());
        while Instant::now() < until && observer.read_backlog(now).await? {}
        let idle_ms = observer.idle_ms(wiring.clock.now()).unsigned_abs();
        Ok(Duration::from_millis(idle_ms).div_f64(wiring.clock.speed()))
    })
    .await;
    saving.abort();
    history_file.save().await;
    if let Some(paging) = paging {
        paging.abort();
    }
    for task in metrics.into_iter().chain(week) {
        task.abort();
    }
    Ok(())
}
