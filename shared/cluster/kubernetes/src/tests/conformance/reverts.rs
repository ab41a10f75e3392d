//! Tests `revert_change` on each kind that it covers.

use super::*;
use picket_core::change::{ChangedObject, FieldChange, FieldPath, FieldValue};
use picket_core::revert::{Revert, state_of};

pub(crate) const KINDS: [Kind; 4] = [
    Kind::Service,
    Kind::Ingress,
    Kind::HorizontalPodAutoscaler,
    Kind::ConfigMap,
];

/// Returns an object whose field at [`changed_path`] stands for this number.
pub(crate) fn sample(kind: Kind, namespace: &str, number: u32) -> Value {
    let mut object = crate::write::executor::empty_object(&kind.object_ref(namespace, "edited"));
    match kind {
        Kind::ConfigMap => object["data"] = json!({"port": number.to_string(), "mode": "fast"}),
        Kind::Service => {
            let web = json!({"name": "web", "port": 80, "targetPort": number});
            object["spec"] = json!({"ports": [{"name": "admin", "port": 90}, web]});
        }
        Kind::Ingress => {
            let service = json!({"name": "cart", "port": {"number": number}});
            object["spec"] = json!({"defaultBackend": {"service": service}});
        }
        _ => {
            object["spec"] = autoscaler("cart", "cart")["spec"].take();
            object["spec"]["maxReplicas"] = json!(number);
        }
    }
    object
}

fn changed_path(kind: Kind) -> FieldPath {
    let path = match kind {
        Kind::ConfigMap => "data.port",
        Kind::Service => "spec.ports.name=web.targetPort",
        Kind::Ingress => "spec.defaultBackend.service.port.number",
        _ => "spec.maxReplicas",
    };
    changes::path(path)
}

/// Returns the remedy that makes a stored [`sample`] that of the number 8.
pub(crate) fn revert_of(kind: Kind, stored: &Value) -> Remediation {
    let path = changed_path(kind);
    let value = |object: &Value| FieldValue::Json(path.get(object).unwrap().to_string());
    let (before, after) = (value(&sample(kind, "shop", 8)), value(stored));
    let text = |key: &str| stored["metadata"][key].as_str().unwrap().to_owned();
    let revert = Revert {
        object: ChangedObject {
            kind: kind.as_str().into(),
            namespace: text("namespace"),
            name: text("name"),
            uid: text("uid"),
        },
        state: state_of(stored),
        fields: vec![FieldChange {
            path,
            before,
            after,
        }],
        needs_restart: kind == Kind::ConfigMap,
    };
    Remediation::RevertChange { revert }
}

struct RevertFixture<W> {
    world: W,
    kind: Kind,
    work: Work,
}

impl<W: TestCluster> RevertFixture<W> {
    fn new(world: W, kind: Kind) -> Self {
        let world = seed_cluster(world);
        world.put_external(sample(kind, "shop", 9));
        let stored = world.read(&kind.object_ref("shop", "edited")).unwrap();
        let work = cart_action(revert_of(kind, &stored));
        Self { world, kind, work }
    }

    fn object(&self) -> Value {
        let at = self.kind.object_ref("shop", "edited");
        self.world.read(&at).unwrap()
    }

    fn workload(&self) -> Value {
        self.world.read(&deployment_ref()).unwrap()
    }

    async fn assert_refused(&self, work: &Work, reason: &str) {
        assert_refused(&executor(&self.world).prepare(work).await, reason);
    }
}

impl<W: TestCluster<Objects: Send + Sync> + Send + Sync> ExecutorFixture for RevertFixture<W> {
    type Executor = ObjectExecutor<W::Objects>;

    fn executor(&self) -> Self::Executor {
        executor(&self.world)
    }

    fn act(&self) -> Work {
        self.work.clone()
    }

    async fn state(&self) -> Value {
        json!([self.object()["spec"], self.object()["data"]])
    }

    async fn changes(&self) -> u64 {
        self.world
            .spec_changes(&self.kind.object_ref("shop", "edited"))
    }

    async fn change_externally(&self) {
        let (mut theirs, path) = (self.object(), changed_path(self.kind));
        let value = path.get(&sample(self.kind, "shop", 10)).cloned();
        path.set(&mut theirs, value);
        self.world.put_external(theirs);
    }
}

pub(super) async fn run_suite<W: TestCluster + Send + Sync, F: Future<Output = W> + Send>(
    make: &impl Fn() -> F,
) {
    for kind in KINDS {
        picket_executor_conformance::run_suite(|| {
            let world = make();
            async move { RevertFixture::new(world.await, kind) }
        })
        .await;
        let fixture = RevertFixture::new(make().await, kind);
        let workload = fixture.workload();
        let receipt = prepare_and_execute(&fixture.world, &fixture.work, 7)
            .await
            .unwrap();
        let (made, wanted) = (fixture.object(), sample(kind, "shop", 8));
        assert_eq!(
            (&made["spec"], &made["data"]),
            (&wanted["spec"], &wanted["data"])
        );
        let is_restarted = fixture.workload()["spec"] != workload["spec"];
        assert_eq!(is_restarted, kind == Kind::ConfigMap);
        if kind == Kind::ConfigMap {
            let mut theirs = made;
            theirs["data"]["port"] = json!("hunter2");
            fixture.world.put_external(theirs);
            let undo = undo_of(&fixture.work, &receipt);
            fixture
                .assert_refused(&undo, "it is \"another value\"")
                .await;
        }
    }
    refuses_another_object_or_state(&RevertFixture::new(make().await, Kind::Service)).await;
    needs_the_restart(&RevertFixture::new(make().await, Kind::ConfigMap)).await;
    for is_old_journal in [false, true] {
        let fixture = RevertFixture::new(make().await, Kind::ConfigMap);
        journal_has_only_the_reverted_keys(&fixture, is_old_journal).await;
    }
}

/// Earlier releases journaled the whole ConfigMap, and those entries must still prove and undo.
async fn journal_has_only_the_reverted_keys<W: TestCluster>(
    fixture: &RevertFixture<W>,
    is_old_journal: bool,
) {
    let (executor, work) = (executor(&fixture.world), &fixture.work);
    let mut applied = fixture.object();
    applied["metadata"]["annotations"]["last-applied"] = json!(applied["data"].to_string());
    fixture.world.put_external(applied);
    let prepare = async || {
        let mut before = executor.prepare(work).await.unwrap();
        assert!(!before.content.to_string().contains("fast"), "{before:?}");
        if is_old_journal {
            before.content = json!({"target": fixture.object(), "expected": {"/data/port": "8"}});
        }
        before
    };

    let (before, claim) = (prepare().await, signed_claim("act-1", work, 7));
    let prove = || executor.prove(claim.entry(), claim.token(), work, &before, NOW);
    // The second proof finds another version, and has to compare the content.
    for _ in 0..2 {
        assert_matches!(prove().await, Ok(ActionEffectStatus::Absence));
    }
    let set_mode = |mode: &str| {
        let mut theirs = fixture.object();
        theirs["data"]["mode"] = json!(mode);
        fixture.world.put_external(theirs);
    };
    set_mode("slow");
    assert_matches!(prove().await, Ok(ActionEffectStatus::Neither(_)));
    set_mode("fast");

    let (before, claim) = (prepare().await, signed_claim("act-2", work, 9));
    executor.execute(&claim, &before, NOW).await.unwrap();
    assert_eq!(
        fixture.object()["data"],
        json!({"port": "8", "mode": "fast"})
    );
    let proof = executor.prove(claim.entry(), claim.token(), work, &before, NOW);
    let Ok(ActionEffectStatus::Effect(receipt)) = proof.await else {
        panic!("the proof has missed the write");
    };
    let undo = undo_of(work, &receipt);
    let before = executor.prepare(&undo).await.unwrap();
    assert!(!json!([undo, before]).to_string().contains("fast"));
    let claim = signed_claim("act-3", &undo, 11);
    executor.execute(&claim, &before, NOW).await.unwrap();
    assert_eq!(
        fixture.object()["data"],
        json!({"port": "9", "mode": "fast"})
    );
}

async fn refuses_another_object_or_state<W: TestCluster>(fixture: &RevertFixture<W>) {
    let mut revert = fixture.work.action().remediation.revert().unwrap().clone();
    revert.object.uid = "earlier".into();
    let earlier = cart_action(Remediation::RevertChange { revert });
    fixture.assert_refused(&earlier, "created again").await;
    let mut theirs = fixture.object();
    theirs["spec"]["selector"] = json!({"app": "other"});
    fixture.world.put_external(theirs);
    fixture.assert_refused(&fixture.work, "changed again").await;
}

async fn needs_the_restart<W: TestCluster>(fixture: &RevertFixture<W>) {
    let (executor, work) = (executor(&fixture.world), &fixture.work);
    let pause = |is_paused: bool| {
        let mut workload = fixture.workload();
        workload["spec"]["paused"] = json!(is_paused);
        fixture.world.put_external(workload);
    };
    pause(true);
    fixture.assert_refused(work, "it is paused").await;
    pause(false);
    let before = executor.prepare(work).await.unwrap();
    pause(true);
    let answer = executor.execute_first(work, &before).await;
    assert_matches!(answer, Err(PortError::Timeout { .. }));
    let proof = executor.prove_first(work, &before).await.unwrap();
    assert_unknown(&proof, "no restart");
    pause(false);
    let fenced = fixture.workload();
    assert_eq!(annotation(&fenced, FENCING_TOKEN), Some("8"));
}
