//! Plays a recording to the observer, the agents and the coordinator, in virtual time. There is no
//! actuator, because the recording cannot follow an action.

use super::advice::{Advisor, ModelSource, PastSeries};
use super::cluster::RecordedCluster;
use super::conduct::{Conduct, Offer, Pager};
use super::file::{CLUSTER, Case, Frame, Recording};
use super::remedies::ScriptedLedger;
use super::telemetry::Arrival;
use super::variant::{Variant, VariedReader};
use crate::eval::retry_budget::RetryBudget;
use anyhow::{bail, ensure};
use picket_adapters::in_memory::InMemoryBus;
use picket_agent_runtime::{AgentGroup, AgentPolicyCheck, AgentPorts};
use picket_assembly::{AgentProcess, ClusterSource};
use picket_core::action::Digest;
use picket_core::config::Config;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState;
use picket_core::pages::{Author, PageUrlSender};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::{Clock, Timestamp};
use picket_core::topics;
use picket_diagnosis::{EvidenceEngine, Retriever};
use picket_kubernetes::{
    ApiObjects, ChangeSink, KubernetesReader, WatchingReader, client_from_router,
};
use picket_observer::Observer;
use picket_state_machine::{InMemoryCoordinator, InMemoryHandle};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

const STEP_MS: i64 = 1_000;
/// Picket starts once each target was scraped.
const START_DELAY_MS: i64 = 40_000;
/// A conclusion is published once its action is checked and suggested.
const PUBLISHING_MS: i64 = 20_000;
/// It is long, so that a slow machine does not change the score.
const CALL_TIMEOUT_MS: u64 = 60_000;
/// The observer reads logs in a task of its own, which must end within the step that began it.
/// Such a task may send dozens of requests in a row.
const TURNS_FOR_TASKS: usize = 200;

/// What Picket gets from the applications. It reads the cluster's and the exporters' series in all.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Setup {
    Otel,
    Prometheus,
    /// Whole clusters of programs that others wrote, behind a proxy and with only Prometheus.
    Shelf,
}

/// What one replay gives Picket.
#[derive(Copy, Clone)]
pub struct Replay<'a> {
    pub recording: &'a Recording,
    /// The recorded and the planted ones, in the order of time.
    pub frames: &'a [&'a (Timestamp, Frame)],
    pub telemetry: &'a [Arrival],
    pub variant: Option<Variant>,
    pub retriever: &'a Arc<Retriever>,
    pub reads_config_maps: bool,
    /// With it comes the address of a Prometheus that has the recording's scrapes.
    pub model: Option<(&'a ModelSource, &'a str)>,
}

struct Mesh {
    time: Arc<AtomicI64>,
    bus: InMemoryBus,
    coordinator: InMemoryCoordinator,
    ledger: ScriptedLedger,
    changes: ChangeSink,
    observer: Observer<InMemoryBus, ScriptedLedger, VariedReader>,
    agents: AgentGroup<InMemoryBus, InMemoryHandle, EvidenceEngine, AgentPolicyCheck>,
    pager: Pager,
    page_senders: [PageUrlSender; 2],
    retries: RetryBudget,
    incident_revision: u64,
    advisor: Option<Advisor>,
}

impl Mesh {
    fn new(replay: Replay<'_>, cluster: &RecordedCluster, now: Timestamp) -> anyhow::Result<Self> {
        let (recording, retriever, variant) = (replay.recording, replay.retriever, replay.variant);
        let (mut config, time) = (Config::default(), Arc::new(AtomicI64::new(now.0)));
        config.mesh.clusters = vec![picket_core::config::Cluster {
            name: CLUSTER.to_owned(),
            // The key is missing after an upgrade.
            read_logs: (variant != Some(Variant::WithoutLogs)).then_some(true),
            ..Default::default()
        }];
        (config.detection.request_metrics).clone_from(&recording.request_metrics);
        let (bus, pager, shown) = (InMemoryBus::default(), Pager::default(), time.clone());
        let clock: Clock = Arc::new(move || Timestamp(shown.load(Ordering::SeqCst)));
        let mut settings = picket::roles::coordinator::state_machine_settings(&config, true);
        // The default share of a few pods is none, although they stand for a part of a cluster.
        settings.limits.max_fleet_restart_ratio = 1.0;
        settings.allow_suggestions = replay.model.is_some();
        let rules = settings.limits.clone();
        let coordinator = InMemoryCoordinator::new(
            settings,
            ed25519_dalek::SigningKey::from_bytes(&[7; 32]),
            clock.clone(),
        );
        let api = ApiObjects::new(client_from_router(cluster.router(), ""), CALL_TIMEOUT_MS);
        let lists = KubernetesReader::new(CLUSTER.into(), api);
        let (reader, changes) = WatchingReader::without_watches(lists);
        if replay.reads_config_maps {
            changes.opt_in(recording.namespaces());
        }
        let ledger =
            ScriptedLedger::new(coordinator.handle_for(Principal::Observer(CLUSTER.into())));
        let (name, mut source) = (CLUSTER.into(), ClusterSource::watched(reader));
        if let Some((model, url)) = replay.model {
            let series = PastSeries::new(url, recording, model.outside.clone(), clock.clone())?;
            let metrics = &recording.request_metrics;
            source.series = Some(picket_prometheus::series_source(series, "", metrics));
        }
        let has_hints = variant != Some(Variant::WithoutHints);
        let source = source.map_reader(|inner| VariedReader { inner, has_hints });
        let observer = picket_assembly::observer(
            &config,
            name,
            "observer",
            bus.clone(),
            ledger.clone(),
            source,
        );
        let retriever = match variant {
            Some(Variant::WithoutRetrieval) => Arc::new(retriever.without_error_runbooks()),
            _ => retriever.clone(),
        };
        let members = AgentKind::ALL.map(|kind| {
            let ports = AgentPorts {
                bus: bus.clone(),
                coordinator: coordinator.handle_for(Principal::Agent(kind)),
                engine: picket_assembly::built_in_engine(&config, retriever.clone()),
                policy: AgentPolicyCheck {
                    rules: rules.clone(),
                },
            };
            (picket_built_in_agents::agent_profile(kind), ports)
        });
        let process = AgentProcess {
            name: "eval".to_owned(),
            nonce: 1,
            clusters: vec![CLUSTER.into()],
            replay: false,
            has_model: replay.model.is_some(),
            stopwatch: Arc::new(|| 0.0),
            check_acceptance: Arc::new(|_, _| None),
        };
        let agents = picket_assembly::agents(&config, process, members);
        let of_observer = PageUrlSender::new(CLUSTER.into(), Author::Observer);
        let advise = |(model, _)| Advisor::new(model, &bus, &coordinator, clock, retriever);
        let mut advisor = replay.model.map(advise).transpose()?;
        if variant == Some(Variant::WithoutDiagnosis) {
            advisor = advisor.map(Advisor::without_diagnosis);
        }
        Ok(Self {
            advisor,
            page_senders: [agents.page_sender(), of_observer],
            agents,
            retries: RetryBudget::default(),
            incident_revision: 0,
            time,
            bus,
            coordinator,
            ledger,
            changes,
            observer,
            pager,
        })
    }

    async fn step(&mut self, now: Timestamp, conduct: &mut Conduct) -> anyhow::Result<()> {
        self.time.store(now.0, Ordering::SeqCst);
        self.coordinator.tick();
        self.retries.record(self.observer.step(now).await)?;
        for _ in 0..TURNS_FOR_TASKS {
            tokio::task::yield_now().await;
        }
        self.retries.record(self.agents.step(now).await)?;
        for sender in &mut self.page_senders {
            sender.send_all(&self.bus, &self.pager, None).await?;
        }
        let incidents = topics::INCIDENT.all();
        for record in incidents
            .read_new(&self.bus, &mut self.incident_revision)
            .await?
        {
            conduct.see_incident(&record, now);
        }
        conduct.see_pages(&self.pager, now);
        Ok(self.retries.end_step()?)
    }

    fn show_remedies(
        &self,
        recording: &Recording,
        conduct: &Conduct,
        now: Timestamp,
    ) -> anyhow::Result<()> {
        // The observer grades only what happens to a workload with pods of its own.
        for case in recording
            .cases
            .iter()
            .filter(|case| !case.workloads.is_empty())
        {
            for remedy in &case.remedies {
                let permit = (remedy.at.plus_ms(-STEP_MS), EntryState::Permitted);
                for (at, state) in [permit, (remedy.applied_at, EntryState::Observing)] {
                    if now.plus_ms(-STEP_MS) < at && at <= now {
                        self.ledger
                            .show((case, remedy), state, &conduct.symptoms(case, now))?;
                    }
                }
            }
        }
        Ok(())
    }
}

pub fn steps(recording: &Recording) -> impl Iterator<Item = Timestamp> {
    let all = recording.began_at.0 + START_DELAY_MS..recording.ended_at.0;
    all.step_by(STEP_MS as usize).map(Timestamp)
}

/// The result is repeatable on a runtime with one thread. With a model, its clock must be paused.
pub async fn play(replay: Replay<'_>) -> anyhow::Result<Conduct> {
    let (recording, variant) = (replay.recording, replay.variant);
    let start = recording.began_at.plus_ms(START_DELAY_MS);
    let cluster = RecordedCluster::new(replay.reads_config_maps);
    let mut mesh = Mesh::new(replay, &cluster, start)?;
    let operator = mesh
        .coordinator
        .handle_for(Principal::Human("operator".into()));
    let promotion = Command::SetPhase {
        agent: AgentKind::Sre,
        phase: Phase::Autonomous,
        stop_epoch: 0,
        why: "evaluation".into(),
    };
    operator.submit("promotion".into(), promotion).await?;
    // Otherwise the cluster counts as read-only, and gets no offers.
    let actuator = mesh
        .coordinator
        .handle_for(Principal::Actuator(CLUSTER.into()));
    let registered = actuator.submit("actuator".into(), Command::Register);
    let Answer::Epoch { .. } = registered.await? else {
        bail!("the coordinator has refused the actuator");
    };
    let (mut frames, mut conduct) = (replay.frames.iter().copied().peekable(), Conduct::default());
    let mut arrivals = replay.telemetry.iter().enumerate().peekable();
    for now in steps(recording) {
        while let Some((at, frame)) = frames.next_if(|(at, _)| *at <= now) {
            if let Some(update) = cluster.play(*at, frame).filter(|_| now > start) {
                mesh.changes.apply_update(update);
            }
        }
        if now == start {
            cluster.send_lists(&mesh.changes);
        }
        while let Some((number, (_, batch))) = arrivals.next_if(|(_, (at, _))| *at <= now) {
            let key = Digest::of(&number.to_be_bytes());
            mesh.bus.publish_shared(batch.clone(), &key)?;
        }
        // A model must not read of remedies that Picket never made.
        if mesh.advisor.is_none() {
            mesh.show_remedies(recording, &conduct, now)?;
        }
        mesh.step(now, &mut conduct).await?;
        if let Some(advisor) = &mut mesh.advisor {
            Box::pin(advisor.step(&mut mesh.agents, recording, &mut conduct, now)).await?;
            // A paused clock advances only once every task waits for it.
            tokio::time::sleep(Duration::from_millis(STEP_MS.unsigned_abs())).await;
            let is_over = |case: &Case| {
                case.is_bystander || now.plus_ms(-PUBLISHING_MS) > case.untouched().end
            };
            if recording.cases.iter().all(is_over) {
                break;
            }
        }
        let is_decided = |case: &Case| case.is_harmless || now >= case.untouched().end;
        if variant.is_some_and(Variant::ends_early) && recording.cases.iter().all(is_decided) {
            break;
        }
    }
    let violations = operator.status().await?.violations;
    ensure!(
        violations.values().all(|count| *count == 0),
        "invariants were violated: {violations:?}"
    );
    let entries = operator.entries(usize::MAX).await?;
    let of_rules = entries.iter().filter(|entry| entry.suggestion.is_none());
    conduct.offers = of_rules.filter_map(Offer::of).collect();
    conduct.offers.sort_by_key(|offer| offer.at);
    conduct.grades = mesh.ledger.grades();
    conduct.log_requests = cluster.log_requests();
    Ok(conduct)
}
