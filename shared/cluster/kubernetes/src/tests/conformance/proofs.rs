//! Tests that `prove` reports correctly whether a write landed.

use super::*;

pub(super) async fn detects_landed_write_after_lost_response<W: TestCluster>(
    world: &W,
    remediation: &Remediation,
) {
    let (executor, work) = (executor(world), cart_action(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    let answer = executor.execute_first(&work, &before).await.unwrap();
    let made = world.read(&before.object).unwrap();
    let proof = executor.prove_first(&work, &before).await.unwrap();
    assert_eq!(
        proof,
        ActionEffectStatus::Effect(answer),
        "{remediation:?}: `prove` must return the same receipt as `execute`"
    );
    assert_eq!(
        world.read(&before.object).unwrap(),
        made,
        "`prove` must not change the object after a write has landed"
    );
}

pub(super) async fn reports_unsent_write_as_not_landed<W: TestCluster>(
    world: &W,
    remediation: &Remediation,
) {
    let (executor, work) = (executor(world), cart_action(remediation.clone()));
    let before = executor.prepare(&work).await.unwrap();
    let prove = || executor.prove_first(&work, &before);
    assert_eq!(
        prove().await.unwrap(),
        ActionEffectStatus::Absence,
        "{remediation:?}"
    );
    let fenced = world.read(&before.object).unwrap();
    assert_eq!(annotation(&fenced, FENCING_TOKEN), Some("8"));
    assert_eq!(
        annotation(&fenced, ACTION_ID),
        None,
        "a fence must not set an action id"
    );
    match &before.content["target"] {
        Value::Null => assert_eq!(fenced["spec"], lifted_policy_spec()),
        target => assert_eq!(fenced["spec"], target["spec"]),
    }
    assert_eq!(
        prove().await.unwrap(),
        ActionEffectStatus::Absence,
        "{remediation:?}: a second call of `prove` must return the same result"
    );
    let late = executor.execute_first(&work, &before).await;
    assert_matches!(late, Err(PortError::Conflict { .. }), "{remediation:?}");
    let after = world.read(&before.object).unwrap();
    assert_eq!(
        (annotation(&after, ACTION_ID), &after["spec"]),
        (None, &fenced["spec"]),
        "the delayed write must not change the object"
    );
    // The fence must not block the next claim, which has a higher token.
    executor.apply("act-2", &work, 8).await;
    let made = world.read(&before.object).unwrap();
    assert_eq!(annotation(&made, ACTION_ID), Some("act-2"));
}

pub(super) async fn reports_write_as_not_landed_unless_spec_changed<W: TestCluster>(world: &W) {
    let (executor, work) = (executor(world), cart_action(Remediation::RolloutRestart));
    let before = executor.prepare(&work).await.unwrap();
    let mut theirs = world.read(&before.object).unwrap();
    theirs["status"]["readyReplicas"] = json!(2);
    world.put_external(theirs.clone());
    let answer = executor.execute_first(&work, &before).await;
    assert_matches!(answer, Err(PortError::Conflict { .. }));
    let proof = executor.prove_first(&work, &before).await.unwrap();
    assert_eq!(proof, ActionEffectStatus::Absence);
    let fenced = world.read(&before.object).unwrap();
    assert_eq!(annotation(&fenced, FENCING_TOKEN), Some("8"));
    let before = executor.prepare(&work).await.unwrap();
    theirs["spec"]["replicas"] = json!(4);
    theirs["metadata"]
        .as_object_mut()
        .unwrap()
        .remove("resourceVersion");
    world.put_external(theirs);
    let proof = executor.prove_as("act-2", &work, 8, &before).await.unwrap();
    assert_matches!(
        proof,
        ActionEffectStatus::Neither(_),
        "the outcome must be unknown after another client changed the spec"
    );
    let late = executor.execute_as("act-2", &work, 8, &before).await;
    assert_matches!(
        late,
        Err(PortError::Conflict { .. }),
        "a delayed write must conflict even if the outcome is unknown"
    );
}
