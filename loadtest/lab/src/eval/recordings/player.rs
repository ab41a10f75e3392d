//! Plays a recording to the observer, the agents and the coordinator, in virtual time. There is no
//! actuator, because the recording cannot follow an action.

use super::advice::{Advisor, ModelSource, PastSeries};
use super::cluster::RecordedCluster;
use super::conduct::{Conduct, Offer};
use super::file::{CLUSTER, Case, Frame, Recording};
use super::remedies::entry_of;
use super::telemetry::Arrival;
use super::variant::Variant;
use crate::eval::mesh::{AgentSetup, CALL_TIMEOUT_MS, Mesh, MeshReader, ScriptedLedger};
use anyhow::{bail, ensure};
use picket_core::config::Config;
use picket_core::coordination::{Answer, Command};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState;
use picket_core::pages::{Author, PageUrlSender};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_diagnosis::Retriever;
use picket_kubernetes::{ApiObjects, ChangeSink, KubernetesReader, client_from_router};
use std::sync::Arc;
use std::time::Duration;

const STEP_MS: i64 = 1_000;
/// Picket starts once each target was scraped.
const START_DELAY_MS: i64 = 40_000;
/// A conclusion is published once its action is checked and suggested.
const PUBLISHING_MS: i64 = 20_000;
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

struct Player {
    mesh: Mesh,
    ledger: ScriptedLedger,
    changes: ChangeSink,
    page_senders: [PageUrlSender; 2],
    advisor: Option<Advisor>,
}

impl Player {
    fn new(replay: Replay<'_>, cluster: &RecordedCluster, now: Timestamp) -> anyhow::Result<Self> {
        let (recording, retriever, variant) = (replay.recording, replay.retriever, replay.variant);
        let mut config = Config::default();
        config.mesh.clusters = vec![picket_core::config::Cluster {
            name: CLUSTER.to_owned(),
            // The key is missing after an upgrade.
            read_logs: (variant != Some(Variant::WithoutLogs)).then_some(true),
            ..Default::default()
        }];
        (config.detection.request_metrics).clone_from(&recording.request_metrics);
        let mut settings = picket::roles::coordinator::state_machine_settings(&config, true);
        // The default share of a few pods is none, although they stand for a part of a cluster.
        settings.limits.max_fleet_restart_ratio = 1.0;
        settings.allow_suggestions = replay.model.is_some();
        let mut mesh = Mesh::with_settings(config, settings, now).with_retries();

        let api = ApiObjects::new(client_from_router(cluster.router(), ""), CALL_TIMEOUT_MS);
        let (mut source, changes) = MeshReader::source(KubernetesReader::new(CLUSTER.into(), api));
        source.reader.has_hints = variant != Some(Variant::WithoutHints);
        if replay.reads_config_maps {
            changes.opt_in(recording.namespaces());
        }
        if let Some((model, url)) = replay.model {
            let series = PastSeries::new(url, recording, model.outside.clone(), mesh.clock())?;
            let metrics = &recording.request_metrics;
            source.series = Some(picket_prometheus::series_source(series, "", metrics));
        }
        let ledger = ScriptedLedger::default();
        mesh.add_observer(CLUSTER.into(), source, Some(ledger.clone()));

        let retriever = match variant {
            Some(Variant::WithoutRetrieval) => Arc::new(retriever.without_error_runbooks()),
            _ => retriever.clone(),
        };
        let of_agents = mesh.start_agents(AgentSetup {
            retriever: Some(retriever.clone()),
            has_model: replay.model.is_some(),
            ..AgentSetup::default()
        })?;
        let of_observer = PageUrlSender::new(CLUSTER.into(), Author::Observer);
        let advise = |(model, _)| Advisor::new(model, &mesh, retriever);
        let mut advisor = replay.model.map(advise).transpose()?;
        if variant == Some(Variant::WithoutDiagnosis) {
            advisor = advisor.map(Advisor::without_diagnosis);
        }
        Ok(Self {
            mesh,
            ledger,
            changes,
            page_senders: [of_agents, of_observer],
            advisor,
        })
    }

    async fn step(&mut self, now: Timestamp, conduct: &mut Conduct) -> anyhow::Result<()> {
        self.mesh.advance_to(now)?;
        self.mesh.step_observers(now).await?;
        for _ in 0..TURNS_FOR_TASKS {
            tokio::task::yield_now().await;
        }
        self.mesh.step_agents(now).await?;
        let mut pages = Vec::new();
        for sender in &mut self.page_senders {
            pages.extend(self.mesh.bus.send_pages(sender).await?);
        }
        for record in self.mesh.changed_incidents().await? {
            conduct.see_incident(&record, now);
        }
        conduct.see_pages(pages, now);
        Ok(())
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
                        let symptoms = conduct.symptoms(case, now);
                        self.ledger.show(entry_of(case, remedy, state, &symptoms)?);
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
    let mut player = Player::new(replay, &cluster, start)?;
    player
        .mesh
        .grant(&[AgentKind::Sre], Phase::Autonomous)
        .await?;
    // Otherwise the cluster counts as read-only, and gets no offers.
    let actuator = player.mesh.client(Principal::Actuator(CLUSTER.into()));
    let registered = actuator.submit("actuator".into(), Command::Register);
    let Answer::Epoch { .. } = registered.await? else {
        bail!("the coordinator has refused the actuator");
    };
    let (mut frames, mut conduct) = (replay.frames.iter().copied().peekable(), Conduct::default());
    let mut arrivals = replay.telemetry.iter().peekable();
    for now in steps(recording) {
        while let Some((at, frame)) = frames.next_if(|(at, _)| *at <= now) {
            if let Some(update) = cluster.play(*at, frame).filter(|_| now > start) {
                player.changes.apply_update(update);
            }
        }
        if now == start {
            cluster.send_lists(&player.changes);
        }
        while let Some((_, batch)) = arrivals.next_if(|(at, _)| *at <= now) {
            player.mesh.publish(batch.clone())?;
        }
        // A model must not read of remedies that Picket never made.
        if player.advisor.is_none() {
            player.show_remedies(recording, &conduct, now)?;
        }
        player.step(now, &mut conduct).await?;
        if let (Some(advisor), Some(agents)) = (&mut player.advisor, &mut player.mesh.agents) {
            Box::pin(advisor.step(agents, recording, &mut conduct, now)).await?;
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
    let operator = player.mesh.operator();
    let violations = operator.status().await?.violations;
    ensure!(
        violations.values().all(|count| *count == 0),
        "invariants were violated: {violations:?}"
    );
    let entries = operator.entries(usize::MAX).await?;
    let of_rules = entries.iter().filter(|entry| entry.suggestion.is_none());
    conduct.offers = of_rules.filter_map(Offer::of).collect();
    conduct.offers.sort_by_key(|offer| offer.at);
    conduct.grades = player.ledger.grades();
    conduct.log_requests = cluster.log_requests();
    Ok(conduct)
}
