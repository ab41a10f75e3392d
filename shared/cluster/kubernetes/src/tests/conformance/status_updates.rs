//! Tests that a write is retried after a status update, but not after any other change.

use super::*;
use picket_core::action::Reversibility;

pub(super) async fn run_suite<W: TestCluster, F: Future<Output = W>>(make: &impl Fn() -> F) {
    // A NetworkPolicy has no status.
    for remediation in sample_remediations()
        .into_iter()
        .filter(|one| *one != Remediation::Quarantine)
        .chain([containment::quarantine_pod()])
    {
        let world = seed_for_remediation(make().await, &remediation);
        let action = cart_action(remediation.clone());
        outcome_check_blocks_retried_write(&world, &action).await;
        let receipt = assert_write_lands_once(&world, &action, "act-2", 8).await;
        if remediation.kind().reversibility() != Reversibility::None {
            assert_write_lands_once(&world, &undo_of(&action, &receipt), "act-3", 9).await;
        }
    }
    other_changes_prevent_a_second_write(&seed_cluster(make().await)).await;
}

/// Returns the target as it is read before and after a status update.
async fn read_before_and_after_status_update<W: TestCluster>(
    world: &W,
    work: &Work,
) -> [TargetSnapshot; 2] {
    let before = executor(world).prepare(work).await.unwrap();
    set_field(
        world,
        &before.object,
        "/status/message",
        json!(before.resource_version),
    );
    let refreshed = executor(world).refresh(work, &before, 1).await.unwrap();
    [before, refreshed.expect("only the status has changed")]
}

async fn assert_write_lands_once<W: TestCluster>(
    world: &W,
    work: &Work,
    entry: &str,
    token: u64,
) -> Receipt {
    let (executor, claim) = (executor(world), signed_claim(entry, work, token));
    let [before, refreshed] = read_before_and_after_status_update(world, work).await;
    let receipt = executor.execute(&claim, &refreshed, NOW).await.unwrap();
    assert!(has_fields(
        &world.read(&before.object).unwrap(),
        &receipt.after
    ));
    for copy in [&before, &refreshed] {
        let late = executor.execute(&claim, copy, NOW).await;
        assert_matches!(late, Err(PortError::Conflict { .. }));
    }
    assert_eq!(executor.refresh(work, &before, 1).await, Ok(None));
    // After a crash, `prove` gets only the snapshot from before the claim, because the journal has
    // no later one.
    let proof = executor.prove_as(entry, work, token, &before).await;
    assert_landed(&proof, &receipt);
    receipt
}

async fn outcome_check_blocks_retried_write<W: TestCluster>(world: &W, work: &Work) {
    let (executor, claim) = (executor(world), signed_claim("act-1", work, 7));
    let [before, refreshed] = read_before_and_after_status_update(world, work).await;
    let proof = executor.prove_first(work, &before).await;
    assert_eq!(proof, Ok(ActionEffectStatus::Absence), "{work:?}");
    let late = executor.execute(&claim, &refreshed, NOW).await;
    assert_matches!(late, Err(PortError::Conflict { .. }));
    assert_eq!(executor.refresh(work, &before, 1).await, Ok(None));
}

async fn other_changes_prevent_a_second_write<W: TestCluster>(world: &W) {
    let rollback = cart_action(Remediation::Rollback { to_revision: 1 });
    let renewal = cart_action(renew_certificate("cart-tls"));
    for (work, pointer, values) in [
        (&renewal, "/status/revision", vec![json!(2)]),
        (&renewal, "/metadata/annotations/team", vec![json!("shop")]),
        (&rollback, "/spec/replicas", vec![json!(4), json!(3)]),
        (
            &rollback,
            "/metadata/labels/picket.dev~1managed",
            vec![json!("false")],
        ),
    ] {
        let before = executor(world).prepare(work).await.unwrap();
        for value in values {
            set_field(world, &before.object, pointer, value);
            let answer = executor(world).refresh(work, &before, 1).await;
            assert_eq!(answer, Ok(None), "{pointer}");
        }
    }
}
