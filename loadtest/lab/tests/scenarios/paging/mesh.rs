//! Runs the roles through a night, on virtual time.

use super::Outcome;
use super::clocks::Clocks;
use super::cluster::{self, at};
use super::heartbeat::Installations;
use super::night::{CLUSTER, END_AT, Kind, Night, STEP_S, STORM_AT};
use super::planted::Planted;
use super::receivers::{Channels, Receiver};
use super::security;
use picket_core::config::{Config, Span};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, IncidentId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{Author, PageUrlSender, Quiet};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::selector::Selector;
use picket_core::steering::{IncidentRef, MuteRequest, MutedPages, Steering, SteeringStep};
use picket_core::time::Timestamp;
use picket_lab::eval::mesh::{AgentSetup, Mesh, SharedCluster};
use picket_loadtest::SimCluster;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// Each look at the stopwatch takes this long, so that a storm leaves the agents no time for most
/// diagnoses.
const LOOK_MS: i64 = 25;
const MUTE_AT: i64 = 190;

fn mutes(night: &Night, incidents: &BTreeMap<IncidentId, IncidentRecord>) -> Vec<Command> {
    let pages = night.faults.iter().filter_map(|fault| match fault.kind {
        Kind::CrashInMaintenance => Some(MutedPages::Workloads(Selector {
            workloads: vec![fault.workload.name.clone()],
            ..Selector::default()
        })),
        Kind::Warning => {
            let mut all = incidents.values().map(|record| &record.incident);
            all.find(|incident| incident.service == fault.workload)
                .map(|incident| MutedPages::Incident(IncidentRef::from(incident)))
        }
        _ => None,
    });
    let mute = |pages| MuteRequest {
        pages,
        duration_ms: 3_600_000,
        why: "known".into(),
    };
    pages
        .map(|pages| SteeringStep::Mute(mute(pages)).into())
        .collect()
}

/// The incidents of a storm wait for each other, so they may be behind their deadline.
fn is_unexplained(record: &IncidentRecord, now: Timestamp) -> bool {
    use Quiet::{AwaitingApproval, Repairing, TooEarly};
    match record.quiet {
        Some(TooEarly { until } | Repairing { until } | AwaitingApproval { until }) => {
            until <= now && !record.incident.service.name.starts_with("storm")
        }
        Some(_) => false,
        None => record.needs_person_since.is_none(),
    }
}

pub async fn play(night: &Night, planted: Option<Planted>) -> Outcome {
    let mut config = Config::default();
    config.timing.warmup = Span::from_s(0);
    let mut mesh = Mesh::new(config, at(0));
    if let Some(planted) = planted {
        let bus = mesh.bus.inner.clone();
        mesh.bus.filter = Some(Arc::new(move |topic, value| {
            planted.filter(topic, value, &bus)
        }));
    }
    mesh.grant(&[AgentKind::Sre], Phase::Autonomous)
        .await
        .unwrap();
    let cluster = SharedCluster::new(SimCluster::new(CLUSTER, 1, at(-3600), Default::default()));
    cluster::prepare(&mut cluster.lock().store, night);
    mesh.add_cluster(&cluster).unwrap();
    let looks = AtomicI64::new(0);
    let agents = AgentSetup {
        kinds: security::agents(night).collect(),
        stopwatch: Arc::new(move || looks.fetch_add(LOOK_MS, Relaxed) as f64),
        ..AgentSetup::default()
    };
    let mut senders = [
        mesh.start_agents(agents).unwrap(),
        PageUrlSender::new(CLUSTER.into(), Author::Observer),
    ];

    let operator = mesh.operator();
    let bus = mesh.bus.clone();
    let folder = tempfile::tempdir().unwrap();
    let second = Arc::new(AtomicI64::new(0));
    let receivers = night
        .receivers
        .clone()
        .map(|plan| Receiver::new(plan, second.clone()));
    let [of_channels @ .., page_url] = &receivers;
    let mut clocks = Clocks::new(&night.clocks);
    let clock = clocks.of_notifier();
    let mut channels = Channels::new(of_channels, operator.clone(), &clock, folder.path());
    let mut installations = Installations::new(&operator, &clock, &second, folder.path());

    let (mut incidents, mut steering) = (BTreeMap::new(), Steering::default());
    let (mut repairs, mut unexplained, mut blamed) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    let mut held_until = None;
    for now in (0..END_AT).step_by(STEP_S as usize) {
        let has_coordinator = !night
            .without_coordinator
            .as_ref()
            .is_some_and(|lost| lost.contains(&now));
        second.store(now, Relaxed);
        mesh.set_time(at(now));
        mesh.set_coordinator_lost(!has_coordinator);
        cluster::advance(&mut cluster.lock().store, night, now, &mut repairs);
        mesh.send_changes();
        for batch in security::events(night, now).chain(cluster::telemetry(night, now)) {
            mesh.publish(batch).unwrap();
        }
        if now == MUTE_AT {
            for (index, mute) in mutes(night, &incidents).into_iter().enumerate() {
                operator
                    .submit(format!("mute-{index}").into(), mute)
                    .await
                    .unwrap();
            }
        }
        if has_coordinator {
            mesh.coordinator.tick();
            mesh.step_actuators().await.unwrap();
            steering = operator.status().await.unwrap().steering;
        }
        let [agent_time, observer_time] = clocks.advance(now);
        if agent_time.has_jumped {
            let agents = mesh.agents.as_mut().unwrap();
            agents.start_over(format!("night{now}"), now.unsigned_abs());
        }
        if observer_time.has_jumped {
            mesh.restart_observers(&format!("observer{now}"));
        }
        let mutes = Some((&steering, at(now)));
        if has_coordinator || planted != Some(Planted::StepsNeedCoordinator) {
            mesh.step_observers(observer_time.now).await.unwrap();
            if planted == Some(Planted::PagerHoldsUpAgents)
                && now >= STORM_AT
                && senders[0].is_due(mutes)
            {
                let backlog_s = night.storm.warnings() * page_url.plan.message_ms / 1000;
                held_until.get_or_insert(now + backlog_s);
            }
            if held_until.is_none_or(|until| until <= now) {
                mesh.step_agents(agent_time.now).await.unwrap();
            }
        }
        channels.step(&bus, mutes, now).await;
        installations.step(&channels, now).await;
        for sender in &mut senders {
            for _ in 0..page_url.messages_per_step() {
                sender.read(&bus).await.unwrap();
                if sender.send_next(&bus, page_url, mutes).await != Ok(true) {
                    break;
                }
            }
        }
        for record in mesh.changed_incidents().await.unwrap() {
            incidents.insert(record.incident.id.clone(), record);
        }
        incidents.retain(|_, record| {
            record.incident.status == IncidentStatus::Open && !record.incident.is_episode()
        });
        for IncidentRecord { incident, .. } in incidents.values() {
            let victims = incident
                .services
                .iter()
                .filter(|victim| **victim != incident.service);
            blamed.extend(victims.map(|victim| (victim.clone(), incident.service.clone())));
        }
        // A deadline is on the clock of the record's author.
        let time_of = |record: &IncidentRecord| {
            if record.is_from_api() {
                observer_time.now
            } else {
                agent_time.now
            }
        };
        for record in incidents
            .values()
            .filter(|record| is_unexplained(record, time_of(record)))
        {
            let (id, quiet) = (&record.incident.id, &record.quiet);
            unexplained
                .entry(record.incident.service.clone())
                .or_insert_with(|| {
                    format!(
                        "{id} of {} is silent at {now} s: {quiet:?}",
                        record.incident.service
                    )
                });
        }
    }
    for record in incidents.values_mut() {
        record.quiet = record.quiet_with(record.mute(&steering, at(END_AT)));
    }
    Outcome {
        unnoticed: installations.violations(),
        receivers: receivers.into(),
        incidents: incidents.into_values().collect(),
        blamed,
        repairs,
        unexplained: unexplained.into_values().chain(clocks.violations).collect(),
    }
}
