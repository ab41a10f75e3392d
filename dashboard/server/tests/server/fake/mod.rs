//! Runs the dashboard with a scripted coordinator and an in-memory bus.

#[allow(dead_code, reason = "the state machine's own tests use the rest")]
pub mod ledger;
pub mod mesh;
pub mod samples;
pub mod scenes;
pub mod teams;

use crate::client::Client;
use mesh::{FakeMesh, FakeSignIn};
use picket_core::access::Activity;
use picket_core::action::Digest;
use picket_core::coordination::{Command, LeaseView, LedgerEntry, PhaseView};
use picket_core::episodes::EpisodeGroups;
use picket_core::fleet::{FleetMember, JoinStage};
use picket_core::ids::{AgentKind, Principal};
use picket_core::incident_curves::IncidentCurves;
use picket_core::incident_record::{Freshness, IncidentRecord};
use picket_core::ledger::EntryState;
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::phase::{GateRule, Phase, PhaseState, evaluate_promotion_gate};
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_dashboard_server::{Dashboard, DashboardConfig, QuestionModel};
use picket_store::{RecordBatch, StoreRequest, StoreResponse};
use picket_test_kit::{Ledger, ScriptedCoordinator};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

pub use picket_adapters::clock::wall_clock as now;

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

pub struct RunningDashboard {
    pub address: SocketAddr,
    pub coordinator: ScriptedCoordinator,
    pub mesh: Arc<FakeMesh>,
    stop: oneshot::Sender<()>,
    task: tokio::task::JoinHandle<()>,
}

/// Starts a dashboard without sign-in, on which everyone is `human:kim`.
pub async fn start_dashboard() -> RunningDashboard {
    start(|_| (), None).await
}

pub async fn start_dashboard_with(
    configure: impl FnOnce(&mut DashboardConfig),
) -> RunningDashboard {
    start(configure, None).await
}

pub fn require_sign_in(config: &mut DashboardConfig) {
    config.sign_in = Some(Arc::new(FakeSignIn));
}

pub async fn start(
    configure: impl FnOnce(&mut DashboardConfig),
    model: Option<Arc<dyn QuestionModel>>,
) -> RunningDashboard {
    let mut config = DashboardConfig {
        person: "kim".into(),
        poll_ms: 100,
        old_after_ms: 300,
        ..DashboardConfig::default()
    };
    configure(&mut config);
    let (mesh, dashboard) = (FakeMesh::new(), Dashboard::bind(config).await.unwrap());
    let reporting = mesh.clone();
    let parts = Arc::new(move || reporting.parts.lock().unwrap().clone());
    let dashboard = dashboard
        .with_model(model)
        .with_component_health(parts, Arc::new(()));
    let address = dashboard.address();
    let (stop, stopped) = oneshot::channel::<()>();
    let serve = dashboard.run(mesh.clone(), Arc::new(now), async { _ = stopped.await });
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
        mesh,
        stop,
        task,
    }
}

impl RunningDashboard {
    /// Returns a client without a session.
    pub fn visitor(&self) -> Client {
        Client {
            address: self.address,
            cookie: String::new(),
        }
    }

    pub fn user(&self, name: &str) -> Client {
        Client {
            address: self.address,
            cookie: format!("cookie: session={name}\r\n"),
        }
    }

    pub fn users<const N: usize>(&self, names: [&str; N]) -> [Client; N] {
        names.map(|name| self.user(name))
    }

    pub fn put_entry(&self, entry: LedgerEntry) {
        self.coordinator.put(entry);
    }

    pub async fn publish(&self, topic: &str, value: &impl serde::Serialize) {
        let value = serde_json::to_vec(value).unwrap();
        self.mesh.bus.put(topic, value).await.unwrap();
    }

    pub async fn publish_incident(&self, record: &IncidentRecord) {
        let topic = IncidentRecord::topic(&record.incident.id);
        self.publish(&topic, record).await;
    }

    pub async fn publish_freshness(&self, at: Timestamp) {
        for cluster in ["east", "west"] {
            let topic = Freshness::topic(&cluster.into());
            self.publish(&topic, &Freshness { at }).await;
        }
    }

    pub async fn store(&self, batch: RecordBatch) {
        self.mesh.store.write(batch).await.unwrap();
    }

    pub async fn store_curves(&self, curves: Vec<IncidentCurves>) {
        let request = StoreRequest::PutCurves { curves };
        let answer = self.mesh.store.answer(&request).await;
        assert_eq!(answer, StoreResponse::Accepted);
    }

    /// Makes this the only component that reports its health.
    pub fn report_part(&self, part: Part, standing: PartHealth) {
        *self.mesh.parts.lock().unwrap() = vec![PartState {
            part,
            standing,
            succeeded_at: (standing != PartHealth::Unheard).then(now),
            failure: None,
            instance: String::new(),
            version: String::new(),
            blind_spots: Vec::new(),
        }];
    }

    /// Returns the state machine's record of what users did.
    pub fn activity(&self) -> Vec<Activity> {
        let state = self.mesh.rules.clone_state();
        state.activity(0, &state.access_of(&Principal::Dashboard))
    }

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
    pub async fn shut_down(self) {
        _ = self.stop.send(());
        self.task.await.unwrap();
    }
}
