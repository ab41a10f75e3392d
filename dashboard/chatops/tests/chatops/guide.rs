//! Checks docs/guides/chatops.md: its example settings are valid, and its list of metrics is correct.

use picket_chatops::settings::ChatOpsSettings;
use picket_chatops::slack::button::ButtonAction;
use picket_chatops::slack::interaction::OPEN_ACTION_ID;
use std::collections::BTreeSet;
use std::path::Path;

const GUIDE: &str = include_str!("../../../../docs/guides/chatops.md");

fn yaml_blocks(guide: &str) -> Vec<&str> {
    let blocks = guide.split("```yaml\n").skip(1);
    blocks.filter_map(|rest| rest.split("```").next()).collect()
}

fn valid_settings(text: &str) -> ChatOpsSettings {
    let settings: ChatOpsSettings = serde_saphyr::from_str(text).unwrap();
    assert_eq!(settings.find_problems("chatops"), []);
    settings
}

#[test]
fn example_settings_are_valid() {
    let url = "https://prod-1.logic.example/workflows/w";
    let text = yaml_blocks(GUIDE)[0].replace("${TEAMS_WORKFLOW_URL}", url);
    assert_eq!(valid_settings(&text).slack.people.len(), 2);
}

#[test]
fn example_answer_settings_are_valid() {
    let mut blocks = yaml_blocks(include_str!("../../../../docs/guides/alerts.md")).into_iter();
    let block = blocks.find(|block| block.starts_with("answers:")).unwrap();
    let slack = "slack: { bot_token_file: /run/secrets/slack-bot-token, channel: C012AB3CD }";
    let settings = valid_settings(&format!("{slack}\n{block}"));
    assert!(!settings.answers.is_off());
}

#[test]
fn manifest_names_interaction_route() {
    let manifest: serde_json::Value = serde_saphyr::from_str(yaml_blocks(GUIDE)[1]).unwrap();
    let url = manifest["settings"]["interactivity"]["request_url"]
        .as_str()
        .unwrap();
    assert!(url.ends_with("/slack/interactions"), "{url}");
    assert_eq!(
        manifest["oauth_config"]["scopes"]["bot"],
        serde_json::json!(["chat:write"])
    );
    // The link button must not approve or deny.
    assert_eq!(ButtonAction::from_action_id(OPEN_ACTION_ID), None);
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
    let files = picket_test_kit::files_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    let read = |file| std::fs::read_to_string(file).unwrap();
    let code: String = files.into_iter().map(read).collect();
    assert!(!metric_names(&code).is_empty());
    assert_eq!(metric_names(&code), metric_names(GUIDE));
}
