//! Tests that a rollback through git keeps the values of variables and arguments out of the ledger.

use crate::repository::{TestRepository, cart_manifest, queued_entry};
use crate::routes::routed;
use picket_core::action::Remediation;
use picket_core::ports::RemediationExecutor as _;
use picket_executor_conformance::{assert_refused, cart_action, undo_of};
use picket_gitops::Route;
use serde_json::json;

/// Begins every planted value.
const PLANTED: &str = "k7Qz";
const ROLLBACK: Remediation = Remediation::Rollback { to_revision: 1 };

fn manifest(value: &str, arguments: &str, replicas: u32) -> String {
    let settings = format!(
        "        env:\n        - name: DB\n          value: {PLANTED}{value}\n{arguments}        resources:"
    );
    cart_manifest(2, replicas).replace("        resources:", &settings)
}

fn bad_manifest(replicas: u32) -> String {
    manifest("bad", "        args: [k7Qzadded]\n", replicas)
}

fn with_bad_release() -> TestRepository {
    let repository = TestRepository::new();
    for text in [manifest("good", "", 3), bad_manifest(3)] {
        repository.commit_cart(&text);
    }
    repository
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_takes_the_values_from_the_history_unless_someone_has_changed_them() {
    let (repository, rollback) = (with_bad_release(), cart_action(ROLLBACK));
    let receipt = repository.apply(1, &rollback).await;
    assert_eq!(repository.cart(), manifest("good", "", 3));
    assert!(receipt.is_masked());
    let undo = undo_of(&rollback, &receipt);

    let theirs = manifest("theirs", "", 3);
    repository.commit_cart(&theirs);
    let refusal = repository.executor().prepare(&undo).await;
    assert_refused(&refusal, "changed by another writer");
    let why = refusal.unwrap_err().to_string();

    let scaled = manifest("good", "", 4);
    repository.commit_cart(&scaled);
    let undone = repository.apply(2, &undo).await;
    assert_eq!(repository.cart(), bad_manifest(4));
    let sent = json!([receipt, why, undone]).to_string();
    assert!(!sent.contains(PLANTED), "{sent}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn preview_names_the_fields_and_covers_the_commit() {
    let (repository, work) = (with_bad_release(), cart_action(ROLLBACK));
    let container = json!({"containers": [{"image": "registry.local/proxy:1"}, {"image": "registry.local/cart:v2"}]});
    let live = json!({"spec": {"template": {"spec": container}}});
    let executor = routed(&repository, Route::Git, Ok(live));
    let entry = queued_entry(&work);
    let preview = executor.preview(&entry, "").await.unwrap();
    assert!(!json!(preview).to_string().contains(PLANTED), "{preview:?}");
    for line in ["  - name: DB\n", "+          value: (hidden)\n"] {
        assert!(preview.diff.contains(line), "{}", preview.diff);
    }
    assert!(executor.prepare(&work).await.unwrap().fits(Some(&preview)));

    // The lines of this rollback look the same, but have other values.
    for text in [manifest("other", "", 3), bad_manifest(3)] {
        repository.commit_cart(&text);
    }
    assert!(!executor.prepare(&work).await.unwrap().fits(Some(&preview)));
}
