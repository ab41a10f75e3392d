//! Plays a period to the SRE agent with its default settings, in virtual time.

use super::score::{Alarm, Alarms};
use super::telemetry::{MINUTE_MS, Period, START, Service};
use crate::eval::mesh::{AgentSetup, Mesh, SentPage};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::Config;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::signal::{
    MetricPoint, MetricValue, Resource, SharedAttributes, Signal, SignalBatch, SignalKind,
    Temporality,
};
use picket_core::time::Timestamp;
use picket_core::words::IncidentWords;
use std::collections::{BTreeMap, BTreeSet};

const CLUSTER: &str = "week";
const DELIVERY_MS: i64 = 1_000;
/// The step while an incident is open. Without one, little happens between two reports.
const INCIDENT_STEP_MS: i64 = 30_000;

/// Makes the points that the gateway would publish for a service.
struct Exporter {
    resource: Resource,
    /// Of each series.
    attributes: Vec<SharedAttributes>,
}

impl Exporter {
    fn new(service: &Service) -> Self {
        let attributes = service.series.iter().map(|series| {
            let pairs = [
                ("http.response.status_code", series.status()),
                ("http.route", series.route),
            ];
            let pairs = pairs.map(|(key, value)| (key.as_bytes(), value.as_bytes()));
            SharedAttributes::from_sorted(&pairs).expect("the attributes are plain text")
        });
        Self {
            resource: Resource {
                service: ServiceId::new(CLUSTER, &service.name, &service.name),
                pod: Some(service.pod()),
                ..Resource::default()
            },
            attributes: attributes.collect(),
        }
    }

    fn export(&self, service: &mut Service, at: Timestamp, signals: &mut Vec<Signal>) {
        let mut add = |name: &str, unit: &str, attributes, value| {
            let (resource, name, unit) = (self.resource.clone(), name.to_owned(), unit.to_owned());
            signals.push(Signal::Metric(MetricPoint {
                resource,
                name,
                unit,
                attributes,
                at,
                value,
            }));
        };
        if let Some(cores) = service.advance().cpu {
            for (name, value) in [
                ("container.cpu.usage", cores),
                ("k8s.container.cpu_limit", 1.0),
            ] {
                add(
                    name,
                    "{cpu}",
                    SharedAttributes::default(),
                    MetricValue::Gauge { value },
                );
            }
        }
        for (series, attributes) in service.series.iter().zip(&self.attributes) {
            // A series exists from its first request on.
            if series.count > 0 {
                let value = MetricValue::Histogram {
                    bounds: series.bounds().to_vec(),
                    counts: series.counts.clone(),
                    sum: series.seconds,
                    count: series.count,
                    temporality: Temporality::Cumulative,
                    start: START,
                };
                add(
                    "http.server.request.duration",
                    "s",
                    attributes.clone(),
                    value,
                );
            }
        }
    }
}

pub async fn play(period: &mut Period, takes_every_step: bool) -> anyhow::Result<Alarms> {
    let config = Config::default();
    let look_ms = config.mesh.look_interval.ms();
    let mut mesh = Mesh::new(config, START).with_bus(InMemoryBus::default().with_retention(0));
    mesh.clusters.push(CLUSTER.into());
    let mut page_sender = mesh.start_agents(AgentSetup {
        kinds: vec![AgentKind::Sre],
        ..AgentSetup::default()
    })?;
    let exporters: Vec<_> = period.services.iter().map(Exporter::new).collect();
    let mut alarms = Alarms::default();
    let (mut open, mut newest) = (BTreeSet::new(), BTreeMap::new());
    let interval_ms = period.interval_minutes as i64 * MINUTE_MS;
    let progress = indicatif::ProgressBar::new(period.intervals as u64);
    for interval in 1..=period.intervals as i64 {
        let (at, mut signals) = (START.plus_ms(interval * interval_ms), Vec::new());
        for (service, exporter) in period.services.iter_mut().zip(&exporters) {
            exporter.export(service, at, &mut signals);
        }
        let batch = SignalBatch {
            cluster: CLUSTER.into(),
            namespace: "_".to_owned(),
            kind: SignalKind::Metrics,
            replay: false,
            signals,
        };
        mesh.publish(batch)?;
        for ms in (0..interval_ms).step_by(look_ms as usize) {
            let step_ms = if open.is_empty() {
                MINUTE_MS
            } else {
                INCIDENT_STEP_MS
            };
            if !takes_every_step && ms % step_ms != 0 {
                continue;
            }
            let now = at.plus_ms(DELIVERY_MS + ms);
            mesh.advance_to(now)?;
            mesh.step_agents(now).await?;
            let pages = mesh.bus.send_pages(&mut page_sender).await?;
            let minute = now.since_ms(START) as f64 / MINUTE_MS as f64;
            for record in mesh.changed_incidents().await? {
                let incident = &record.incident;
                if incident.status == IncidentStatus::Resolved || incident.is_episode() {
                    open.remove(&incident.id);
                    continue;
                }
                let services = incident.services.iter().chain([&incident.service]);
                let services = services.map(|one| one.name.clone()).collect();
                let alarm = Alarm {
                    minute,
                    services,
                    title: IncidentWords::of(&record).title,
                };
                newest.insert(incident.id.to_string(), alarm.clone());
                match open.insert(incident.id.clone()) {
                    true => alarms.incidents.push(alarm),
                    false => alarms.updates.push(alarm),
                }
            }
            for SentPage { key, .. } in pages {
                let known = key.split('|').find_map(|id| newest.get(id)).cloned();
                let about = known.unwrap_or(Alarm {
                    title: key,
                    ..Alarm::default()
                });
                alarms.pages.push(Alarm { minute, ..about });
            }
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    Ok(alarms)
}
