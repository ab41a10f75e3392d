//! Tests `picket support-bundle`.

use crate::run::{assert_fails, free_port, picket, run_successfully};
use serde_json::{Value, json};

#[test]
fn describes_a_mesh_that_is_down_without_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let unused = format!("127.0.0.1:{}", free_port());
    let config = json!({
        "orchestration": { "chatops": { "slack_webhook": format!("http://{unused}/hush") } },
        "store": { "url": format!("postgresql://kim:hush@{unused}/picket") },
        "mesh": {
            "nats_url": format!("nats://hush@{unused}"),
            "page_url": format!("http://{unused}/?k=hush"),
            "coordinators": { "1": unused },
        },
    });
    std::fs::write(folder.path().join("picket.yaml"), config.to_string()).unwrap();
    let mut command = picket();
    command
        .current_dir(&folder)
        .args(["support-bundle", "bundle.json", "--config", "picket.yaml"]);
    run_successfully(&mut command);
    assert_fails(&mut command, "cannot be created");
    let text = std::fs::read_to_string(folder.path().join("bundle.json")).unwrap();
    assert!(!text.contains("hush"), "{text}");
    let bundle: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        bundle["configuration"]["store"]["url"],
        format!("postgresql://{unused}")
    );
    assert_eq!(bundle["doctor"]["ok"], false);
    assert!(bundle["coordinator"]["error"].is_string() && bundle["incidents"]["error"].is_string());
}
