//! Checks with `amtool` that the route in docs/guides/alerts.md takes no alert from any receiver.

use serde_json::Value;
use std::process::Command;

const GUIDE: &str = include_str!("../../../../docs/guides/alerts.md");

const ONLY_A_DEFAULT: &str = "
route: { receiver: oncall }
receivers: [{ name: oncall }]
";

/// Discards `Watchdog` as kube-prometheus-stack does. An alert that matches only the route with
/// `continue` does not reach the default receiver, and must not begin to.
const WITH_CHILDREN: &str = r#"
route:
  receiver: oncall
  group_by: [namespace]
  routes:
    - { receiver: "null", matchers: ['alertname = "Watchdog"'] }
    - { receiver: tickets, matchers: ['team = "data"'], continue: true }
    - matchers: ['namespace = "pay"']
      routes: [{ receiver: pay-pager, matchers: ['severity = "critical"'] }]
receivers: [{ name: oncall }, { name: "null" }, { name: tickets }, { name: pay-pager }]
"#;

/// The labels of an alert, and its receivers under [`WITH_CHILDREN`].
const ALERTS: [(&str, &str); 6] = [
    ("severity=critical namespace=shop", "oncall"),
    ("alertname=Watchdog", "null"),
    ("team=data", "tickets"),
    ("severity=warning namespace=pay", "oncall"),
    ("severity=critical namespace=pay", "pay-pager"),
    (
        "severity=critical namespace=pay team=data",
        "tickets,pay-pager",
    ),
];

/// Changes a configuration as the guide says.
fn follow_guide(mut config: Value) -> Value {
    let (_, section) = GUIDE.split_once("## Alertmanager").unwrap();
    let (_, block) = section.split_once("```yaml\n").unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let snippet: Value = serde_saphyr::from_str(block).unwrap();

    let mut routes = snippet["route"]["routes"].clone();
    if let Some(existing) = config["route"].get("routes") {
        routes[1]["routes"] = existing.clone();
    }
    config["route"]["routes"] = routes;
    let receivers = config["receivers"].as_array_mut().unwrap();
    receivers.extend_from_slice(snippet["receivers"].as_array().unwrap());
    config
}

/// Returns the receivers of an alert, separated by commas.
fn receivers_of(config: &Value, labels: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, config.to_string()).unwrap();
    let output = Command::new("amtool")
        .args(["config", "routes", "test", "--config.file"])
        .arg(file.path())
        .args(labels.split(' '))
        .output()
        .expect("Debian's prometheus-alertmanager is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[test]
#[ignore = "needs alertmanager"]
fn every_alert_reaches_picket_and_the_same_receivers_as_before() {
    for (labels, with_children) in ALERTS {
        for (text, expected) in [(ONLY_A_DEFAULT, "oncall"), (WITH_CHILDREN, with_children)] {
            let before: Value = serde_saphyr::from_str(text).unwrap();
            assert_eq!(receivers_of(&before, labels), expected, "{labels}");
            let after = receivers_of(&follow_guide(before), labels);
            assert_eq!(after, format!("picket,{expected}"), "{labels}");
        }
    }
}
