//! Tests how GitOps tools, update strategies and node drains affect a proposal.

use super::*;
use picket_core::owner::ManagingTool;
use picket_core::workload::{NodeDrain, UpdateHold};
use serde_json::json;

fn bad_release_scene() -> IncidentScene {
    IncidentScene::new(1000)
        .with_rollout("cart", 850)
        .with_symptom("cart", Symptom::CrashLoop, 870)
}

fn memory_leak_scene() -> IncidentScene {
    IncidentScene::new(1000).with_rising_memory("cart", 400)
}

#[track_caller]
fn assert_proposal(scene: &IncidentScene, proposes: bool, text: &str) {
    let found = scene.diagnose();
    assert!(found.verdict.certain_cause().is_some(), "{found:#?}");
    assert_eq!(found.verdict.remedy().is_some(), proposes, "{found:#?}");
    assert_says(&found, text);
}

fn managed_by(scene: IncidentScene, tool: ManagingTool) -> IncidentScene {
    scene.edit_readings("cart", |r| r.circumstances.owner = Some(tool))
}

fn helm() -> ManagingTool {
    ManagingTool::Helm {
        release: "shop".into(),
        namespace: None,
    }
}

#[test]
fn proposal_warns_that_a_helm_upgrade_will_revert_it() {
    let release = managed_by(bad_release_scene(), helm());
    assert_proposal(&release, true, "The next Helm upgrade reverts it");
    let restart = managed_by(memory_leak_scene(), helm()).diagnose();
    assert!(restart.sentence.ends_with("restart east/shop/cart."));
}

#[test]
fn rollback_says_what_the_next_apply_keeps() {
    let (old, new) = (json!({"json": "\"a\""}), json!({"json": "\"b\""}));
    for (before, warning) in [
        (new, "The next `kubectl apply` reverts it."),
        (
            json!("absent"),
            "keeps restored fields that the manifest lacks",
        ),
    ] {
        let field = json!({"path": [{"key": "subdomain"}], "before": before, "after": old});
        let scene = bad_release_scene().edit_readings("cart", |readings| {
            let fields = vec![serde_json::from_value(field.clone()).unwrap()];
            readings.circumstances.history.rollbacks = vec![(3, fields)];
            readings.circumstances.owner = Some(ManagingTool::Kubectl);
        });
        assert_proposal(&scene, true, warning);
    }
}

#[test]
fn offers_nothing_that_an_operator_would_overwrite() {
    let operator = ManagingTool::Operator {
        kind: "Shop".into(),
        name: "main".into(),
        api_version: None,
    };
    let release = managed_by(bad_release_scene(), operator.clone());
    assert_proposal(
        &release,
        false,
        "set the pod template through the Shop main",
    );
    let warning = "The operator of the Shop main may cancel the restart";
    assert_proposal(&managed_by(memory_leak_scene(), operator), true, warning);
}

#[test]
fn restart_waits_for_a_recent_drain_and_rollback_does_not() {
    let drained = |scene: IncidentScene, since| {
        scene.edit_readings("cart", |readings| {
            readings.circumstances.drain = Some(NodeDrain {
                node: "n1".into(),
                since: timestamp_at_second(since),
            });
        })
    };
    let leak = drained(memory_leak_scene(), 900);
    assert_proposal(&leak, false, "node n1 is being drained");
    assert_proposal(&drained(memory_leak_scene(), -1000), true, "restart");
    assert_proposal(&drained(bad_release_scene(), 900), true, "revision 3");
}

#[test]
fn suggests_kubectl_delete_for_pod_that_blocks_rollout() {
    for (scene, proposes) in [(bad_release_scene(), true), (memory_leak_scene(), false)] {
        let scene = scene.edit_readings("cart", |r| {
            r.circumstances.blocking_pod = Some("cart-2".into())
        });
        assert_proposal(&scene, proposes, "kubectl -n shop delete pod cart-2");
    }
}

#[test]
fn proposes_no_change_that_the_update_strategy_would_block() {
    use UpdateHold::{OnDelete, Partition};
    for (scene, hold, proposes, text) in [
        (bad_release_scene(), OnDelete, false, "OnDelete"),
        (memory_leak_scene(), Partition(2), false, "partition"),
        (bad_release_scene(), Partition(2), true, "revision 3"),
    ] {
        let held = scene.edit_readings("cart", |r| r.circumstances.update_hold = Some(hold));
        assert_proposal(&held, proposes, text);
    }
}

/// Revision 4 fails, and only revision 2 was healthy.
fn two_bad_releases_scene() -> IncidentScene {
    let revision = |number: i64| revision(number, &number.to_string(), number);
    bad_release_scene().edit_readings("cart", |r| {
        r.circumstances.history.revisions = [4, 3, 2].map(revision).into();
        r.circumstances.history.healthy = vec![revision(2).template];
    })
}

#[test]
fn rolls_back_past_two_bad_releases_to_the_healthy_one() {
    let sentence = two_bad_releases_scene().diagnose().sentence;
    assert!(sentence.ends_with("back to revision 2."), "{sentence}");
}

#[test]
fn does_not_restore_the_release_that_it_rolled_back() {
    let what = "roll east/shop/cart back to revision 2";
    let claimed =
        two_bad_releases_scene().with_change("cart", ChangeKind::PicketRollback, 980, what);
    assert_proposal(&claimed, true, "back to revision 2");
    let applied = claimed.edit_readings("cart", |r| {
        let revisions = &mut r.circumstances.history.revisions;
        revisions.rotate_right(1);
        revisions[0].number = 5;
        r.revision = Some((5, 4));
    });
    assert_proposal(&applied, false, "already been rolled back");
}

#[test]
fn rollback_says_why_it_needs_approval() {
    let no_record = "needs approval: Picket has not watched revision 3 run well";
    assert_proposal(&bad_release_scene(), true, no_record);
    let chart = two_bad_releases_scene().edit_readings("cart", |r| {
        r.circumstances.history.is_from_chart = true;
    });
    assert_proposal(&chart, true, "reverting the release in git");
    let helm = managed_by(chart, helm());
    assert_proposal(&helm, true, "needs approval");
    assert_proposal(&helm, true, "`helm rollback`");
}

#[test]
fn proposes_no_action_for_openshift_deployment_config() {
    let config = "DeploymentConfig/cart";
    let scene = IncidentScene::new(1000)
        .with_rollout(config, 850)
        .with_symptom(config, Symptom::CrashLoop, 870);
    assert_proposal(&scene, false, "does not modify OpenShift DeploymentConfigs");
}
