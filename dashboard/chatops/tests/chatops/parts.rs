//! Tests that components that stop sending health reports are reported on every channel, and that
//! the reports are closed later.

use super::entries::START_TIME;
use super::mock::{EDITS, POSTS};
use super::notifier::Setup;
use super::slack_shape::{assert_says, check_body};
use picket_core::blind_spot::{BlindSpot, MODEL_FAILS};
use picket_core::ids::AgentKind;
use picket_core::parts::{FailureStreak, Part, PartHealth, PartState};

fn sre_agent_state(standing: PartHealth) -> PartState {
    let failure = FailureStreak {
        why: "the API server refuses the token".into(),
        since: START_TIME,
        at: START_TIME,
    };
    let part = Part::Agent {
        kind: AgentKind::Sre,
    };
    PartState {
        blind_spots: Vec::new(),
        version: String::new(),
        part,
        standing,
        succeeded_at: Some(START_TIME.plus_ms(-60_000)),
        failure: Some(failure),
        instance: "host:1".into(),
    }
}

async fn setup_with_agent(standing: PartHealth) -> Setup {
    let setup = Setup::new().await;
    setup.parts.lock().unwrap().push(sre_agent_state(standing));
    setup
}

#[tokio::test]
async fn reports_silent_component_once_then_resolves() {
    let setup = setup_with_agent(PartHealth::Silent).await;
    let mock = &setup.mock;
    let notifier = setup.start(&setup.all_channels()).await;
    let sent = mock.nth_body(POSTS, 1).await;
    check_body(&sent);
    assert_says(&sent, &["SRE agent is silent", "refuses the token"]);
    mock.wait_for("/teams", 1).await;
    let raised = mock.nth_body("/pagerduty", 1).await;
    assert_eq!(raised["dedup_key"], "picket-part-agent-sre");
    setup
        .wait_until_recorded("told-of-parts.json", "part-agent-sre")
        .await;
    notifier.stop().await;

    // A restarted service repeats nothing. Its first message says that the component works again.
    let notifier = setup.start(&setup.all_channels()).await;
    notifier.wait_until_healthy().await;
    setup.parts.lock().unwrap()[0].standing = PartHealth::Working;
    assert_says(&mock.nth_body(EDITS, 1).await, &["SRE agent works again"]);
    let resolved = mock.nth_body("/pagerduty", 2).await;
    assert_eq!(resolved["event_action"], "resolve");
    mock.wait_for("/teams", 2).await;
    notifier.stop().await;
    assert_eq!(mock.count(POSTS).await, 1);
}

#[tokio::test]
async fn a_failing_model_causes_one_message_and_none_to_pagerduty() {
    let setup = setup_with_agent(PartHealth::Working).await;
    let Setup { mock, parts, .. } = &setup;
    let spot = BlindSpot::new(MODEL_FAILS, "The key is wrong.", "Renew it.");
    let notifier = setup.start(&setup.all_channels()).await;
    parts.lock().unwrap()[0].blind_spots = vec![spot];
    let sent = mock.nth_body(POSTS, 1).await;
    assert_says(&sent, &["The key is wrong. Renew it."]);
    mock.wait_for("/teams", 1).await;

    parts.lock().unwrap()[0].blind_spots.clear();
    let edited = mock.nth_body(EDITS, 1).await;
    assert_says(&edited, &["investigates incidents again"]);
    mock.wait_for("/teams", 2).await;
    notifier.stop().await;
    assert_eq!(mock.count(POSTS).await, 1);
    assert_eq!(mock.count("/pagerduty").await, 0);
}

#[tokio::test]
async fn reports_channel_outage_as_own_failure() {
    let setup = setup_with_agent(PartHealth::Silent).await;
    setup.mock.set_down("/teams", true);
    let notifier = setup.start(&setup.all_channels()).await;
    let error = notifier.wait_for_unprompted_failure().await;
    assert!(error.contains("Teams"), "{error}");
    notifier.stop().await;
}
