//! Tests that a rollback keeps a template's values in the cluster, with simulated controllers.

use super::conformance::TestCluster as _;
use super::server_tests::SimulatedServer;
use crate::ObjectExecutor;
use crate::client::objects::{Kind, VersionedStore as _};
use crate::read::{delivered, revisions};
use crate::write::patch::with_fields;
use crate::write::rollback::{REVISION_UID, TEMPLATE_HAS_CHANGED};
use picket_core::action::{Action, Remediation};
use picket_core::ids::ServiceId;
use picket_core::masking::TEMPLATE;
use picket_core::outcome::{GIT_KIND_PREFIX, ObjectRef, Receipt};
use picket_core::ports::RemediationExecutor as _;
use picket_core::proposal::Work;
use picket_executor_conformance::{ExecutorSteps as _, assert_landed};
use serde_json::{Value, json};

const KINDS: [Kind; 3] = [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet];
/// Begins every planted value.
const PLANTED: &str = "k7Qz";
const ARGUMENTS: &str = "/spec/template/spec/containers/0/args";
const HISTORY_LIMIT: &str = "/spec/revisionHistoryLimit";

/// A workload with two releases that differ only in values.
struct Scene {
    server: SimulatedServer,
    at: ObjectRef,
    action: Action,
}

impl Scene {
    async fn new(kind: Kind) -> Self {
        let server = SimulatedServer::with_mixed_workloads();
        server.put_external(json!({
            "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"namespace": "shop", "name": "logs"},
            "spec": {"selector": {"matchLabels": {"app": "logs"}}, "template": {
                "metadata": {"labels": {"app": "logs"}},
                "spec": {"containers": [{"name": "logs", "image": "logs:1"}]},
            }},
        }));
        let namespace = (kind == Kind::DaemonSet).then_some("shop");
        let all = server.objects("reads").list(kind, namespace).await.unwrap();
        let text = |key: &str| all[0]["metadata"][key].as_str().unwrap();
        let at = kind.object_ref(text("namespace"), text("name"));
        let action = Action {
            service: ServiceId::of_workload("east", &at.namespace, kind.as_str(), &at.name),
            remediation: Remediation::Rollback { to_revision: 2 },
        };
        let scene = Self { server, at, action };
        for release in ["good", "bad"] {
            scene.run_controllers();
            let value = format!("{PLANTED}{release}");
            scene.set(ARGUMENTS, json!([value]));
            let variables = json!([{"name": "DB", "value": value}]);
            scene.set("/spec/template/spec/containers/0/env", variables);
            scene.set("/spec/template/metadata/annotations/db", json!(value));
        }
        scene
    }

    /// Lets a rollout finish.
    fn run_controllers(&self) {
        let cluster = self.server.cluster();
        let mut cluster = cluster.lock().unwrap();
        for _ in 0..120 {
            let next = cluster.store.now().plus_ms(1000);
            cluster.advance(next);
        }
    }

    fn read(&self) -> Value {
        self.server.read(&self.at).unwrap()
    }

    fn template(&self) -> Value {
        self.read()["spec"]["template"].take()
    }

    fn set(&self, pointer: &str, value: Value) {
        let fields = [(pointer.to_owned(), value)].into();
        self.server
            .put_external(with_fields(&self.read(), &fields).unwrap());
    }

    /// Every call has a new executor, so nothing is remembered.
    async fn execute(&self, work: &Work, token: u64) -> Result<Receipt, String> {
        let executor = ObjectExecutor::new(self.server.objects("writes"));
        let before = executor.prepare(work).await.map_err(|e| e.to_string())?;
        let entry = format!("act-{token}");
        let receipt = executor.execute_as(&entry, work, token, &before).await;
        let receipt = receipt.unwrap();
        let proof = executor.prove_as(&entry, work, token, &before).await;
        assert_landed(&proof, &receipt);
        assert!(!json!(receipt).to_string().contains(PLANTED), "{receipt:?}");
        Ok(receipt)
    }

    /// Returns the receipt, and the template that the rollback replaced.
    async fn roll_back(&self) -> (Receipt, Value) {
        self.run_controllers();
        let (action, bad) = (self.action.clone(), self.template());
        let receipt = self.execute(&Work::Do { action }, 1).await.unwrap();
        assert_eq!(self.read().pointer(ARGUMENTS), Some(&json!(["k7Qzgood"])));
        self.run_controllers();
        (receipt, bad)
    }

    async fn undo(&self, receipt: &Receipt) -> Result<Receipt, String> {
        let (action, receipt) = (self.action.clone(), receipt.clone());
        self.execute(&Work::Undo { action, receipt }, 2).await
    }

    async fn assert_undo_is_refused(&self, receipt: &Receipt, words: &str) {
        let why = self.undo(receipt).await.unwrap_err();
        assert!(why.contains(words) && !why.contains(PLANTED), "{why}");
    }

    /// Returns the receipt as earlier releases wrote it.
    fn with_values(&self, receipt: &Receipt, replaced: &Value) -> Receipt {
        let fields = |template| [(TEMPLATE.to_owned(), template)].into();
        receipt.unmasked(fields(replaced.clone()), fields(self.template()))
    }
}

#[tokio::test]
async fn undo_takes_the_values_from_the_replaced_revision() {
    for kind in KINDS {
        let scene = Scene::new(kind).await;
        scene.set(HISTORY_LIMIT, json!(1));
        let (receipt, bad) = scene.roll_back().await;
        let (objects, workload) = (scene.server.objects("reads"), scene.read());
        let sets = objects
            .list(revisions::revision_kind(&workload), None)
            .await;
        let is_named = |set: &Value| set["metadata"]["uid"] == receipt.before[REVISION_UID];
        let named = sets.unwrap().into_iter().find(is_named).unwrap();
        assert!(named.to_string().contains("k7Qzbad"), "{kind:?}");

        // The observer asks in this form whether a write is still in place.
        let mut written = receipt.clone();
        written.object.kind.insert_str(0, GIT_KIND_PREFIX);
        written
            .after
            .retain(|key, _| !key.starts_with("/metadata/"));
        assert_eq!(delivered::is_in_cluster(&objects, &written).await, Ok(true));

        scene.undo(&receipt).await.unwrap();
        assert_eq!(scene.template(), bad, "{kind:?}");
        let is_in_place = delivered::is_in_cluster(&objects, &written).await;
        assert_eq!(is_in_place, Ok(false));
    }
}

#[tokio::test]
async fn undo_is_refused_after_a_change_of_a_hidden_value_or_a_restart() {
    for (pointer, value) in [
        (ARGUMENTS, json!(["k7Qztheirs"])),
        (
            picket_core::kinds::restart::RESTARTED_AT_POINTER,
            json!("2026-01-05T08:00:00Z"),
        ),
    ] {
        let scene = Scene::new(Kind::Deployment).await;
        let (receipt, bad) = scene.roll_back().await;
        let earlier = scene.with_values(&receipt, &bad);
        scene.set(pointer, value);
        for receipt in [&receipt, &earlier] {
            scene
                .assert_undo_is_refused(receipt, TEMPLATE_HAS_CHANGED)
                .await;
        }
    }
}

#[tokio::test]
async fn undo_is_refused_if_the_revision_is_gone_unless_the_receipt_is_an_earlier_one() {
    for kind in KINDS {
        let scene = Scene::new(kind).await;
        let (receipt, bad) = scene.roll_back().await;
        scene.set(HISTORY_LIMIT, json!(0));
        scene.run_controllers();
        scene.assert_undo_is_refused(&receipt, "is gone").await;
        scene
            .undo(&scene.with_values(&receipt, &bad))
            .await
            .unwrap();
        assert_eq!(scene.template(), bad, "{kind:?}");
    }
}

#[tokio::test]
async fn without_a_history_a_stuck_release_is_rolled_back_for_good() {
    let scene = Scene::new(Kind::Deployment).await;
    scene.set(HISTORY_LIMIT, json!(0));
    scene.set("/spec/template/spec/schedulerName", json!("missing"));
    let (receipt, _) = scene.roll_back().await;
    scene
        .assert_undo_is_refused(&receipt, "revisionHistoryLimit")
        .await;
}
