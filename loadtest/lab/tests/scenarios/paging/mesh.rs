//! Runs the roles through a night, on virtual time.

use super::Outcome;
use super::clocks::Clocks;
use super::cluster::{self, at};
use super::heartbeat::Installations;
use super::night::{CLUSTER, END_AT, Kind, Night, STEP_S, STORM_AT};
use super::ports::{LosableCoordinator, Planted, PlantedBus};
use super::receivers::{Channels, Receiver};
use super::security;
use crate::actions::mesh::{api_client, build_actuator, signing_key};
use picket_adapters::in_memory::InMemoryBus;
use picket_agent_runtime::{AgentPolicyCheck, AgentPorts};
use picket_assembly::{AgentProcess, ClusterSource};
use picket_built_in_agents::{agent_profile, built_in_documents};
use picket_core::action::Digest;
use picket_core::config::{Config, Span};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, IncidentId, Principal};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::pages::{Author, PageUrlSender, Quiet};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::selector::Selector;
use picket_core::steering::{IncidentRef, MuteRequest, MutedPages, Steering, SteeringStep};
use picket_core::time::{Clock, Timestamp};
use picket_core::topics;
use picket_diagnosis::Retriever;
use picket_kubernetes::{KubernetesReader, WatchingReader};
use picket_lab::eval::change_feed::ChangeFeed;
use picket_loadtest::SimCluster;
use picket_state_machine::InMemoryCoordinator;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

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
    let (second, is_lost) = (
        Arc::new(AtomicI64::new(0)),
        Arc::new(AtomicBool::new(false)),
    );
    let shown = second.clone();
    let clock: Clock = Arc::new(move || at(shown.load(Relaxed)));
    let settings = picket::roles::coordinator::state_machine_settings(&config, true);
    let coordinator = InMemoryCoordinator::new(settings, signing_key(), clock.clone());
    let client = |principal| LosableCoordinator {
        handle: coordinator.handle_for(principal),
        is_lost: is_lost.clone(),
    };
    let operator = client(Principal::Human("kim".into()));
    let promotion = Command::SetPhase {
        agent: AgentKind::Sre,
        phase: Phase::Autonomous,
        stop_epoch: 0,
        why: "test".into(),
    };
    operator
        .submit("promotion".into(), promotion)
        .await
        .unwrap();

    let cluster = Arc::new(Mutex::new(SimCluster::new(
        CLUSTER,
        1,
        at(-3600),
        Default::default(),
    )));
    cluster::prepare(&mut cluster.lock().unwrap().store, night);
    let (bus, folder) = (
        PlantedBus(InMemoryBus::default(), planted),
        tempfile::tempdir().unwrap(),
    );
    let (reader, changes) = WatchingReader::without_watches(KubernetesReader::new(
        CLUSTER.into(),
        api_client(&cluster, "read"),
    ));
    let (mut changes, source) = (ChangeFeed::new(changes), ClusterSource::watched(reader));
    let of_observer = client(Principal::Observer(CLUSTER.into()));
    let mut observer = picket_assembly::observer(
        &config,
        CLUSTER.into(),
        "observer",
        bus.clone(),
        of_observer,
        source,
    );
    let mut actuator = build_actuator(&config, &coordinator, &cluster, &folder);
    let retriever = Arc::new(Retriever::new(built_in_documents(), None).unwrap());
    let ports = |kind| AgentPorts {
        bus: bus.clone(),
        coordinator: client(Principal::Agent(kind)),
        engine: picket_assembly::built_in_engine(&config, retriever.clone()),
        policy: AgentPolicyCheck {
            rules: config.limit_rules(),
        },
    };
    let looks = AtomicI64::new(0);
    let process = AgentProcess {
        name: "night".into(),
        nonce: 1,
        clusters: vec![CLUSTER.into()],
        replay: false,
        has_model: false,
        stopwatch: Arc::new(move || looks.fetch_add(LOOK_MS, Relaxed) as f64),
        check_acceptance: Arc::new(|_, _| None),
    };
    let members = security::agents(night).map(|kind| (agent_profile(kind), ports(kind)));
    let mut agents = picket_assembly::agents(&config, process, members);
    let receivers = night
        .receivers
        .clone()
        .map(|plan| Receiver::new(plan, second.clone()));
    let [of_channels @ .., page_url] = &receivers;
    let mut clocks = Clocks::new(&night.clocks);
    let clock = clocks.of_notifier();
    let mut channels = Channels::new(of_channels, operator.clone(), &clock, folder.path());
    let mut installations = Installations::new(&operator, &clock, &second, folder.path());
    let mut senders = [
        agents.page_sender(),
        PageUrlSender::new(CLUSTER.into(), Author::Observer),
    ];

    let (mut incidents, mut revision, mut steering) = (BTreeMap::new(), 0, Steering::default());
    let (mut repairs, mut unexplained, mut blamed) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    let mut held_until = None;
    for now in (0..END_AT).step_by(STEP_S as usize) {
        let has_coordinator = !night
            .without_coordinator
            .as_ref()
            .is_some_and(|lost| lost.contains(&now));
        second.store(now, Relaxed);
        is_lost.store(!has_coordinator, Relaxed);
        cluster::advance(&mut cluster.lock().unwrap().store, night, now, &mut repairs);
        changes.send_new_changes(&cluster.lock().unwrap().store);
        let batches = security::events(night, now).chain(cluster::telemetry(night, now));
        for (index, batch) in batches.enumerate() {
            let key = Digest::of(format!("{now} {index}").as_bytes());
            bus.0.publish_owned(batch, &key).unwrap();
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
            coordinator.tick();
            actuator.step(&move || at(now), 0).await.unwrap();
            steering = operator.status().await.unwrap().steering;
        }
        let [agent_time, observer_time] = clocks.advance(now);
        if agent_time.has_jumped {
            agents.start_over(format!("night{now}"), now.unsigned_abs());
        }
        if observer_time.has_jumped {
            observer = observer.start_over(format!("observer{now}"));
        }
        let mutes = Some((&steering, at(now)));
        if has_coordinator || planted != Some(Planted::StepsNeedCoordinator) {
            observer.step(observer_time.now).await.unwrap();
            if planted == Some(Planted::PagerHoldsUpAgents)
                && now >= STORM_AT
                && senders[0].is_due(mutes)
            {
                let backlog_s = night.storm.warnings() * page_url.plan.message_ms / 1000;
                held_until.get_or_insert(now + backlog_s);
            }
            if held_until.is_none_or(|until| until <= now) {
                agents.step(agent_time.now).await.unwrap();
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
        let changed = topics::INCIDENT
            .all()
            .read_new(&bus, &mut revision)
            .await
            .unwrap();
        incidents.extend(changed.map(|record| (record.incident.id.clone(), record)));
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
