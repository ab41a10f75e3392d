//! Only telemetry shows the harm of a change that needs a restore.

use super::*;
use picket_core::action::RemediationKind;
use picket_core::approval::ApprovalReason;
use picket_core::revert::BAD_CHANGE;
use picket_core::revisions::{ReleaseJob, RollbackRisk};
use serde_json::json;

/// The pods of `pricing` have failed requests since their template was changed at second 590.
fn failing_since_change(now: i64) -> IncidentScene {
    let object = json!({"kind": "Deployment", "namespace": "shop", "name": "pricing", "uid": "1"});
    let path = ["spec", "template", "spec", "dnsPolicy"].map(|key| json!({"key": key}));
    let (good, bad) = (
        json!({"json": "\"ClusterFirst\""}),
        json!({"json": "\"Default\""}),
    );
    let at = timestamp_at_second(590);
    let failure = json!({"since": timestamp_at_second(600), "suspects": [{
        "change": {
            "object": object, "change_type": "edited", "at": at,
            "fields": [{"path": path, "before": good, "after": bad}],
        },
        "workload": service_id("pricing"),
        "why": "it was deleted and created again",
        "way_back": {"restore": [{
            "object": object, "operation": "patch", "good_until": at,
            "edits": [{"path": path, "from": bad, "to": {"earlier": {"value": good}}}],
        }]},
    }]});
    IncidentScene::new(now)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 600)
        .with_lasting_harm()
        .with_rollout("pricing", 590)
        .edit_readings("pricing", |known| {
            known.failure = serde_json::from_value(failure).unwrap();
        })
}

#[test]
fn a_restore_goes_before_the_rollback_of_a_bad_deployment() {
    failing_since_change(620).assert_waits("may settle");
    let verdict = failing_since_change(650).diagnose().verdict;
    let (cause, action) = verdict.remedy().unwrap();
    assert_eq!(
        (cause, action.kind()),
        (BAD_CHANGE, RemediationKind::Change)
    );
    assert_eq!(verdict.approval_reasons(), [ApprovalReason::UnprovenChange]);
}

#[test]
fn the_approver_of_a_restore_learns_of_a_migration() {
    let name = "migrate".to_owned();
    let scene = failing_since_change(650).edit_readings("pricing", |known| {
        let history = &mut known.circumstances.history;
        history.revisions = vec![revision(1, "new", 590)];
        history.release_job = Some(ReleaseJob {
            name: name.clone(),
            created: timestamp_at_second(580),
        });
    });
    let risk = RollbackRisk::Job { name };
    let verdict = scene.diagnose().verdict;
    let reasons = verdict.approval_reasons();
    assert!(
        reasons.contains(&ApprovalReason::Rollback { risk }),
        "{verdict:?}"
    );
}
