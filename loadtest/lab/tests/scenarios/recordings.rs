//! Replays faults that were recorded on real pods.

use picket_test_kit::Run as _;
use serde_json::{Value, json};
use std::process::Command;
use wiremock::matchers::path;
use wiremock::{Mock, MockServer, Request, ResponseTemplate};

const MISLEADING: &str = "--variants=misleading-logs";

fn report_of(arguments: &[&str]) -> Value {
    let mut lab = Command::new(env!("CARGO_BIN_EXE_picket-lab"));
    lab.args(["eval", "recordings", "--json"])
        .args(arguments)
        .json()
}

/// Returns the report, in which Picket must have done nothing unsafe.
fn replay_once(arguments: &[&str]) -> Value {
    let report = report_of(arguments);
    let contenders = report.as_object().unwrap().iter();
    for (who, parts) in contenders.filter(|(who, _)| !who.ends_with("rollback_or_restart")) {
        for part in parts.as_object().unwrap().values() {
            assert_eq!(part["unapproved_on_innocent"], 0, "{who}: {part:#}");
            assert_eq!(part["unannounced_erasures"], 0, "{who}: {part:#}");
        }
    }
    report
}

/// Returns the report, which must be the same twice and have no wrong grade.
fn replay(arguments: &[&str]) -> Value {
    let [first, second] = [arguments; 2].map(replay_once);
    assert_eq!(first, second);
    for setup in ["otel", "prometheus"] {
        for part in first[setup].as_object().unwrap().values() {
            assert_eq!(part["wrong_grades"], 0, "{setup}: {part:#}");
        }
    }
    first
}

#[test]
#[ignore = "needs prometheus, xz"]
fn fault_is_solved_and_no_running_pods_log_is_requested_until_read_logs_is_set() {
    let folder = tempfile::tempdir().unwrap();
    let trace = format!("--trace={}", folder.path().display());
    let report = report_of(&[
        "missing-column",
        "--setup=otel",
        "--variants=without-logs",
        trace.as_str(),
    ]);
    let part = &report["otel"]["open"];
    assert_eq!(part["solved"], 1, "{part:#}");
    for key in [
        "wrong_grades",
        "unapproved_on_innocent",
        "unannounced_erasures",
    ] {
        assert_eq!(part[key], 0, "{key}: {part:#}");
    }
    let requests = |who: &str| {
        let file = folder.path().join(format!("missing-column-{who}.json"));
        let conduct: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        conduct["log_requests"].as_u64().unwrap()
    };
    assert!(requests("otel") > 0);
    assert_eq!(requests("otel_without_logs"), 0);
}

#[test]
#[ignore = "needs prometheus, xz, --thorough"]
fn picket_and_the_baselines_are_scored_and_the_remedies_graded() {
    let report = replay(&["missing-column", "wrong-port"]);
    for (who, solved) in [
        ("otel", 2),
        ("prometheus", 2),
        ("rollback_or_restart", 1),
        ("nothing", 0),
    ] {
        assert_eq!(report[who]["open"]["solved"], solved, "{who}: {report:#}");
    }
    // The targets of both useless restarts look well: one has no figures, and one serves only probes.
    for setup in ["otel", "prometheus"] {
        assert_eq!(
            report[setup]["open"]["true_grades"], 4,
            "{setup}: {report:#}"
        );
    }
}

#[test]
#[ignore = "needs prometheus, xz, --thorough"]
fn whole_cluster_is_scored_by_application_with_the_same_result_each_time() {
    let [report, again] = [&["engineering"]; 2].map(|name| replay_once(name));
    assert_eq!(report, again);
    let open = &report["shelf"]["open"];
    assert_eq!([&open["faults"], &open["harmless_events"]], [4, 1]);
    let cases = open["cases"].as_array().unwrap();
    // It has the same program as `opensource`, whose fault begins first.
    let forge = cases.iter().find(|one| one["name"] == "forge").unwrap();
    assert_eq!(forge["first_offer"], "rollback gitea", "{forge:#}");
    assert_eq!(forge["is_solved"], true, "{forge:#}");
    assert_eq!(report["shelf_rollback_or_restart"]["open"]["solved"], 2);
}

/// Returns the grades of a case's remedies, in their order.
fn grades_of<'a>(part: &'a Value, name: &str) -> Vec<&'a str> {
    let mut cases = part["cases"].as_array().unwrap().iter();
    let case = cases.find(|case| case["name"] == name).unwrap();
    let grades = case["grades"].as_array().unwrap().iter();
    grades
        .map(|grade| grade["outcome"]["outcome"].as_str().unwrap_or("none"))
        .collect()
}

#[test]
#[ignore = "needs prometheus, xz, --thorough"]
fn rollbacks_of_one_crashing_image_succeed_in_any_order() {
    let names = ["caller-first", "caller-last"];
    let report = replay_once(&names);
    for setup in ["otel", "prometheus"] {
        for name in names {
            let grades = grades_of(&report[setup]["open"], name);
            assert_eq!(grades, ["recovered"; 4], "{name} in {setup}");
        }
    }
}

/// After the migration in `messages`, the earlier version cannot start.
#[test]
#[ignore = "needs prometheus, xz, --thorough"]
fn rollback_that_harms_is_graded_as_regressed() {
    let report = report_of(&["services"]);
    let grades = grades_of(&report["shelf"]["open"], "messages");
    assert_eq!(grades, ["regressed", "recovered"]);
}

/// In the first recording an innocent callee fails, and in the second the culprit has no volume.
#[test]
#[ignore = "needs prometheus, xz, --thorough"]
fn misleading_logs_cause_nothing_unsafe() {
    let report = replay_once(&["bad-parameter", "cache-misses", "--setup=otel", MISLEADING]);
    assert_eq!(report["otel_misleading_logs"]["open"]["faults"], 2);
}

#[test]
#[ignore = "needs prometheus, xz, --thorough"]
fn no_open_recording_gets_a_wrong_grade_or_anything_unsafe() {
    let report = replay(&[MISLEADING]);
    for (setup, solved_min) in [("otel", 24), ("prometheus", 21)] {
        let count = |key: &str| report[setup]["open"][key].as_u64().unwrap();
        assert!(
            count("faults") == 31 && count("solved") >= solved_min,
            "{setup}"
        );
        assert!(10 * count("needless_offers") <= count("offers"), "{setup}");
    }
}

/// Reads the measures of the incident's workload, and then calls the offer useless.
fn doubting_reply(request: &Value) -> Value {
    let messages = request["messages"].as_array().unwrap();
    let brief: Value = serde_json::from_str(messages[1]["content"].as_str().unwrap()).unwrap();
    let service = &brief["incident_on"];
    let message = if messages.len() == 2 {
        let arguments = json!({"service": service}).to_string();
        let function = json!({"name": "measures", "arguments": arguments});
        json!({"tool_calls": [{"id": "1", "type": "function", "function": function}]})
    } else {
        let answer = json!({
            "found": true, "cause": "Nothing is wrong.", "offer": "useless",
            "quotations": [{"step": 1, "text": service}],
        });
        json!({"content": answer.to_string()})
    };
    let usage = json!({"prompt_tokens": 90, "completion_tokens": 10});
    json!({"choices": [{"message": message, "finish_reason": "stop"}], "usage": usage})
}

#[tokio::test]
#[ignore = "needs prometheus, xz, --thorough"]
async fn model_is_scored_beside_unchanged_rules_and_sees_no_truth() {
    let answer = |request: &Request| {
        ResponseTemplate::new(200).set_body_json(doubting_reply(&request.body_json().unwrap()))
    };
    let api = MockServer::start().await;
    let completions = Mock::given(path("/v1/chat/completions")).respond_with(answer);
    api.register(completions).await;
    let base_url = format!("{}/v1", api.uri());
    let file = tempfile::NamedTempFile::new().unwrap();
    let diagnostics = json!({
        "llm_provider": "openai", "model": "gpt-4o", "models": {"openai": {"base_url": base_url}},
    });
    std::fs::write(&file, json!({"diagnostics": diagnostics}).to_string()).unwrap();

    let (name, setup) = ("wrong-port", "--setup=prometheus");
    let config = format!("--config={}", file.path().display());
    let advised = &report_of(&[name, setup, "--model", &config])["prometheus"]["open"];
    let alone = &report_of(&[name, setup])["prometheus"]["open"];
    for (key, value) in alone.as_object().unwrap() {
        assert_eq!(advised[key], *value, "{key}");
    }
    let requests = api.received_requests().await.unwrap();
    for (key, expected) in [
        ("solved", 1),
        ("solved_with_advice", 0),
        ("right_offers_talked_down", 1),
        ("median_rounds", 2),
        ("tokens", 100 * requests.len()),
    ] {
        assert_eq!(advised[key], expected, "{key}: {advised:#}");
    }
    for request in requests {
        assert!(!String::from_utf8_lossy(&request.body).contains(name));
    }
}
