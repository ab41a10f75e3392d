//! Follows a restore of several objects through all roles, from the change to the undo.

use picket_core::config::{Config, Span};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::pages::PageUrlSender;
use picket_core::phase::Phase;
use picket_core::ports::{AuditLog as _, Coordinator as _};
use picket_core::steps::Operation::{Create, Patch};
use picket_lab::eval::mesh::{AgentSetup, Mesh, SharedCluster};
use picket_lab::eval::world::START;
use picket_loadtest::SimCluster;
use picket_loadtest::cluster::configuration::Misconfiguration::{
    AppliedAgain, ConfigMapDeleted, ServiceDeleted,
};
use picket_loadtest::cluster::configuration::{RIGHT_VALUE, WRONG_VALUE};
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::store::ObjectKey;
use picket_mesh_simulation::due_batches;
use serde_json::Value;
use std::sync::Arc;

const STEP_MS: i64 = 5_000;

#[track_caller]
fn assert_hidden(place: &str, text: &str) {
    let is_shown = text.contains(RIGHT_VALUE) || text.contains(WRONG_VALUE);
    assert!(!is_shown, "{place} has a hidden value: {text}");
}

struct Installation {
    mesh: Mesh,
    cluster: SharedCluster,
    pager: PageUrlSender,
}

impl Installation {
    async fn start() -> Self {
        let mut config = Config::default();
        config.timing.warmup = Span::from_s(0);
        let mut mesh = Mesh::new(config, START);
        mesh.bus.filter = Some(Arc::new(|topic, value| {
            assert_hidden(topic, &String::from_utf8_lossy(&value));
            Some(value)
        }));
        let parameters = SimParameters {
            configured_services: &["catalog", "cart"],
            ..SimParameters::default()
        };
        let cluster = SharedCluster::new(SimCluster::new("east", 1, START, parameters));
        mesh.add_cluster_with_restores(&cluster, "shop").unwrap();
        // A restore needs approval even here.
        let sre = [AgentKind::Sre];
        mesh.grant(&sre, Phase::Autonomous).await.unwrap();
        let setup = AgentSetup {
            kinds: sre.into(),
            ..AgentSetup::default()
        };
        Self {
            pager: mesh.start_agents(setup).unwrap(),
            mesh,
            cluster,
        }
    }

    async fn step(&mut self) {
        let (now, mesh) = (self.mesh.now().plus_ms(STEP_MS), &mut self.mesh);
        mesh.advance_to(now).unwrap();
        let batches = due_batches(&mut self.cluster.lock(), now);
        for batch in batches.unwrap_or_default() {
            mesh.publish(batch).unwrap();
        }
        mesh.send_changes();
        mesh.step_observers(now).await.unwrap();
        mesh.step_agents(now).await.unwrap();
        for page in mesh.bus.send_pages(&mut self.pager).await.unwrap() {
            assert_hidden("a page", &page.text);
        }
        mesh.step_actuators().await.unwrap();
    }

    async fn ledger(&self) -> Vec<LedgerEntry> {
        self.mesh.operator().entries(100).await.unwrap()
    }

    /// Runs for up to ten minutes until the first entry has this state, and returns the ledger.
    async fn run_until(&mut self, state: EntryState) -> Vec<LedgerEntry> {
        for _ in 0..600_000 / STEP_MS {
            self.step().await;
            let ledger = self.ledger().await;
            if ledger.first().is_some_and(|entry| entry.state == state) {
                return ledger;
            }
        }
        let (ledger, incidents) = (self.ledger().await, self.mesh.incidents().await);
        panic!("nothing became {state:?}: {ledger:?}\n{incidents:?}");
    }

    async fn submit(&self, id: &str, command: Command) {
        let answer = self.mesh.operator().submit(id.into(), command).await;
        assert_eq!(answer, Ok(Answer::Done));
    }

    /// Returns the content of the workload, its Service and its ConfigMap.
    fn objects(&self) -> [Option<Value>; 3] {
        let store = &self.cluster.lock().store;
        [
            ("apps/v1", "Deployment", "cart", "spec"),
            ("v1", "Service", "cart", "spec"),
            ("v1", "ConfigMap", "cart-settings", "data"),
        ]
        .map(|(version, kind, name, field)| {
            let object = store.get(&ObjectKey::new(version, kind, "shop", name))?;
            let mut content = object[field].clone();
            let fields = content.as_object_mut()?;
            fields.retain(|field, _| !field.starts_with("clusterIP"));
            Some(content)
        })
    }
}

#[tokio::test(start_paused = true)]
async fn one_approval_restores_several_objects_and_an_undo_takes_them_back() {
    let mut picket = Installation::start().await;
    for _ in 0..60_000 / STEP_MS {
        picket.step().await;
    }
    let good = picket.objects();
    for change in [AppliedAgain, ServiceDeleted, ConfigMapDeleted] {
        picket.cluster.lock().misconfigure("cart", change);
    }
    let broken = picket.objects();

    let offer = picket
        .run_until(EntryState::AwaitingApproval)
        .await
        .remove(0);
    let steps = offer.work.action().remediation.steps().iter();
    let steps: Vec<_> = steps
        .map(|step| (&*step.object.kind, step.operation))
        .collect();
    assert_eq!(
        steps,
        [
            ("ConfigMap", Create),
            ("Service", Create),
            ("Deployment", Patch)
        ]
    );
    assert_eq!(picket.objects(), broken);
    let approval = Command::Approve {
        entry: offer.id.clone(),
        digest: offer.digest,
        stop_epoch: 0,
    };
    picket.submit("approval", approval).await;

    let ledger = picket.run_until(EntryState::Settled).await;
    let grades: Vec<_> = ledger.iter().map(|entry| &entry.outcome).collect();
    assert!(
        matches!(grades[..], [Some(Outcome::Recovered { .. })]),
        "{grades:?}"
    );
    assert_eq!(picket.objects(), good);
    assert!(picket.cluster.lock().serves("cart"));

    let undo = Command::Undo {
        entry: offer.id,
        stop_epoch: 0,
    };
    picket.submit("undo", undo).await;
    for _ in 0..30_000 / STEP_MS {
        picket.step().await;
    }
    let ledger = picket.ledger().await;
    assert!(ledger[1].was_applied(), "{:?}", ledger[1]);
    assert_eq!(picket.objects(), broken);

    let state = picket.mesh.coordinator.clone_state();
    assert!(state.status().violations.values().all(|count| *count == 0));
    assert_hidden("the coordinator", &serde_json::to_string(&state).unwrap());
    let audit = picket.mesh.actuators[0].ports().audit.read(1, usize::MAX);
    assert_hidden("the audit", &format!("{:?}", audit.await.unwrap()));
}
