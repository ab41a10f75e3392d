//! Tests the recognition of Jobs that are release hooks or migrations.

use crate::{Inventory, Kind};
use picket_core::time::Timestamp;
use serde_json::json;

#[test]
fn finds_the_newest_hook_or_migration() {
    let mut inventory = Inventory::default();
    let scheduled = json!([{"kind": "CronJob", "name": "migrate", "controller": true}]);
    let annotated = |key: &str, value: &str| json!({"annotations": { key: value }});
    for (age_s, name, mut metadata, expected) in [
        (60, "report", json!({}), None),
        (
            50,
            "migrate-1",
            json!({ "ownerReferences": scheduled }),
            None,
        ),
        (40, "smoke", annotated("helm.sh/hook", "test"), None),
        (30, "db-migration", json!({}), Some("db-migration")),
        (20, "b", annotated("helm.sh/hook", "pre-upgrade"), Some("b")),
        (
            10,
            "a",
            annotated("argocd.argoproj.io/hook", "PreSync"),
            Some("a"),
        ),
    ] {
        metadata["namespace"] = json!("shop");
        metadata["name"] = json!(name);
        metadata["creationTimestamp"] = json!(Timestamp((100 - age_s) * 1000).to_rfc3339());
        inventory.put(Kind::Job, &json!({ "metadata": metadata }));
        let jobs = inventory.release_jobs();
        assert_eq!(jobs.get("shop").map(|job| job.name.as_str()), expected);
    }
}
