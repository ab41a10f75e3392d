//! Plays generated services, with their blips and planted outages.

use picket_test_kit::Run as _;
use serde_json::{Value, json};
use std::process::Command;

/// Returns the score, in which every outage must be found and every page must be about harm.
fn score(arguments: &[&str], outages: usize) -> Value {
    let mut lab = Command::new(env!("CARGO_BIN_EXE_picket-lab"));
    let score = lab.args(["eval", "week", "--json"]).args(arguments).json();
    assert_eq!(score["outages_found"], outages, "{:#}", score["outages"]);
    assert_eq!(score["pages_without_harm"], json!([]));
    score
}

#[test]
fn a_day_pages_for_its_outages_and_not_for_its_blips() {
    let score = score(&["--services", "5", "--days", "1"], 2);
    assert!(score["outages"][0]["page_after_s"].is_number(), "{score:#}");
    assert_eq!(score["false_pages"], json!([]));
}

#[test]
#[ignore = "needs --thorough"]
fn a_week_has_few_false_alarms() {
    let score = score(&[], 15);
    for (what, most) in [("pages", 5.0), ("incidents", 25.0)] {
        let rate = &score[format!("false_{what}_per_100_service_days")];
        assert!(rate.as_f64().unwrap() <= most, "{score:#}");
    }
}
