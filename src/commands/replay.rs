//! `picket replay PATH --speed X`: sends recorded telemetry through the real gateway and bus. The
//! agent can only observe.

use crate::roles::agent::load_shared_retriever;
use crate::roles::notifier::pager::Pager;
use picket_adapters::clock::RunClock;
use picket_agent_runtime::AgentPolicyCheck;
use picket_agent_runtime::{AgentGroup, AgentPorts, AgentSettings};
use picket_built_in_agents::agent_profile;
use picket_built_in_agents::built_in_catalogue;
use picket_core::diagnosis::Verdict;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::ledger::EntryState;
use picket_core::time::Timestamp;
use picket_detection::{CorrelationSettings, DetectionSettings};
use picket_diagnosis::{EngineSettings, EvidenceEngine};
use picket_nats::{JetStreamBus, StreamSettings, server};
use picket_otlp::{BusIngestor, GatewayConfig, TokenGrant, serve};
use picket_replay::{Recording, ReplayProgress, ReplayTarget, open_recordings, play};
use picket_state_machine::{InMemoryCoordinator, Settings};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Replay recorded telemetry.
#[derive(Clone, Debug, clap::Args)]
pub struct ReplayOptions {
    /// File, directory or archive to replay: OTLP JSON from the Collector's file exporter, or NAB
    /// or PetShop data.
    pub path: PathBuf,
    /// Playback speed as a multiple of real time. Defaults to 60 for OTLP files and 3600 for other
    /// data.
    #[arg(long)]
    pub speed: Option<f64>,
    /// Stop after this many seconds of real time.
    #[arg(long)]
    pub seconds: Option<u64>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Cluster name for recorded telemetry. No real cluster has this name.
const REPLAY_CLUSTER_NAME: &str = "recorded";
/// Sample interval of the NAB and PetShop data sets.
const DATA_SET_SAMPLE_INTERVAL_MS: i64 = 300_000;
/// Time between two steps of an agent that reads live telemetry, measured in the telemetry's
/// timestamps.
const LIVE_STEP_INTERVAL_MS: i64 = 5_000;
/// Maximum size of a replayed request. A file may contain larger requests than a Collector would
/// send.
const BODY_BYTES_MAX: usize = 64 << 20;
/// Default speed for NAB, PetShop and other tables.
const DEFAULT_DATA_SET_REPLAY_SPEED: f64 = 3600.0;
/// Default speed for OTLP requests, which are more frequent than the rows of tables.
const DEFAULT_OTLP_REPLAY_SPEED: f64 = 60.0;
/// Real time between two steps of the agent.
const PAUSE_BETWEEN_STEPS: Duration = Duration::from_millis(50);
/// Maximum number of batches that the gateway buffers.
const BUFFERED_BATCHES_MAX: u32 = 1024;

/// The results of a replay.
#[derive(Debug, Default, serde::Serialize)]
struct ReplaySummary {
    recordings: u64,
    moments: u64,
    points: u64,
    incidents: usize,
    diagnosed: usize,
    /// Number of permitted actions. Always 0, because the agent cannot act on replayed telemetry.
    permitted: usize,
}

/// Runs the replay.
///
/// # Errors
/// Returns an error if the recording cannot be read or nats-server is not installed.
pub async fn run(options: &ReplayOptions) -> anyhow::Result<()> {
    let folder = std::env::temp_dir().join(format!("picket-replay-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let recordings = open_recordings(&options.path, &folder.join("unpacked"))?;
    let bus_server = server::spawn(&folder.join("nats"), 0)?;
    let bus = JetStreamBus::connect(&bus_server.url(), StreamSettings::default()).await?;
    let start = Timestamp(1_767_600_000_000);
    let has_tables = recordings
        .iter()
        .any(|recording| !recording.points.is_empty());
    let speed = options.speed.unwrap_or(if has_tables {
        DEFAULT_DATA_SET_REPLAY_SPEED
    } else {
        DEFAULT_OTLP_REPLAY_SPEED
    });
    let clock = RunClock::new(start, speed);
    let token = hex::encode(rand::random::<[u8; 16]>());
    let tokens = [(
        token.clone(),
        TokenGrant {
            cluster: REPLAY_CLUSTER_NAME.into(),
            replay: true,
        },
    )]
    .into();
    let ingestor = BusIngestor::new(Arc::new(bus.clone()), BUFFERED_BATCHES_MAX);
    let config = GatewayConfig {
        body_max_bytes: BODY_BYTES_MAX,
        ..GatewayConfig::local(tokens, clock)
    };
    let gateway = serve(config, Arc::new(ingestor)).await?;
    let target = ReplayTarget {
        url: format!("http://{}", gateway.http_addr),
        token,
    };

    let key = ed25519_dalek::SigningKey::from_bytes(&rand::random());
    let coordinator =
        InMemoryCoordinator::new(Settings::default(), key, Arc::new(move || clock.now()));
    let ports = AgentPorts {
        bus,
        coordinator: coordinator.handle_for(Principal::Agent(AgentKind::Sre)),
        engine: EvidenceEngine::new(
            built_in_catalogue(),
            tokio::task::spawn_blocking(load_shared_retriever).await??,
            EngineSettings::default(),
        ),
        policy: AgentPolicyCheck::default(),
        notifier: Pager::new(""),
    };
    let mut agent = AgentGroup::new(
        [(agent_profile(AgentKind::Sre), ports)],
        agent_settings(step_interval_ms(&recordings, speed)),
        0,
    );

    let bar = if options.json {
        indicatif::ProgressBar::hidden()
    } else {
        indicatif::ProgressBar::new(recordings.iter().map(Recording::signal_count).sum())
    };
    // The gateway runs in this process.
    let http = picket_http::client().no_proxy().build()?;
    let end = options
        .seconds
        .map(|s| Instant::now() + Duration::from_secs(s));
    let in_time = || end.is_none_or(|end| Instant::now() < end);
    let mut found = ReplaySummary::default();
    let mut incidents = std::collections::BTreeMap::new();
    for recording in recordings.iter().take_while(|_| in_time()) {
        found.recordings += 1;
        let before = bar.position();
        let progress = bar.clone();
        let playing = play(
            recording,
            &target,
            &http,
            &clock,
            clock.now(),
            move |played: ReplayProgress| progress.set_position(before + played.points),
        );
        tokio::pin!(playing);
        while in_time() {
            tokio::select! {
                done = &mut playing => { found.moments += done?.moments; break }
                () = tokio::time::sleep(PAUSE_BETWEEN_STEPS) => {}
            }
            agent.step(clock.now()).await?;
            incidents.extend(
                agent
                    .cases()
                    .map(|(id, case)| (id.clone(), case.diagnosis.clone())),
            );
        }
    }
    found.points = bar.position();
    // The last measurements may still be on their way through the bus.
    agent.step(clock.now()).await?;
    incidents.extend(
        agent
            .cases()
            .map(|(id, case)| (id.clone(), case.diagnosis.clone())),
    );
    bar.finish_and_clear();
    gateway.shutdown().await;
    drop(bus_server);
    _ = std::fs::remove_dir_all(&folder);
    let entries = coordinator.clone_state().entries(usize::MAX);
    let permitted = entries
        .iter()
        .filter(|e| {
            e.history
                .iter()
                .any(|(_, state)| *state == EntryState::Permitted)
        })
        .count();
    found.incidents = incidents.len();
    found.diagnosed = incidents
        .values()
        .flatten()
        .filter(|d| matches!(d.verdict, Verdict::Cause { .. }))
        .count();
    found.permitted = permitted;
    if options.json {
        return super::print_json(&found);
    }
    println!(
        "{}: {} measurements played, {} incidents, {} diagnosed, {} actions permitted",
        found.recordings, found.points, found.incidents, found.diagnosed, found.permitted
    );
    Ok(())
}

/// Returns how much recorded time one agent step covers. For data sets, this is their sample
/// interval. For OTLP files, it grows with `speed`, but is at least the live interval.
fn step_interval_ms(recordings: &[Recording], speed: f64) -> i64 {
    if recordings
        .iter()
        .any(|recording| !recording.points.is_empty())
    {
        return DATA_SET_SAMPLE_INTERVAL_MS;
    }
    ((PAUSE_BETWEEN_STEPS.as_millis() as f64 * speed) as i64)
        .clamp(LIVE_STEP_INTERVAL_MS, DATA_SET_SAMPLE_INTERVAL_MS)
}

fn agent_settings(step_ms: i64) -> AgentSettings {
    let started = Instant::now();
    AgentSettings {
        name: "replay".to_owned(),
        clusters: vec![ClusterName::from(REPLAY_CLUSTER_NAME)],
        replay: true,
        tick_ms: step_ms,
        settle_ms: step_ms,
        again_ms: step_ms,
        page_after_ms: i64::MAX,
        attempts_max: 1,
        detection: DetectionSettings {
            interval_ms: step_ms,
            baseline_window_ms: 24 * 3_600_000,
            warmup_ms: 12 * step_ms,
            event_hold_ms: 2 * step_ms,
            ..DetectionSettings::default()
        },
        correlation: CorrelationSettings {
            dedup_window_ms: 4 * step_ms,
            ..CorrelationSettings::default()
        },
        stopwatch: Arc::new(move || started.elapsed().as_secs_f64() * 1000.0),
        check_acceptance: Arc::new(|_, _| None),
    }
}
