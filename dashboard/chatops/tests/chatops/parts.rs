//! Tests that components that stop sending health reports are reported on every channel, and that
//! the reports are closed later.

use super::bridge::settings_with_all_channels;
use super::entries::START_TIME;
use super::mock::{MockServer, WAIT_TIMEOUT};
use super::slack_shape::{all_text, check_body};
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::decide::NotificationChannel;
use picket_chatops::bridge::sent_log::{EntryMessages, SentMessageLogFile};
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_core::blind_spot::{BlindSpot, MODEL_FAILS};
use picket_core::ids::AgentKind;
use picket_core::parts::{FailureStreak, Part, PartHealth, PartState};
use picket_core::ports::{HealthReporter, PortError};
use picket_test_kit::{ScriptedCoordinator, eventually_within};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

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

/// A health reporter that keeps only the most recent result.
#[derive(Default)]
struct LastOutcome(Mutex<Option<Result<(), PortError>>>);

impl HealthReporter for LastOutcome {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        *self.0.lock().unwrap() = Some(outcome.map_err(Clone::clone));
    }
}

struct RunningService {
    parts: Arc<Mutex<Vec<PartState>>>,
    last_outcome: Arc<LastOutcome>,
    end: oneshot::Sender<()>,
    task: tokio::task::JoinHandle<()>,
}

impl RunningService {
    async fn start(folder: &Path, mock: &MockServer, standing: PartHealth) -> Self {
        let clock: picket_core::time::Clock = Arc::new(|| START_TIME);
        let ledger = ScriptedCoordinator::default();
        let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
        let clocks = ServiceClocks {
            run: clock.clone(),
            wall: clock,
        };
        let (parts, last_outcome) = (
            Arc::new(Mutex::new(vec![sre_agent_state(standing)])),
            Arc::new(LastOutcome::default()),
        );
        let shown = parts.clone();
        let chat = ChatOps::start(
            &settings_with_all_channels(folder, mock),
            &folder.join("state"),
            approver,
            clocks,
        )
        .await
        .unwrap();
        let chat = chat
            .with_component_health(
                Arc::new(move || shown.lock().unwrap().clone()),
                Duration::ZERO,
            )
            .with_reporter(last_outcome.clone());
        let (end, ended) = oneshot::channel::<()>();
        let task = tokio::spawn(async move {
            chat.run(ledger, async move { drop(ended.await) })
                .await
                .unwrap()
        });
        Self {
            parts,
            last_outcome,
            end,
            task,
        }
    }

    async fn stop(self) {
        self.end.send(()).unwrap();
        self.task.await.unwrap();
    }
}

#[tokio::test]
async fn reports_silent_component_once_then_resolves() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let run = RunningService::start(folder.path(), &mock, PartHealth::Silent).await;
    let sent = mock
        .wait_for_requests("/api/chat.postMessage", 1)
        .await
        .remove(0);
    check_body(&sent.body);
    let text = all_text(&sent.body);
    assert!(
        text.contains("SRE agent is silent") && text.contains("refuses the token"),
        "{text}"
    );
    mock.wait_for_requests("/teams", 1).await;
    assert_eq!(
        mock.wait_for_requests("/pagerduty", 1).await[0].body["dedup_key"],
        "picket-part-agent-sre"
    );
    let noted = folder.path().join("state/told-of-parts.json");
    eventually_within(WAIT_TIMEOUT, "all is noted", async || {
        let is_notified = |sent_log: &EntryMessages| {
            sent_log.last_message(NotificationChannel::Slack).is_some()
                && sent_log.last_message(NotificationChannel::Teams).is_some()
                && sent_log.alarm.is_some()
        };
        SentMessageLogFile::open(&noted).is_ok_and(|store| {
            store.read(|sent_log| {
                sent_log
                    .messages_for(&"part-agent-sre".into())
                    .is_some_and(is_notified)
            })
        })
    })
    .await;
    run.stop().await;

    // A restarted service repeats nothing. Its first message says that the component works again.
    let run = RunningService::start(folder.path(), &mock, PartHealth::Silent).await;
    eventually_within(WAIT_TIMEOUT, "the chat follows the ledger", async || {
        matches!(*run.last_outcome.0.lock().unwrap(), Some(Ok(())))
    })
    .await;
    *run.parts.lock().unwrap() = vec![sre_agent_state(PartHealth::Working)];
    assert!(
        all_text(&mock.wait_for_requests("/api/chat.update", 1).await[0].body)
            .contains("SRE agent works again")
    );
    assert_eq!(
        mock.wait_for_requests("/pagerduty", 2).await[1].body["event_action"],
        "resolve"
    );
    mock.wait_for_requests("/teams", 2).await;
    run.stop().await;
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 1);
}

#[tokio::test]
async fn a_failing_model_causes_one_message_and_none_to_pagerduty() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let run = RunningService::start(folder.path(), &mock, PartHealth::Working).await;
    let spot = BlindSpot::new(MODEL_FAILS, "The key is wrong.", "Renew it.");
    run.parts.lock().unwrap()[0].blind_spots = vec![spot];
    let text = all_text(&mock.wait_for_requests("/api/chat.postMessage", 1).await[0].body);
    assert!(text.contains("The key is wrong. Renew it."), "{text}");
    mock.wait_for_requests("/teams", 1).await;

    run.parts.lock().unwrap()[0].blind_spots.clear();
    let text = all_text(&mock.wait_for_requests("/api/chat.update", 1).await[0].body);
    assert!(text.contains("investigates incidents again"), "{text}");
    mock.wait_for_requests("/teams", 2).await;
    run.stop().await;
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 1);
    assert!(mock.requests_to("/pagerduty").is_empty());
}

#[tokio::test]
async fn reports_channel_outage_as_own_failure() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    mock.set_down("/teams", true);
    let run = RunningService::start(folder.path(), &mock, PartHealth::Silent).await;
    eventually_within(WAIT_TIMEOUT, "the failure is reported", async || matches!(&*run.last_outcome.0.lock().unwrap(), Some(Err(error)) if error.to_string().contains("Teams")),
    )
    .await;
    run.stop().await;
}
