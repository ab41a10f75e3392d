//! Runs the dashboard with a scripted coordinator and an in-memory bus.
#![allow(dead_code, reason = "each test uses a part")]

pub mod ledger;
pub mod mesh;
pub mod samples;
pub mod scenes;

use mesh::{FakeMesh, FakeSignIn};
use picket_adapters::in_memory::InMemoryBus;
use picket_core::action::Digest;
use picket_core::coordination::{Command, LeaseView, LedgerEntry, PhaseView};
use picket_core::episodes::EpisodeGroups;
use picket_core::fleet::{FleetMember, JoinStage};
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::phase::{GateRule, Phase, PhaseState, evaluate_promotion_gate};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use picket_dashboard_server::{Dashboard, DashboardConfig, QuestionModel};
use picket_store::{SqliteStore, StoreService};
use picket_test_kit::{Ledger, ScriptedCoordinator};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::oneshot;

pub fn now() -> Timestamp {
    Timestamp(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis() as i64,
    )
}

fn scripted_coordinator() -> ScriptedCoordinator {
    let earned = PhaseState {
        phase: Phase::Autonomous,
        since: now().plus_ms(-3 * 86_400_000),
        because: "earned: 212 episodes over 16 days, consent by human:kim".into(),
        episodes: 212,
        correct: 207,
        groups: EpisodeGroups::from_independent_episodes(207, 5),
        abstained: 31,
        first_at: Some(now().plus_ms(-16 * 86_400_000)),
        last_at: Some(now()),
        ..PhaseState::default()
    };
    let on_its_way = PhaseState {
        phase: Phase::Assist,
        episodes: 64,
        correct: 60,
        groups: EpisodeGroups::from_independent_episodes(60, 4),
        abstained: 9,
        because: "granted by human:kim".into(),
        ..earned.clone()
    };
    let fresh = PhaseState {
        phase: Phase::Observe,
        because: "start".into(),
        since: now(),
        ..PhaseState::default()
    };
    let view = |state: PhaseState| PhaseView {
        gate: evaluate_promotion_gate(&state, &GateRule::default()),
        state,
        judgements_due: vec![],
        promotions: vec![],
        demotions: vec![],
    };
    let coordinator = ScriptedCoordinator::default().before_status(refresh_status);
    let status = &mut coordinator.lock().status;
    status.phases = BTreeMap::from([
        (AgentKind::Sre, view(earned)),
        (AgentKind::FinOps, view(on_its_way)),
        (AgentKind::SecOps, view(fresh)),
    ]);
    (status.leader, status.restore_epoch, status.demonstration) = (Some(2), 1, true);
    status.violations = picket_core::invariants::zero_violation_counts();
    status.facts_age_ms = BTreeMap::from([("east".into(), 1200), ("west".into(), 900)]);
    coordinator.as_person("kim")
}

fn refresh_status(ledger: &mut Ledger) {
    let holds = |e: &&LedgerEntry| {
        matches!(
            e.state,
            EntryState::Permitted | EntryState::Claimed | EntryState::Observing
        )
    };
    let leases = ledger.entries.values().filter(holds).flat_map(|e| {
        e.tokens.iter().map(|(scope, token)| LeaseView {
            scope: scope.clone(),
            holder: e.id.to_string(),
            token: *token,
            expires_at: e.history[0].0.plus_ms(60_000),
            waiting: vec![],
            preempt_at: None,
        })
    });
    (ledger.status.now, ledger.status.leases) = (now(), leases.collect());
    for view in ledger.status.phases.values_mut() {
        view.gate = evaluate_promotion_gate(&view.state, &GateRule::default());
    }
}

pub fn namespace_scope(namespace: &str) -> Scope {
    Scope::Namespace("east".into(), namespace.into())
}

pub fn fencing_token(counter: u64) -> FencingToken {
    FencingToken::new(0, counter)
}

pub struct RunningDashboard {
    pub address: SocketAddr,
    pub coordinator: ScriptedCoordinator,
    pub bus: InMemoryBus,
    pub store: Arc<StoreService<SqliteStore>>,
    pub mesh: Arc<FakeMesh>,
    stop: Option<oneshot::Sender<()>>,
    task: tokio::task::JoinHandle<()>,
}

pub async fn start_dashboard() -> RunningDashboard {
    start_dashboard_with_sandbox(false).await
}

pub async fn start_dashboard_with_sandbox(sandbox: bool) -> RunningDashboard {
    let config = DashboardConfig {
        sandbox,
        ..DashboardConfig::default()
    };
    start(config, None).await
}

pub async fn start_dashboard_with_sign_in() -> RunningDashboard {
    start(config_with_sign_in(), None).await
}

pub async fn start_dashboard_with_model(model: Arc<dyn QuestionModel>) -> RunningDashboard {
    start(config_with_sign_in(), Some(model)).await
}

pub async fn start_dashboard_with_channel() -> RunningDashboard {
    let mut config = config_with_sign_in();
    config.receivers.has_channel = true;
    config.receivers.has_heartbeat_url = true;
    start(config, None).await
}

pub async fn start_dashboard_of_picket_up() -> RunningDashboard {
    let mut config = config_with_sign_in();
    config.is_from_up = true;
    start(config, None).await
}

fn config_with_sign_in() -> DashboardConfig {
    DashboardConfig {
        sign_in: Some(Arc::new(FakeSignIn)),
        ..DashboardConfig::default()
    }
}

async fn start(config: DashboardConfig, model: Option<Arc<dyn QuestionModel>>) -> RunningDashboard {
    let config = DashboardConfig {
        person: "kim".into(),
        poll_ms: 100,
        old_after_ms: 300,
        ..config
    };
    let (mesh, dashboard) = (FakeMesh::new(), Dashboard::bind(config).await.unwrap());
    let reporting = mesh.clone();
    let parts = Arc::new(move || reporting.parts.lock().unwrap().clone());
    let dashboard = dashboard
        .with_model(model)
        .with_component_health(parts, Arc::new(()));
    let address = dashboard.address();
    let (stop, stopped) = oneshot::channel::<()>();
    let clock: Clock = Arc::new(now);
    let serve = dashboard.run(mesh.clone(), clock, async move { _ = stopped.await });
    let recorder = mesh.clone();
    let record = async move {
        let mut seconds = tokio::time::interval(Duration::from_secs(1));
        loop {
            seconds.tick().await;
            recorder.record().await;
        }
    };
    let task = tokio::spawn(async move {
        tokio::select! {
            served = serve => served.unwrap(),
            () = record => {}
        }
    });
    RunningDashboard {
        address,
        coordinator: mesh.ledger.clone(),
        bus: mesh.bus.clone(),
        store: mesh.store.clone(),
        mesh,
        stop: Some(stop),
        task,
    }
}

impl RunningDashboard {
    /// Returns the commands that the ledger has run.
    pub fn commands(&self) -> Vec<Command> {
        let answered = &self.coordinator.lock().answered;
        answered
            .iter()
            .map(|(_, command, _)| command.clone())
            .collect()
    }

    /// Makes west a joined cluster whose last report has this age.
    pub fn join_west(&self, age_ms: i64) {
        let member = FleetMember {
            stage: JoinStage::Joined,
            since: now(),
            by: "human:kim".to_owned(),
            token_expires_at: now(),
            keys: Some(Digest::of(b"keys")),
            uid: String::new(),
        };
        let status = &mut self.coordinator.lock().status;
        status.fleet.members.insert("west".into(), member);
        status.facts_age_ms.insert("west".into(), age_ms);
    }

    /// Shuts the server down gracefully. This hangs if the server does not close the
    /// event streams of open pages.
    pub async fn shut_down(mut self) {
        _ = self.stop.take().unwrap().send(());
        self.task.await.unwrap();
    }
}
