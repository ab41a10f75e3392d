//! Tests the steps of a general change, and their undos.

use super::*;
use crate::write::executor::empty_object;
use picket_core::change::{ChangedObject, FieldPath, FieldValue, PathStep};
use picket_core::preview::{DryRun, Preview};
use picket_core::steps::{Edit, ObjectStep, Operation, SealedValue, Source};
use picket_executor_conformance::FixtureSteps as _;
use picket_sealing::{ActuatorKey, Sealer};

/// Begins every hidden value.
pub(crate) const SECRET: &str = "hunter";
const CART: &str = "spec.template.spec.containers.name=cart";

pub(crate) fn key() -> ActuatorKey {
    ActuatorKey::new([1; 32])
}

/// Parses `spec.ports.name=web.port`.
pub(super) fn path(text: &str) -> FieldPath {
    let step = |step: &str| match step.split_once('=') {
        Some((key, value)) => PathStep::Item {
            key: key.into(),
            value: value.into(),
        },
        None => PathStep::Key(step.into()),
    };
    FieldPath(text.split('.').map(step).collect())
}

/// Returns the edit as an observer would make it.
fn edit(object: &ChangedObject, path: FieldPath, from: Option<&Value>, to: Option<&Value>) -> Edit {
    let shown = |value: &Value| match value.to_string() {
        text if text.contains(SECRET) => {
            let hash = &key().digest(text.as_bytes())[..12];
            FieldValue::Redacted(format!("\"[hash:{hash}]\""))
        }
        text => FieldValue::Json(text),
    };
    let earlier = |value: &Value| {
        let (sealer, text) = (Sealer::new(key().public(), [2; 32]), value.to_string());
        let sealed = text.contains(SECRET).then(|| SealedValue {
            path: path.clone(),
            ciphertext: sealer.seal(&SealedValue::context(object, &path), text.as_bytes()),
        });
        Source::Earlier {
            value: shown(value),
            sealed: sealed.into_iter().collect(),
        }
    };
    Edit {
        from: from.map_or(FieldValue::Absent, shown),
        to: to.map_or(Source::Absent, earlier),
        path,
    }
}

/// A field of an object, with its good value, its faulty one, and that of another client.
#[derive(Clone)]
pub(crate) struct Fault {
    kind: Kind,
    path: FieldPath,
    values: [Value; 3],
}

pub(crate) fn faults() -> [Fault; 5] {
    let fault = |kind, text: &str, values| Fault {
        kind,
        path: path(text),
        values,
    };
    let secrets = || ["Good", "Bad", "Other"].map(|end| json!(format!("{SECRET}{end}")));
    let added = |value| json!({"name": "ADDED", "value": value});
    let tolerations = |key| json!([{"key": key, "operator": "Exists"}]);
    [
        fault(
            Kind::Deployment,
            &format!("{CART}.env.name=DB.value"),
            secrets(),
        ),
        fault(Kind::ConfigMap, "data.password", secrets()),
        fault(
            Kind::Service,
            "spec.ports.name=web.targetPort",
            [8, 9, 10].map(Value::from),
        ),
        // Its undo must put the variable back in its place.
        fault(
            Kind::Deployment,
            &format!("{CART}.env.name=ADDED"),
            [Value::Null, added("1"), added("2")],
        ),
        // Its undo leaves the bounds of a restore.
        fault(
            Kind::Deployment,
            "spec.template.spec.tolerations",
            [Value::Null, tolerations("gpu"), tolerations("spot")],
        ),
    ]
}

pub(crate) struct StepFixture<W> {
    pub world: W,
    pub at: ObjectRef,
    fault: Fault,
    step: ObjectStep,
}

impl<W: TestCluster> StepFixture<W> {
    /// Plants the fault, and proposes its restore.
    pub(crate) fn new(world: W, fault: Fault) -> Self {
        let world = seed_cluster(world);
        world.put_external(empty_object(
            &Kind::ServiceAccount.object_ref("picket", "changer"),
        ));
        let at = fault.kind.object_ref("shop", "cart");
        let mut object = world.read(&at).unwrap_or_else(|| empty_object(&at));
        let env = json!([{"name": "ADDED", "value": "1"}, {"name": "DB", "value": format!("{SECRET}Kept")}]);
        match fault.kind {
            Kind::ConfigMap => object["data"] = json!({"mode": format!("{SECRET}Kept")}),
            Kind::Service => object["spec"] = json!({"ports": [{"name": "web", "port": 80}]}),
            _ => {
                object["spec"]["selector"] = json!({"matchLabels": {"app": "cart"}});
                object["spec"]["template"] = pod_template("v2");
                path(&format!("{CART}.env")).set(&mut object, Some(env));
            }
        }
        fault.path.set(&mut object, Some(fault.values[1].clone()));
        world.put_external(object);
        let object = ChangedObject {
            kind: at.kind.clone(),
            namespace: at.namespace.clone(),
            name: at.name.clone(),
            uid: uid_of(&world.read(&at).unwrap()),
        };
        let [good, bad, _] = &fault.values;
        let good = Some(good).filter(|good| !good.is_null());
        let step = ObjectStep {
            edits: vec![edit(&object, fault.path.clone(), Some(bad), good)],
            object,
            operation: Operation::Patch,
            good_until: NOW,
        };
        Self {
            world,
            at,
            fault,
            step,
        }
    }

    /// Deletes the object, and proposes to create it with the good value.
    fn deleted(world: W, fault: Fault) -> Self {
        let mut fixture = Self::new(world, fault);
        fixture.world.delete_external(&fixture.at);
        let (step, fault) = (&mut fixture.step, &fixture.fault);
        step.operation = Operation::Create;
        step.object.uid.clear();
        let (field, value) = match fault.kind {
            Kind::Service => (
                "spec",
                json!({"ports": [{"name": "web", "port": 80, "targetPort": 8}]}),
            ),
            _ => ("data.password", fault.values[0].clone()),
        };
        step.edits = vec![edit(&step.object, path(field), None, Some(&value))];
        fixture
    }

    pub(crate) fn work(&self) -> Work {
        let steps = vec![self.step.clone()];
        let whole = cart_action(Remediation::Change { steps });
        let action = whole.action().parts().remove(0);
        Work::Do { action }
    }

    fn object(&self) -> Value {
        self.world.read(&self.at).unwrap_or_default()
    }

    fn set(&self, path: &FieldPath, value: Value) {
        let mut object = self.object();
        path.set(&mut object, Some(value));
        self.world.put_external(object);
    }

    /// Does what `kubectl replace --force` does.
    fn replace_by_copy(&self) {
        let mut copy = self.object();
        let metadata = copy["metadata"].as_object_mut().unwrap();
        metadata.retain(|key, _| key != "uid" && key != "resourceVersion");
        self.world.delete_external(&self.at);
        self.world.put_external(copy);
    }

    async fn assert_refuses(&self, work: &Work, words: &str) {
        let answer = executor(&self.world).prepare(work).await;
        assert_refused(&answer, words);
        assert!(!format!("{answer:?}").contains(SECRET), "{answer:?}");
    }

    /// Carries out the step, and returns its undo.
    async fn apply(&self) -> Work {
        let work = self.work();
        undo_of(&work, &executor(&self.world).apply("act-1", &work, 7).await)
    }
}

fn uid_of(object: &Value) -> String {
    object["metadata"]["uid"].as_str().unwrap().to_owned()
}

impl<W: TestCluster + Send + Sync> ExecutorFixture for StepFixture<W> {
    type Executor = ObjectExecutor<W::Objects>;

    fn executor(&self) -> Self::Executor {
        executor(&self.world)
    }

    fn act(&self) -> Work {
        self.work()
    }

    async fn state(&self) -> Value {
        json!([self.object()["spec"], self.object()["data"]])
    }

    async fn changes(&self) -> u64 {
        self.world.spec_changes(&self.at)
    }

    async fn change_externally(&self) {
        self.set(&self.fault.path, self.fault.values[2].clone());
    }
}

pub(crate) async fn run_suite<W: TestCluster + Send + Sync, F: Future<Output = W> + Send>(
    make: &impl Fn() -> F,
) {
    // The other faults are written and proven in the same way.
    for fault in faults().into_iter().take(2) {
        picket_executor_conformance::run_suite(|| {
            let (world, fault) = (make(), fault.clone());
            async move { StepFixture::new(world.await, fault) }
        })
        .await;
    }
    for fault in faults() {
        is_undone_exactly_and_shows_no_hidden_value(&StepFixture::new(make().await, fault)).await;
    }
    for kind in [Kind::StatefulSet, Kind::DaemonSet] {
        let [variable, ..] = faults();
        is_undone_exactly_and_shows_no_hidden_value(&StepFixture::new(
            make().await,
            Fault { kind, ..variable },
        ))
        .await;
    }
    let [variable, config_map, service, ..] = faults();
    let workload = async || StepFixture::new(make().await, variable.clone());
    needs_the_named_object_and_its_own_receipt(workload().await).await;
    preview_covers_only_what_the_step_overwrites(&workload().await).await;
    restart_is_repeated_by_its_undo(workload().await).await;
    refuses_what_cannot_work(workload().await).await;
    for fault in [config_map, service] {
        let deleted = async || StepFixture::deleted(make().await, fault.clone());
        is_undone_exactly_and_shows_no_hidden_value(&deleted().await).await;
        creation_is_fenced_and_undone(&deleted().await).await;
        unanswered_creation_is_never_absent(&deleted().await).await;
        deletes_only_what_it_created(&deleted().await).await;
    }
}

/// An audit record consists of the work, the receipt or a refusal.
async fn is_undone_exactly_and_shows_no_hidden_value<W: TestCluster + Send + Sync>(
    fixture: &StepFixture<W>,
) {
    let (faulty, before) = (fixture.state().await, fixture.snapshot().await);
    let receipt = fixture.execute_action(&before).await.unwrap();
    let written = fixture.fault.path.get(&fixture.object()).cloned();
    assert_eq!(written.unwrap_or_default(), fixture.fault.values[0]);
    let undo = undo_of(&fixture.work(), &receipt);
    let executor = fixture.executor();
    let second = executor.prepare(&undo).await.unwrap();
    let undone = executor.execute_as("act-2", &undo, 8, &second).await;
    assert_eq!(fixture.state().await, faulty);
    let events = ["act-1", "act-2"].map(|entry| {
        let digest = picket_core::action::Digest::of(entry.as_bytes());
        let name = format!("picket.{}", &digest.0[..16]);
        fixture.world.read(&Kind::Event.object_ref("shop", &name))
    });
    let all = json!([before, undo, second, undone.unwrap(), events]).to_string();
    assert!(!all.contains(SECRET), "{all}");
    let [_, shown] = receipt.shown_fields();
    assert_eq!(
        json!(shown.into_values().collect::<Vec<_>>()),
        json!(["act-1"])
    );
}

async fn needs_the_named_object_and_its_own_receipt<W: TestCluster>(mut fixture: StepFixture<W>) {
    fixture.replace_by_copy();
    fixture
        .assert_refuses(&fixture.work(), "created again")
        .await;
    // The sealed values outlast the deletion.
    fixture.step.object.uid = uid_of(&fixture.object());
    let with_new_key = executor(&fixture.world).with_key(ActuatorKey::new([9; 32]));
    assert_refused(&with_new_key.prepare(&fixture.work()).await, "lost its key");
    let undo = fixture.apply().await;
    assert_refused(&with_new_key.prepare(&undo).await, "lost its key");

    // The undo finds a container that has moved, and keeps what others have changed.
    let mut containers = fixture.object()["spec"]["template"]["spec"]["containers"].take();
    containers.as_array_mut().unwrap().reverse();
    fixture.set(&path("spec.template.spec.containers"), containers);
    executor(&fixture.world).apply("act-2", &undo, 8).await;
    let first = &fixture.object()["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(first["env"][1]["value"], fixture.fault.values[1]);

    let work = fixture.work();
    let undo = undo_of(
        &work,
        &executor(&fixture.world).apply("act-3", &work, 9).await,
    );
    fixture.replace_by_copy();
    fixture.assert_refuses(&undo, "created again").await;
}

async fn preview_covers_only_what_the_step_overwrites<W: TestCluster + Send + Sync>(
    fixture: &StepFixture<W>,
) {
    let first = fixture.snapshot().await;
    let run = DryRun::of(&first).unwrap();
    let field = fixture.fault.path.to_string();
    assert_eq!(
        [&run.before[&field], &run.after[&field]],
        ["(hidden 1)", "(hidden 2)"]
    );
    assert!(!first.fits(None) && !first.fits(Some(&Preview::default())));
    let preview = Preview {
        digest: Some(run.digest),
        ..Preview::default()
    };
    fixture.set(&path("spec.replicas"), json!(4));
    fixture.set(
        &path(&format!("{CART}.env.name=RELOADED.value")),
        json!("1"),
    );
    assert!(fixture.snapshot().await.fits(Some(&preview)));
    fixture.change_externally().await;
    assert!(!fixture.snapshot().await.fits(Some(&preview)));
}

async fn restart_is_repeated_by_its_undo<W: TestCluster>(mut fixture: StepFixture<W>) {
    fixture.step.operation = Operation::PatchAndRestart;
    fixture.step.edits.clear();
    let restarted_at = || {
        let pointer = picket_core::kinds::restart::RESTARTED_AT_POINTER;
        fixture.object().pointer(pointer).cloned().unwrap()
    };
    let (executor, undo) = (executor(&fixture.world), fixture.apply().await);
    let first = restarted_at();
    let (claim, before) = (
        signed_claim("act-2", &undo, 8),
        executor.prepare(&undo).await.unwrap(),
    );
    executor
        .execute(&claim, &before, NOW.plus_ms(1000))
        .await
        .unwrap();
    assert_ne!(restarted_at(), first);
}

async fn refuses_what_cannot_work<W: TestCluster>(mut fixture: StepFixture<W>) {
    let step = fixture.step.clone();
    let steps = vec![step.clone(), step];
    let whole = cart_action(Remediation::Change { steps });
    fixture.assert_refuses(&whole, "claim of its own").await;
    let beside = executor(&fixture.world).with_fence_in("shop", "actuator-fence");
    assert_refused(&beside.inspect(&fixture.work()).await, "own namespace");

    fixture.set(&path("spec.paused"), json!(true));
    fixture.assert_refuses(&fixture.work(), "paused").await;
    fixture.set(&path("spec.paused"), json!(false));
    fixture.set(&fixture.fault.path, json!(SECRET.repeat(12_000)));
    fixture
        .assert_refuses(&fixture.work(), "could not put back")
        .await;

    fixture
        .world
        .put_external(autoscaler("cart-scaler", "cart"));
    // Only the opened value shows the reference to another variable.
    let variable = format!("{CART}.env.name=ADDED.value");
    for (field, from, to, words) in [
        ("spec.replicas", json!(2), json!(5), "has changed since"),
        ("spec.replicas", json!(3), json!(5), "cart-scaler"),
        (
            variable.as_str(),
            json!("1"),
            json!(format!("{SECRET}$(DB)")),
            "$(",
        ),
    ] {
        fixture.step.edits = vec![edit(
            &fixture.step.object,
            path(field),
            Some(&from),
            Some(&to),
        )];
        fixture.assert_refuses(&fixture.work(), words).await;
    }
}

async fn creation_is_fenced_and_undone<W: TestCluster + Send + Sync>(fixture: &StepFixture<W>) {
    let (before, again) = (fixture.snapshot().await, fixture.snapshot().await);
    assert_eq!(before.digest(), again.digest());
    let (executor, undo) = (fixture.executor(), fixture.apply().await);
    fixture
        .assert_refuses(&fixture.work(), "created it again")
        .await;

    // Only the stamp of the first undo arrives.
    let first = executor.prepare(&undo).await.unwrap();
    fixture.set(
        &FieldPath::of_keys(&["metadata", "annotations", ACTION_ID]),
        json!("act-2"),
    );
    let proof = executor.prove_as("act-2", &undo, 8, &first).await;
    assert_eq!(proof, Ok(ActionEffectStatus::Absence));
    let late = executor.execute_as("act-2", &undo, 8, &first).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));

    let second = executor.prepare(&undo).await.unwrap();
    let undone = executor.execute_as("act-3", &undo, 9, &second).await;
    assert_landed(
        &executor.prove_as("act-3", &undo, 9, &second).await,
        &undone.unwrap(),
    );
    assert_refused(&fixture.execute_action(&before).await, "");
    assert_eq!(fixture.object(), Value::Null);
}

async fn unanswered_creation_is_never_absent<W: TestCluster + Send + Sync>(
    fixture: &StepFixture<W>,
) {
    let (executor, work) = (fixture.executor(), fixture.work());
    let before = fixture.snapshot().await;
    assert_unknown(
        &fixture.prove_action(&before).await.unwrap(),
        "may have created",
    );
    assert_refused(&fixture.execute_action(&before).await, "");
    fixture.fence_action(9).await.unwrap();
    assert_eq!(fixture.snapshot().await.token, Some(FencingToken(9)));
    assert_refused(&executor.execute_as("act-2", &work, 8, &before).await, "");
    assert_eq!(fixture.object(), Value::Null);

    executor
        .execute_as("act-3", &work, 9, &before)
        .await
        .unwrap();
    let proof = executor.prove_as("act-3", &work, 9, &before).await;
    let Ok(ActionEffectStatus::Effect(receipt)) = proof else {
        panic!("the proof has missed the creation: {proof:?}");
    };
    fixture
        .assert_refuses(&undo_of(&work, &receipt), "from a copy")
        .await;
}

async fn deletes_only_what_it_created<W: TestCluster + Send + Sync>(fixture: &StepFixture<W>) {
    let (executor, undo) = (fixture.executor(), fixture.apply().await);
    let before = executor.prepare(&undo).await.unwrap();
    fixture.change_externally().await;
    let late = executor.execute_as("act-2", &undo, 8, &before).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));
    fixture
        .assert_refuses(&undo, "changed by another client")
        .await;
    fixture.set(&fixture.fault.path, fixture.fault.values[0].clone());
    fixture.replace_by_copy();
    fixture.assert_refuses(&undo, "created again").await;
}
