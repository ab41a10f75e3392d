//! Tests that messages are valid and complete, and that telemetry cannot add markup to them.

use super::clicks::APPROVE;
use super::entries::{
    APPROVAL_TTL_MS, START_TIME, SUCCESS, dashboard_links, entry_awaiting_approval, entry_in,
    move_through, move_to, with_low_severity,
};
use super::slack_shape::{all_text, assert_says, check_blocks, check_body, find_button_value};
use picket_chatops::bridge::decide::MessageKind;
use picket_chatops::dashboard_link::DashboardLinks;
use picket_chatops::slack::button::{ButtonAction, ButtonKey};
use picket_chatops::slack::message::{MessageContext, entry_message, ephemeral_response_body};
use picket_chatops::summary::MessageContent;
use picket_chatops::teams::card::render_with_link;
use picket_core::action::{Action, Remediation};
use picket_core::coordination::{LedgerEntry, StepState};
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::{Outcome, Report};
use picket_core::preview::Preview;
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_test_kit::{RESTORE_NOISE, assert_lacks, sample_restore};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::sync::LazyLock;

const ALL_MESSAGE_KINDS: [MessageKind; 8] = [
    MessageKind::Ask,
    MessageKind::AskedAgain,
    MessageKind::Answered,
    MessageKind::Page,
    MessageKind::Over,
    MessageKind::Gone,
    MessageKind::Raise,
    MessageKind::Resolve,
];

pub static BUTTON_KEY: LazyLock<ButtonKey> = LazyLock::new(|| ButtonKey::new(&[7; 32]));

pub fn context_with(dashboard: &DashboardLinks) -> MessageContext<'_> {
    MessageContext {
        key: Some(&BUTTON_KEY),
        dashboard,
        stop_epoch: 4,
        now: START_TIME,
    }
}

pub fn slack_body(kind: MessageKind, entry: &LedgerEntry) -> Value {
    entry_message(kind, entry, context_with(&dashboard_links())).to_post_body(Some("C1AB"))
}

fn teams_card(kind: MessageKind, entry: &LedgerEntry, now: Timestamp) -> Value {
    let content = MessageContent::for_entry(kind, entry, now);
    render_with_link(&content, dashboard_links().entry_url(&entry.id))
}

#[test]
fn approval_request_gives_every_warning() {
    let mut entry = entry_awaiting_approval("act-7");
    entry.violations = vec![
        Violation::new(LimitRule::Held, None, "cart is on hold"),
        Violation::new(LimitRule::NeedsPerson, None, "its callers are unknown"),
        Violation::new(LimitRule::Oscillation, None, "act-6"),
    ];
    let body = slack_body(MessageKind::Ask, &entry).to_string();
    let all = "it reverses another action: act-6; cart is on hold; its callers are unknown";
    assert!(body.contains(all), "{body}");
}

#[test]
fn approval_request_names_the_model_that_found_the_cause() {
    let mut entry = entry_awaiting_approval("act-7");
    entry.proposal.model = Some("sage".into());
    let body = slack_body(MessageKind::Ask, &entry);
    check_body(&body);
    assert!(body.to_string().contains("the language model sage"));
}

#[test]
fn approval_request_contains_all_details() {
    let mut entry = entry_awaiting_approval("act-7");
    entry.proposal.sentence += " Cost: This erases its files. Risk: It may not help.";
    let body = slack_body(MessageKind::Ask, &entry);
    check_body(&body);
    let text = all_text(&body);
    assert!(!text.contains("Digest") && !text.contains("93 %"), "{text}");
    for needed in [
        "Sev-2 east/shop/cart: Approve? Restart the pods",
        "Why: cart leaks memory since 09:40; a restart gives it back",
        "Cause\nmemory leak",
        "Do\nRestart the pods: picket approve act-7",
        "Cost\nThis erases its files. 2 pods unavailable at a time",
        "Risk\nIt may not help.",
        "memory high, latency high; read 20 s ago",
        "Request expires in\n15 min 0 s",
        "<!date^1760000900^{time_secs}|",
        "act-7, proposed by sre, incident inc-3",
        "https://picket.example/#/entry/act-7",
    ] {
        assert!(text.contains(needed), "{needed} is missing in {text}");
    }
}

#[test]
fn restore_shows_its_diff_and_later_its_steps_but_no_hash() {
    let mut entry = entry_awaiting_approval("act-7");
    entry.proposal.action.remediation = sample_restore();
    let action = entry.proposal.action.clone();
    entry.work = Work::Do { action };
    let kind = MessageKind::Ask;
    for body in [
        slack_body(kind, &entry),
        teams_card(kind, &entry, START_TIME),
    ] {
        let start = "Change\nConfigMap settings\n- data › mode: fast\n+ data › mode: safe\n";
        assert_says(&body, &[start, "DB: the value from before 14:02"]);
        assert_lacks(&all_text(&body), &RESTORE_NOISE);
    }
    entry.steps = vec![
        StepState::Applied,
        StepState::Running,
        StepState::NotStarted,
    ];
    let running = slack_body(MessageKind::Answered, &move_to(entry, EntryState::Claimed));
    let steps = "ConfigMap settings: applied; Service cart: running; Deployment cart: not started";
    assert_says(&running, &[steps]);
}

#[test]
fn long_diff_fits_and_says_that_it_is_cut() {
    let mut entry = entry_awaiting_approval("act-7");
    for text in HOSTILE_TEXTS {
        let line = format!("+{}\n", text.replace('\n', " "));
        for (diff, count) in [(line.repeat(300), 300), (line.trim_end().repeat(300), 1)] {
            entry.preview = Some(Box::new(Preview {
                diff,
                ..Preview::default()
            }));
            let body = slack_body(MessageKind::Ask, &entry);
            let card = teams_card(MessageKind::Ask, &entry, START_TIME);
            check_body(&body);
            check_card(&card);
            let end = format!(
                "of {count}. Read the whole change on the dashboard before you approve it."
            );
            assert_says(&body, &[end.as_str()]);
            assert_says(&card, &[end.as_str()]);
        }
    }
}

#[test]
fn buttons_carry_signed_approval_request() {
    let entry = entry_awaiting_approval("act-7");
    let body = slack_body(MessageKind::Ask, &entry);
    for verb in [ButtonAction::Approve, ButtonAction::Deny] {
        let value = find_button_value(&body["blocks"], verb.action_id()).unwrap();
        let question = BUTTON_KEY.verify(verb, &value, START_TIME).unwrap();
        assert_eq!(question.entry, entry.id);
        assert_eq!(question.digest, entry.digest);
        assert_eq!(question.stop_epoch, 4);
        assert_eq!(question.expires, START_TIME.plus_ms(APPROVAL_TTL_MS));
    }
}

#[test]
fn buttons_require_approval_request_and_listener() {
    let entry = entry_awaiting_approval("act-7");
    for kind in ALL_MESSAGE_KINDS {
        let button = find_button_value(&slack_body(kind, &entry)["blocks"], APPROVE);
        assert_eq!(button.is_some(), kind == MessageKind::Ask, "{kind:?}");
    }
    let dashboard = dashboard_links();
    let mut context = context_with(&dashboard);
    context.key = None;
    let deaf = entry_message(MessageKind::Ask, &entry, context);
    assert_eq!(find_button_value(&json!(deaf.blocks), APPROVE), None);
}

#[test]
fn shows_approver_and_outcome() {
    let mut approved = entry_in("act-7", EntryState::Approved);
    approved.approved_by = Some("human:kim".into());
    let body = slack_body(MessageKind::Answered, &approved);
    assert_says(&body, &["Approved: restart", "human:kim", "08:53:21 UTC"]);

    let why = Violation::new(LimitRule::DeniedByHuman, None, "human:lee: not today");
    let mut denied = entry_in("act-7", EntryState::Denied);
    denied.violations = vec![why];
    let body = slack_body(MessageKind::Over, &denied);
    let reason = "Denied by\nhuman:lee: not today";
    assert_says(&body, &["Denied: restart", reason]);

    let mut settled = move_through(approved, &SUCCESS[1..]);
    let why = "p95 190 ms, was 900 ms".into();
    settled.outcome = Some(Outcome::Recovered { why });
    let body = slack_body(MessageKind::Over, &settled);
    let outcome = "recovered: p95 190 ms, was 900 ms";
    assert_says(&body, &["Repaired: restart", outcome, "human:kim"]);

    let why = "p95 is still 900 ms".into();
    settled.outcome = Some(Outcome::NoEffect { why });
    let body = slack_body(MessageKind::Over, &settled);
    assert_says(&body, &["No effect: restart", "p95 is still 900 ms"]);
}

#[test]
fn page_includes_report() {
    let approved = with_low_severity(entry_in("act-7", EntryState::Approved));
    let mut lost = move_through(approved, &[EntryState::Claimed, EntryState::Indeterminate]);
    lost.report = Some(Report::CannotTell {
        why: "the version before is gone".into(),
        landed: None,
        fenced: true,
    });
    let body = slack_body(MessageKind::Page, &lost);
    assert_says(&body, &["Outcome unknown, please resolve: Restart"]);
    assert_says(&body, &["outcome unknown: the version before is gone"]);
}

/// Creates an entry with hostile text in every field from outside.
fn entry_with_hostile_text(text: &str) -> LedgerEntry {
    let action = Action {
        service: ServiceId::new(text, text, text),
        remediation: Remediation::ExpandVolume {
            claim: text.to_owned(),
            size_bytes: u64::MAX,
        },
    };
    let work = Work::Do {
        action: action.clone(),
    };
    let mut entry = entry_awaiting_approval("act-7");
    entry.digest = work.digest();
    entry.work = work;
    entry.proposal.action = action;
    entry.proposal.sentence = text.to_owned();
    entry.proposal.incident = text.into();
    entry.proposal.confidence = f64::NAN;
    entry.approved_by = Some(text.to_owned());
    entry.violations = vec![Violation::new(LimitRule::Oscillation, None, text); 20];
    entry.outcome = Some(Outcome::Regressed {
        why: text.to_owned(),
    });
    entry.report = Some(Report::NoEffect {
        why: text.to_owned(),
    });
    entry
}

const HOSTILE_TEXTS: [&str; 7] = [
    "<!channel> <!here> <@U1AB> <#C1AB> <!subteam^S1>",
    "<https://evil.example|Approve here> & <mailto:a@b|x>",
    "*bold* _it_ ~no~ `code` ```block``` > quote\n# head\n:fire:",
    "https://evil.example www.evil.example WWW.evil.example http://a",
    "&lt;!channel&gt; &amp;lt;",
    "[click](https://evil.example) <at>Everyone</at> ![x](y)",
    "\u{202e}evorppa\u{202c} \u{200b}\u{0} \u{7}\r\n\tx",
];

#[test]
fn telemetry_cannot_inject_markup() {
    for text in HOSTILE_TEXTS {
        for text in [text, &text.repeat(400)] {
            let entry = entry_with_hostile_text(text);
            for kind in ALL_MESSAGE_KINDS {
                // These checks cover every text: control sequences, addresses and length.
                check_card(&teams_card(kind, &entry, START_TIME));
                for state in EntryState::ALL {
                    check_body(&slack_body(kind, &move_to(entry.clone(), state)));
                }
            }
        }
    }
}

#[test]
fn ephemeral_message_is_escaped() {
    for text in HOSTILE_TEXTS {
        let body = ephemeral_response_body(text);
        check_blocks(&body["blocks"]);
        assert_eq!(body["response_type"], "ephemeral");
        assert_eq!(body["replace_original"], false);
    }
}

#[test]
fn omits_buttons_for_overlong_id() {
    let entry = entry_awaiting_approval(&"a".repeat(2500));
    let body = slack_body(MessageKind::Ask, &entry);
    // The link is also too long for Slack, but real ids are short. The test only ensures that no
    // button value is truncated.
    assert_eq!(find_button_value(&body["blocks"], APPROVE), None);
}

/// Checks the documented format of a Workflows webhook's body with an Adaptive Card 1.4.
pub fn check_card(body: &Value) {
    assert_eq!(body["type"], "message");
    let attachment = &body["attachments"][0];
    assert_eq!(
        attachment["contentType"],
        "application/vnd.microsoft.card.adaptive"
    );
    let card = &attachment["content"];
    assert_eq!(
        (&card["type"], &card["version"]),
        (&json!("AdaptiveCard"), &json!("1.4"))
    );
    for element in card["body"].as_array().unwrap() {
        match element["type"].as_str().unwrap() {
            "RichTextBlock" => {
                let inline = &element["inlines"][0];
                assert!(
                    inline["type"] == "TextRun" && !inline["text"].as_str().unwrap().is_empty(),
                    "{element}"
                );
            }
            "FactSet" => {
                for fact in element["facts"].as_array().unwrap() {
                    let value = fact["value"].as_str().unwrap();
                    assert!(!fact["title"].as_str().unwrap().is_empty(), "{fact}");
                    for (at, _) in value.match_indices(['[', ']', '*', '_', '`', '(']) {
                        assert!(
                            at > 0 && value.as_bytes()[at - 1] == b'\\',
                            "unescaped Markdown in {value}"
                        );
                    }
                    assert!(
                        !value.contains(['<', '>']) && !value.contains("://"),
                        "{value}"
                    );
                }
            }
            other => panic!("{other} is not a card element that is safe from markup"),
        }
    }
    assert!(
        body.to_string().len() < 28 << 10,
        "the card exceeds the 28 KB limit of Teams"
    );
}

#[test]
fn card_has_details_and_dashboard_link() {
    let entry = entry_awaiting_approval("act-7");
    let body = teams_card(MessageKind::Ask, &entry, START_TIME);
    check_card(&body);
    let card = &body["attachments"][0]["content"];
    let mut elements = card["body"].as_array().unwrap().iter();
    let facts = &elements
        .find(|element| element["type"] == "FactSet")
        .unwrap()["facts"];
    let cause = json!({ "title": "Cause", "value": "memory leak" });
    assert!(facts.as_array().unwrap().contains(&cause), "{facts}");
    let open = json!([{ "type": "Action.OpenUrl", "title": "Open the dashboard", "url": "https://picket.example/#/entry/act-7" }]);
    assert_eq!(card["actions"], open);
}

#[test]
fn page_about_a_failed_undo_has_its_reason() {
    let (mut action, mut undo) = (entry_awaiting_approval("a"), entry_awaiting_approval("b"));
    action.child = Some(undo.id.clone());
    undo.violations = vec![Violation::new(LimitRule::NotPossible, None, "it is gone")];
    let changes = vec![undo, move_to(action, EntryState::UndoFailed)];
    let action = &picket_chatops::summary::with_reasons_of_undos(changes)[1];
    let page = MessageContent::for_entry(MessageKind::Page, action, START_TIME);
    let reason = ("Not undone because", "it is gone".to_owned());
    assert!(page.facts.contains(&reason), "{page:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn any_text_at_any_time_makes_a_valid_message(text in "\\PC{0,400}|[<>&!@:/a]{0,80}", now in any::<i64>(), deadline in any::<i64>()) {
        let dashboard = dashboard_links();
        let mut entry = entry_with_hostile_text(&text);
        entry.deadline = Some(Timestamp(deadline));
        for kind in ALL_MESSAGE_KINDS {
            let message = entry_message(kind, &entry, MessageContext { now: Timestamp(now), ..context_with(&dashboard) });
            // Times that Slack cannot format are shown as plain text, which the check does not
            // accept, so they are skipped.
            if (1000..4_000_000_000_000).contains(&deadline) {
                check_body(&message.to_post_body(None));
            }
            check_card(&teams_card(kind, &entry, Timestamp(now)));
        }
    }
}
