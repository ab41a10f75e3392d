//! Turns a recording's exports and scrapes into batches. Nothing that Picket decides changes them,
//! so all variants of a replay share them.

use super::file::{CLUSTER, Export, Frame, Recording};
use super::player::{Setup, steps};
use super::prometheus::RecordedPrometheus;
use anyhow::{Context as _, bail};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::Cluster;
use picket_core::ports::{Bus as _, PortError, PortResult, Subscription};
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_prometheus::{HttpTransport, Prometheus, PrometheusPoller, Reply, Transport};
use prost::Message;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The observer's poller waits for up to twice as long after a failure.
const RETRY_PAUSE_MS: i64 = 15_000;

/// A batch, with the step in which it reaches the bus.
pub type Arrival = (Timestamp, Arc<SignalBatch>);

/// Answers no query while the recorded Prometheus is stopped.
struct Connection {
    http: HttpTransport,
    is_running: AtomicBool,
}

impl Transport for Connection {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        if self.is_running.load(Ordering::SeqCst) {
            return self.http.get(path, parameters).await;
        }
        Err(PortError::Unavailable {
            what: "Prometheus".to_owned(),
            why: "connection refused".to_owned(),
        })
    }
}

/// Returns what the gateway makes of a request.
pub fn normalise(export: &Export, at: Timestamp) -> anyhow::Result<Vec<SignalBatch>> {
    let (body, cluster) = (export.body.as_slice(), &CLUSTER.into());
    Ok(match export.signal.as_str() {
        "traces" => picket_otlp::normalise_traces(&Message::decode(body)?, cluster, at).0,
        "metrics" => picket_otlp::normalise_metrics(&Message::decode(body)?, cluster, at).0,
        "logs" => picket_otlp::normalise_logs(&Message::decode(body)?, cluster, at).0,
        other => bail!("OTLP has no signal {other}"),
    })
}

/// The Prometheus comes back with all scrapes.
pub async fn collect(
    recording: &Recording,
    setup: Setup,
) -> anyhow::Result<(Vec<Arrival>, RecordedPrometheus)> {
    let (bus, mut prometheus) = (InMemoryBus::default(), RecordedPrometheus::start().await?);
    let connection = Arc::new(Connection {
        http: HttpTransport::new(&Cluster {
            prometheus_url: prometheus.url.clone(),
            ..Cluster::default()
        })?,
        is_running: AtomicBool::new(true),
    });
    let server = Prometheus::new(connection.clone());
    let mut poller = PrometheusPoller::new(server, bus.clone(), CLUSTER.into(), "").with_metrics(
        &recording.request_metrics,
        &picket_detection::exporters::raw_queried_series_names(),
    );
    let polled = Subscription {
        durable: "replay".into(),
        filter: ">".into(),
    };
    let mut frames = recording.frames.iter().peekable();
    let (mut poll_at, mut arrivals) = (recording.began_at, Vec::new());
    for now in steps(recording) {
        while let Some((at, frame)) = frames.next_if(|(at, _)| *at <= now) {
            match frame {
                Frame::Otlp(export) if setup == Setup::Otel => {
                    let batches = normalise(export, *at)?.into_iter();
                    arrivals.extend(batches.map(|batch| (now, Arc::new(batch))));
                }
                Frame::Scrape(scrape) if setup != Setup::Otel || !scrape.is_application => {
                    prometheus.add(scrape)?;
                }
                Frame::Prometheus { is_running } => {
                    connection.is_running.store(*is_running, Ordering::SeqCst);
                }
                _ => {}
            }
        }
        if now >= poll_at {
            prometheus.flush().await?;
            match poller.step(now).await {
                Err(PortError::NotFound { .. }) => {}
                Err(_) if !connection.is_running.load(Ordering::SeqCst) => {
                    poll_at = now.plus_ms(RETRY_PAUSE_MS);
                }
                pause => poll_at = now.plus_ms(pause?.as_millis().try_into()?),
            }
            for delivery in bus.pull(&polled, usize::MAX, 0).await? {
                bus.acknowledge(&polled, delivery.sequence).await?;
                arrivals.push((now, delivery.batch().ok().context("a batch is damaged")?));
            }
        }
    }
    prometheus.flush().await?;
    Ok((arrivals, prometheus))
}
