//! Tests `picket support-bundle`.

use picket_test_kit::{Launcher, Run as _, free_address};
use serde_json::{Value, json};

#[test]
fn describes_a_mesh_that_is_down_without_secrets() {
    let folder = Launcher::default();
    let unused = free_address();
    let config = json!({
        "orchestration": { "chatops": { "slack_webhook": format!("http://{unused}/hush") } },
        "store": { "url": format!("postgresql://kim:hush@{unused}/picket") },
        "mesh": {
            "nats_url": format!("nats://hush@{unused}"),
            "page_url": format!("http://{unused}/?k=hush"),
            "coordinators": { "1": unused },
        },
    });
    folder.write("picket.yaml", config.to_string());
    let mut command = folder.picket("support-bundle bundle.json");
    command.succeeds();
    command.fails("cannot be created");
    let text = folder.read("bundle.json");
    assert!(!text.contains("hush"), "{text}");
    let bundle: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        bundle["configuration"]["store"]["url"],
        format!("postgresql://{unused}")
    );
    assert_eq!(bundle["doctor"]["ok"], false);
    assert!(bundle["coordinator"]["error"].is_string() && bundle["incidents"]["error"].is_string());
}
