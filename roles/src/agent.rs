//! `picket agent`: diagnoses incidents and proposes actions. It has no
//! write access to any cluster.

mod clusters;
mod duty;
pub mod heartbeat;
pub mod history;
mod investigations;
mod lag;
mod prices;
pub mod tool_sources;
pub mod unattributed;
mod vectors;

pub use crate::setup::search_models::{load_retriever_with_fallback, load_shared_retriever};

use super::notifier::pager::Pager;
use super::notifier::{cap_pages, deliveries, pages};
use super::rest::Rest;
use crate::process::bus_marker::BusMarker;
use crate::process::counted::InstrumentedPort;
use crate::process::fail_fast::FailFast;
use crate::process::parts;
use crate::setup::search_models;
use crate::setup::team_library::{self, StoreRunbookLibrary};
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use clusters::WatchedClusters;
use duty::ReporterOnDuty;
use investigations::{Desk, Duty};
use picket_adapters::clock::ClockJumps;
use picket_agent_runtime::AgentPolicyCheck;
use picket_agent_runtime::{AgentPorts, AgentProfile};
use picket_assembly::AgentProcess;
use picket_built_in_agents::agent_profile;
use picket_coordinator::acceptance;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::incident::IncidentStatus;
use picket_core::parts::Part;
use picket_core::playbook::Playbooks;
use picket_core::policy::{Policy, PolicyView};
use picket_core::ports::{Coordinator as _, DiagnosticEngine, HealthReporter as _, PortResult};
use picket_core::topics;
use picket_nats::JetStreamBus;
use picket_rules::AgentSideRuleCheck;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use unattributed::UnattributedPublisher;

/// Real time between two checks for new rules and settings.
const RULES_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Real time between two iterations of the agents' loop.
const STEP_INTERVAL_MS: u64 = 250;
/// Added after a step without telemetry. Each step costs a dozen requests for each cluster.
const IDLE_PAUSE: Duration = Duration::from_millis(750);
/// The topics that end the agents' rest. Facts are left out: they change every two seconds, and
/// whatever they say about a service is under `service.`.
const WAKING_TOPICS: &[&str] = &[
    topics::ACCEPTED.prefix,
    topics::ACTION_QUERY.prefix,
    topics::FINDING.prefix,
    topics::FINDING_ACCEPTED.prefix,
    topics::GRAPH.prefix,
    topics::INCIDENT.prefix,
    topics::NAMES.prefix,
    topics::SERVICE.prefix,
];
/// The coordinator may be stopping too, and the lease also expires by itself.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(1);

/// Refreshes the copy of the policy rules that the agent checks before it proposes an action. A
/// stale copy is safe, because the coordinator checks each proposal again.
async fn refresh_rules(
    early: AgentSideRuleCheck<AgentPolicyCheck>,
    coordinator: CoordinatorClient,
    kind: AgentKind,
) {
    let mut known: Option<Policy> = None;
    loop {
        if let Ok(status) = coordinator.status().await {
            if known
                .as_ref()
                .is_none_or(|policy| policy.version != status.policy_version)
            {
                known = coordinator.policy().await.ok().or(known);
            }
            if let Some(policy) = &known {
                let phase = status.phases.get(&kind).map(|view| view.state.clone());
                early.update(kind, policy, phase.unwrap_or_default());
            }
        }
        tokio::time::sleep(RULES_REFRESH_INTERVAL).await;
    }
}

/// Runs the given built-in agents, which share one anomaly detector, until the process should exit.
///
/// # Errors
/// Returns an error if they cannot start.
pub fn run<'a>(wiring: &'a Wiring, kinds: &'a [AgentKind], replay: bool) -> crate::Running<'a> {
    Box::pin(serve_role(wiring, kinds, replay))
}

async fn serve_role(wiring: &Wiring, kinds: &[AgentKind], replay: bool) -> anyhow::Result<()> {
    let writer = Principal::Agent(*kinds.first().context("no agent is given")?);
    let bus = wiring.signing_as(&writer, wiring.start_bus().await?);
    // Create the language model clients first, so that invalid settings fail before the slow steps.
    let models = investigations::models(wiring, &bus, replay)?;
    let rag = wiring.config.diagnostics.rag.clone();
    let retriever =
        tokio::task::spawn_blocking(move || search_models::load_retriever(&rag)).await??;
    if let Some(embedder) = search_models::load_embedder(&wiring.config.diagnostics.rag)? {
        tokio::spawn(vectors::keep_rebuilding(bus.clone(), embedder));
    }
    let team_runbooks =
        StoreRunbookLibrary::new(bus.clone(), team_library::DIAGNOSIS_SEARCH_TIMEOUT);
    let retriever = Arc::new(retriever.with_team_library(Arc::new(team_runbooks)));
    let agents = kinds.iter().map(|&kind| {
        let engine = picket_assembly::built_in_engine(&wiring.config, retriever.clone());
        (agent_profile(kind), engine)
    });
    let agents = agents.collect();
    let bus = bus.with_index();
    let desk = investigations::desk(wiring, kinds, models, &bus, retriever)?;
    run_together(wiring, bus, agents, desk, replay).await
}

/// Runs an agent that is not built in. It knows only its own causes and runbooks.
pub fn run_own(wiring: &Wiring, profile: AgentProfile) -> crate::Running<'_> {
    Box::pin(serve_own(wiring, profile))
}

async fn serve_own(wiring: &Wiring, profile: AgentProfile) -> anyhow::Result<()> {
    let evidence = profile.engine(picket_assembly::engine_settings(&wiring.config))?;
    let bus = wiring.signing_as(&Principal::Agent(profile.kind), wiring.start_bus().await?);
    let models = investigations::models(wiring, &bus, false)?;
    let bus = bus.with_index();
    let desk = investigations::desk(wiring, &[profile.kind], models, &bus, evidence.retriever())?;
    run_together(wiring, bus, vec![(profile, evidence)], desk, false).await
}

async fn run_together(
    wiring: &Wiring,
    bus: JetStreamBus,
    agents: Vec<(AgentProfile, impl DiagnosticEngine)>,
    desk: Desk,
    replay: bool,
) -> anyhow::Result<()> {
    let kinds: Vec<_> = agents.iter().map(|(profile, _)| profile.kind).collect();
    let (mut members, mut rule_updates) = (Vec::new(), Vec::new());
    let lease = duty::new_lease(wiring.clock.speed());
    // The replicas of a process ask under the same name, in whichever order they list the agents.
    let first = *kinds.iter().min().context("no agent is given")?;
    let role = Principal::Agent(first);
    let client = wiring.coordinator_client(&role)?;
    let coordinator = FailFast::new(client.clone());
    for (profile, engine) in agents {
        let kind = profile.kind;
        let policy = AgentSideRuleCheck::new(AgentPolicyCheck {
            rules: wiring.config.limit_rules(),
        });
        let own = wiring.coordinator_client(&Principal::Agent(kind))?;
        rule_updates.push(refresh_rules(policy.clone(), own.clone(), kind));
        let ports = AgentPorts {
            bus: lease.guard(bus.clone()),
            coordinator: lease.guard(InstrumentedPort(coordinator.with_client(own))),
            engine: InstrumentedPort(engine),
            policy,
        };
        members.push((profile, ports));
        tracing::info!(%kind, replay, "agent is up");
    }
    // An agent that reads recorded telemetry does not replace the one that watches the clusters, so
    // it sends no reports.
    let live_kinds = if replay { &[] } else { &kinds[..] };
    let reporters: Vec<_> = live_kinds
        .iter()
        .map(|&kind| parts::health_reporter(wiring, Part::Agent { kind }, Some(bus.clone())))
        .collect();
    let identity = TlsIdentity::read(wiring.pki_dir(), &role)?;
    let started = Instant::now();
    // The lease supplies the name, the nonce and the clusters.
    let process = AgentProcess {
        name: String::new(),
        nonce: 0,
        clusters: Vec::new(),
        replay,
        has_model: desk.has_model(),
        stopwatch: Arc::new(move || started.elapsed().as_secs_f64() * 1000.0),
        check_acceptance: Arc::new(move |record, value| {
            acceptance::verify(&identity, &record.finding.id, &record.target(), value)
        }),
    };
    let mut agents = picket_assembly::agents(&wiring.config, process, members);
    let page_sender = agents.page_sender();
    let reporter = Arc::new(ReporterOnDuty {
        reporter: reporters,
        lease: lease.clone(),
    });
    let (mut watched, fleet_changed) =
        (WatchedClusters::new(wiring.cluster_names()), Notify::new());
    lease.expect_clusters(&wiring.cluster_names());
    let mut marker = BusMarker::new(topics::AGENTS.at("marker").name);
    let mut term = Term::begin(&bus, live_kinds);
    let (mut fleet, mut policy, mut read_at) = (Vec::new(), None::<PolicyView>, None::<Instant>);
    let mut playbooks = Playbooks::default();
    let mut policy_versions = None::<(u64, Option<u64>)>;
    let mut prices = prices::PriceFeed::new(&wiring.config.cost, live_kinds);
    let mut exploits = crate::setup::exploit_files::ExploitFeed::new(&wiring.config.security);
    let (own_duty, for_desk) = tokio::sync::watch::channel(Duty::default());
    if !replay && !desk.has_model() {
        let spot = crate::setup::models::missing_key(&wiring.config);
        reporter.set_blind_spots("models", spot.into_iter().collect());
    }
    let investigating = tokio::spawn(investigations::run(
        desk,
        for_desk,
        wiring.clock.speed(),
        reporter.clone(),
    ));
    let mut jumps = ClockJumps::from_now();
    let step = async || {
        // Without the coordinator, the agents go on with the settings that they have.
        let read_settings = async {
            if read_at.is_some_and(|at| at.elapsed() < RULES_REFRESH_INTERVAL) {
                return Ok(false);
            }
            let status = coordinator.status().await?;
            playbooks.clone_from(&status.playbooks);
            own_duty.send_modify(|duty| duty.may_suggest = status.suggestions.are_allowed);
            let versions = Some((status.policy_version, status.restrictions_version));
            if policy.is_none() || versions != policy_versions {
                policy = Some(coordinator.call(CoordinatorClient::policy_view).await?);
                policy_versions = versions;
            }
            let all = watched.update(&status, &bus).await?;
            if fleet != all {
                lease.set_fleet(&all);
                fleet_changed.notify_one();
            }
            if replay {
                lease.work_alone();
            }
            (fleet, read_at) = (all, Some(Instant::now()));
            PortResult::Ok(true)
        };
        let has_read = match read_settings.await {
            Err(error) if replay || !error.is_outage() => return Err(error),
            read => read.unwrap_or(false),
        };
        let own = agents.follow_lease(&lease, || {
            term = Term::begin(&bus, live_kinds);
            // Each term uses a new bus consumer name, so that it reads the telemetry stream from
            // the oldest message and learns the baselines again.
            let nonce = rand::random::<u16>();
            (format!("{nonce:04x}"), u64::from(nonce))
        });
        let has_changed = own.map(|own| term.set_clusters(own)).is_some();
        if has_read || has_changed {
            own_duty.send_modify(|duty| duty.clusters.clone_from(&term.clusters));
        }
        if let Some(view) = policy.as_ref().filter(|_| has_read || has_changed) {
            agents.apply_policy(&view.policy);
            agents.set_policy_view(view);
            agents.set_playbooks(&playbooks);
            let priced = prices.step(&bus, &term.clusters, fleet.first(), wiring.clock.now());
            for (cluster, prices, jumps) in priced.await {
                agents.supply(&cluster, prices);
                agents.supply(&cluster, jumps);
            }
            if live_kinds.contains(&AgentKind::SecOps) {
                let known = exploits.current().await;
                term.clusters
                    .iter()
                    .for_each(|name| agents.supply(name, known.clone()));
            }
        }
        term.must_publish |= lease.has_missed_writes();
        term.must_publish |= !replay && marker.shows_loss(&bus).await?;
        if term.must_publish {
            agents.publish_again().await?;
            (term.must_publish, term.unattributed) = (false, UnattributedPublisher::default());
        }
        let revision = agents.ledger_revision();
        let now = wiring.clock.now();
        if jumps.take().is_some() {
            // Every timer, window and baseline has a time from before the jump.
            lease.start_over();
            return Ok(Duration::ZERO);
        }
        let stepped = agents.step(now).await;
        reporter.set_blind_spots("agents", agents.blind_spots());
        let signals = agents.used_signal_count();
        let before = std::mem::replace(&mut term.signals, signals);
        metrics::counter!("picket_detection_signals_total")
            .increment(signals.saturating_sub(before));
        // One cluster's error must not keep the others from the store.
        if let Some(history) = &mut term.history {
            let has_stepped = stepped.is_ok() && agents.has_read_all_clusters();
            history
                .step(&mut agents, has_stepped, wiring.clock.now())
                .await?;
        }
        // All agents read the same telemetry, so only one reports on it.
        if live_kinds.contains(&AgentKind::Sre) {
            let (signals, now) = (agents.unattributed_signals(), wiring.clock.now());
            let publisher = &mut term.unattributed;
            publisher
                .publish(&bus, &term.clusters, signals, now)
                .await?;
            // After a failed step, old telemetry is no sign of a backlog.
            if stepped.is_ok() {
                term.lag.publish(&bus, agents.lags_ms(now), now).await?;
            }
        }
        if agents.is_idle() {
            tokio::time::sleep(IDLE_PAUSE.div_f64(wiring.clock.speed())).await;
        }
        stepped?;
        let has_incident = agents.cases().any(|(_, case)| {
            case.incident.status == IncidentStatus::Open && !case.incident.is_episode()
        });
        if replay || has_incident || !agents.is_idle() || agents.ledger_revision() != revision {
            return Ok(Duration::ZERO);
        }
        let look_ms = wiring.config.mesh.look_interval.ms().unsigned_abs();
        Ok(Duration::from_millis(look_ms).div_f64(wiring.clock.speed()))
    };
    let rest = Rest::until_news_or_message(client.clone(), bus.clone(), WAKING_TOPICS, true);
    let pager = Pager::new(&wiring.config.mesh.page_url);
    let record_delivery = deliveries::of_page_url(wiring, bus.clone());
    // In the task of the steps, its work on a storm would delay each of their requests.
    let paging = (!replay).then(|| {
        let unset = pages::pager_unset(&wiring.config);
        reporter.set_blind_spots("pager_url", unset.into_iter().collect());
        let reporter = reporter.clone();
        tokio::spawn(pages::forward_pages(
            page_sender,
            lease.guard(bus.clone()),
            lease.guard(InstrumentedPort(pager.clone())),
            record_delivery.clone(),
            client.clone(),
            move |spots| reporter.set_blind_spots("pager", spots),
        ))
    });
    let beating =
        heartbeat::keep_calling(&wiring.config, live_kinds, (&bus, &coordinator), &*reporter);
    crate::process::metrics_endpoint::set_ready(true);
    let speed = wiring.clock.speed();
    tokio::select! {
        () = rest.run_steps_until_shutdown(STEP_INTERVAL_MS, &*reporter, step) => {}
        () = duty::renew(&lease, &coordinator, &fleet_changed, speed), if !replay => {}
        () = duty::meet_peers(&lease, &bus, first, speed), if !replay => {}
        () = cap_pages::forward(client.clone(), pager, record_delivery, &*reporter), if !replay => {}
        () = Box::pin(beating) => {}
        _ = futures::future::join_all(rule_updates) => {}
    }
    paging.inspect(tokio::task::JoinHandle::abort);
    investigating.abort();
    _ = tokio::time::timeout(RESIGN_TIMEOUT, lease.resign(&client)).await;
    Ok(())
}

/// What a replica keeps beside its agents under one lease.
struct Term {
    clusters: Vec<ClusterName>,
    must_publish: bool,
    history: Option<history::HistorySync>,
    unattributed: UnattributedPublisher,
    lag: lag::LagPublisher,
    /// How many signals had reached detection after the last step.
    signals: u64,
}

impl Term {
    fn set_clusters(&mut self, own: Vec<ClusterName>) {
        tracing::info!(clusters = own.len(), "this replica of the agents works");
        metrics::gauge!("picket_agent_clusters").set(own.len() as f64);
        for gone in self.clusters.iter().filter(|name| !own.contains(name)) {
            metrics::gauge!("picket_detection_lag_seconds", "cluster" => gone.to_string()).set(0.0);
        }
        if let Some(history) = &mut self.history {
            history.set_clusters(&own);
        }
        (self.clusters, self.unattributed) = (own, UnattributedPublisher::default());
    }

    fn begin(bus: &JetStreamBus, kinds: &[AgentKind]) -> Self {
        Self {
            clusters: Vec::new(),
            must_publish: false,
            history: history::HistorySync::start(bus.clone(), kinds),
            unattributed: UnattributedPublisher::default(),
            lag: lag::LagPublisher::default(),
            signals: 0,
        }
    }
}
