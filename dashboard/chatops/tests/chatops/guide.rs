//! Checks docs/guides/chatops.md: its example settings are valid, and its list of metrics is correct.

use picket_chatops::settings::ChatOpsSettings;
use picket_chatops::slack::interaction::OPEN_ACTION_ID;
use std::collections::BTreeSet;
use std::path::Path;

const GUIDE: &str = include_str!("../../../../docs/guides/chatops.md");

#[test]
fn example_settings_are_valid() {
    let block = GUIDE
        .split("```yaml\n")
        .nth(1)
        .and_then(|rest| rest.split("```").next())
        .unwrap();
    let text = block.replace(
        "${TEAMS_WORKFLOW_URL}",
        "https://prod-1.logic.example/workflows/w",
    );
    let settings: ChatOpsSettings = serde_saphyr::from_str(&text).unwrap();
    assert_eq!(settings.find_problems("chatops"), []);
    assert_eq!(settings.slack.people.len(), 2);
}

#[test]
fn example_answer_settings_are_valid() {
    let guide = include_str!("../../../../docs/guides/alerts.md");
    let block = guide
        .split("```yaml\n")
        .find(|block| block.starts_with("answers:"))
        .and_then(|rest| rest.split("```").next())
        .unwrap();
    let text = format!(
        "slack: {{ bot_token_file: /run/secrets/slack-bot-token, channel: C012AB3CD }}\n{block}"
    );
    let settings: ChatOpsSettings = serde_saphyr::from_str(&text).unwrap();
    assert_eq!(settings.find_problems("chatops"), []);
    assert!(!settings.answers.is_off());
}

#[test]
fn manifest_names_interaction_route() {
    let manifest = GUIDE
        .split("```yaml\n")
        .nth(2)
        .and_then(|rest| rest.split("```").next())
        .unwrap();
    let manifest: serde_json::Value = serde_saphyr::from_str(manifest).unwrap();
    let url = manifest["settings"]["interactivity"]["request_url"]
        .as_str()
        .unwrap();
    assert!(url.ends_with("/slack/interactions"), "{url}");
    assert_eq!(
        manifest["oauth_config"]["scopes"]["bot"],
        serde_json::json!(["chat:write"])
    );
    // The link button must not approve or deny.
    assert_eq!(
        picket_chatops::slack::button::ButtonAction::from_action_id(OPEN_ACTION_ID),
        None
    );
}

fn append_source_files(folder: &Path, into: &mut String) {
    for entry in std::fs::read_dir(folder)
        .unwrap()
        .map(|e| e.unwrap().path())
    {
        if entry.is_dir() {
            append_source_files(&entry, into);
        } else {
            into.push_str(&std::fs::read_to_string(entry).unwrap());
        }
    }
}

fn metric_names(text: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
    let starts = text
        .match_indices("picket_chatops_")
        .map(|(at, _)| &text[at..]);
    starts
        .map(|rest| rest.chars().take_while(|c| is_name(*c)).collect())
        .collect()
}

#[test]
fn the_guide_names_every_metric_and_no_other() {
    let mut code = String::new();
    append_source_files(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
        &mut code,
    );
    assert!(!metric_names(&code).is_empty());
    assert_eq!(metric_names(&code), metric_names(GUIDE));
}
