//! Tests the whole service from its settings, with a scripted ledger and a mock
//! server for all three channels.

use super::entries::{
    APPROVAL_TTL_MS, START_TIME, entry_awaiting_approval, move_through, move_to, with_low_severity,
};
use super::mock::{MockServer, RecordedRequest, WAIT_TIMEOUT};
use super::slack_shape::{all_text, check_body, find_button_value};
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::entry_cache::EntryCache;
use picket_chatops::bridge::follow::LedgerFollower;
use picket_chatops::bridge::queue::{ChannelQueue, ChannelSender, MessageSubject};
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::bridge::worker::{ChannelWorker, RetryDelays};
use picket_chatops::retry::RetryLimits;
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_chatops::settings::{ChatOpsSettings, PersonSettings};
use picket_chatops::slack::client::PostedMessageRef;
use picket_chatops::slack::signature::sign;
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ledger::EntryState as S;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use picket_test_kit::{ScriptedCoordinator, eventually_within};
use serde_json::json;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub const SIGNING_SECRET: &str = "signing-secret-0123456789";
pub const ROUTING_KEY: &str = "0123456789abcdef0123456789abcdef";
pub const BOT_TOKEN: &str = "xoxb-token-of-the-bot";

/// Creates settings with all channels, and the files that they refer to.
pub fn settings_with_all_channels(folder: &Path, mock: &MockServer) -> ChatOpsSettings {
    let file = |name: &str, content: &str| {
        let path = folder.join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    };
    let mut settings = ChatOpsSettings {
        dashboard_url: "https://picket.example".into(),
        ..ChatOpsSettings::default()
    };
    let slack = &mut settings.slack;
    slack.bot_token_file = file("bot-token", BOT_TOKEN);
    slack.signing_secret_file = file("signing-secret", SIGNING_SECRET);
    (slack.channel, slack.listen) = ("C1AB".into(), "127.0.0.1:0".into());
    (slack.api_url, slack.response_origin) = (mock.url("/api/"), mock.url(""));
    slack.people = vec![PersonSettings {
        slack: "U1KIM".into(),
        person: "kim".into(),
        role: picket_chatops::people::ChatRole::Approver,
    }];
    settings.teams.webhook = Secret::new(mock.url("/teams"));
    settings.pagerduty.routing_key_file = file("routing-key", ROUTING_KEY);
    settings.pagerduty.url = mock.url("/pagerduty");
    settings
}

/// A running service.
pub struct RunningService {
    pub address: Option<SocketAddr>,
    end: oneshot::Sender<()>,
    task: JoinHandle<PortResult<()>>,
}

impl RunningService {
    pub async fn start(
        settings: &ChatOpsSettings,
        folder: &Path,
        ledger: &ScriptedCoordinator,
    ) -> Self {
        let clock: picket_core::time::Clock = Arc::new(|| START_TIME);
        let clocks = ServiceClocks {
            run: clock.clone(),
            wall: clock,
        };
        let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
        let chat = ChatOps::start(settings, &folder.join("state"), approver, clocks)
            .await
            .unwrap();
        let address = chat.address();
        let (end, ended) = oneshot::channel::<()>();
        let ledger = ledger.clone();
        let task =
            tokio::spawn(async move { chat.run(ledger, async move { drop(ended.await) }).await });
        Self { address, end, task }
    }

    pub async fn stop(self) {
        self.end.send(()).unwrap();
        self.task.await.unwrap().unwrap();
    }
}

fn slack_post_count(mock: &MockServer) -> usize {
    mock.requests_to("/api/chat.postMessage").len()
}

fn event_actions(sent: &[RecordedRequest]) -> Vec<String> {
    sent.iter()
        .map(|s| {
            s.body["event_action"]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        })
        .collect()
}

#[tokio::test]
async fn reports_approved_action_on_every_channel() {
    let (folder, mock, ledger) = (
        tempfile::tempdir().unwrap(),
        MockServer::start().await,
        ScriptedCoordinator::default(),
    );
    ledger.set_stop(false, 4);
    ledger.put(entry_awaiting_approval("act-7"));
    let run = RunningService::start(
        &settings_with_all_channels(folder.path(), &mock),
        folder.path(),
        &ledger,
    )
    .await;
    let asked = mock
        .wait_for_requests("/api/chat.postMessage", 1)
        .await
        .remove(0);
    check_body(&asked.body);
    mock.wait_for_requests("/teams", 1).await;
    assert_eq!(
        event_actions(&mock.wait_for_requests("/pagerduty", 1).await),
        ["trigger"]
    );

    // Click the posted button, with the request that Slack would send.
    let payload = json!({
        "type": "block_actions", "api_app_id": "A1AB", "team": { "id": "T1AB" }, "user": { "id": "U1KIM" },
        "response_url": mock.url("/respond/1"),
        "actions": [{ "type": "button", "action_id": "picket_approve", "action_ts": "1760000000.000100",
            "value": find_button_value(&asked.body["blocks"], "picket_approve").unwrap() }],
    });
    let body = form_urlencoded::Serializer::new(String::new())
        .append_pair("payload", &payload.to_string())
        .finish();
    let timestamp = (START_TIME.0 / 1000).to_string();
    let url = format!("http://{}/slack/interactions", run.address.unwrap());
    let request = reqwest::Client::new()
        .post(url)
        .header("x-slack-request-timestamp", &timestamp);
    let request = request.header(
        "x-slack-signature",
        sign(&Secret::new(SIGNING_SECRET), &timestamp, body.as_bytes()),
    );
    assert_eq!(
        request.body(body).send().await.unwrap().status().as_u16(),
        200
    );
    mock.wait_for_requests("/respond/1", 1).await;
    assert!(
        matches!(&ledger.commands()[0], (who, _, Command::Approve { stop_epoch: 4, .. }) if who == "kim")
    );

    let updated = mock
        .wait_for_requests("/api/chat.update", 1)
        .await
        .remove(0);
    assert!(
        all_text(&updated.body).contains("human:kim")
            && find_button_value(&updated.body["blocks"], "picket_approve").is_none()
    );
    for to in [S::Permitted, S::Claimed, S::Observing, S::Settled] {
        ledger.move_entry_to("act-7", to);
    }
    let ended = mock
        .wait_for_requests("/api/chat.update", 2)
        .await
        .remove(1);
    assert!(all_text(&ended.body).contains("Done: restart"), "{ended:?}");
    assert_eq!(
        event_actions(&mock.wait_for_requests("/pagerduty", 2).await),
        ["trigger", "resolve"]
    );
    assert_eq!(mock.wait_for_requests("/teams", 3).await.len(), 3);
    assert_eq!(
        slack_post_count(&mock),
        1,
        "Slack should get one message, which is then edited"
    );
    run.stop().await;
}

#[tokio::test]
async fn restart_neither_repeats_nor_misses_messages() {
    let (folder, mock, ledger) = (
        tempfile::tempdir().unwrap(),
        MockServer::start().await,
        ScriptedCoordinator::default(),
    );
    let settings = settings_with_all_channels(folder.path(), &mock);
    ledger.put(entry_awaiting_approval("act-1"));
    ledger.put(entry_awaiting_approval("act-2"));
    ledger.put(entry_awaiting_approval("act-3"));
    let run = RunningService::start(&settings, folder.path(), &ledger).await;
    for path in ["/api/chat.postMessage", "/teams", "/pagerduty"] {
        mock.wait_for_requests(path, 3).await;
    }
    // A message is recorded only after its response has arrived.
    let told = folder.path().join("state/told.json");
    eventually_within(WAIT_TIMEOUT, "all is noted", async || {
        SentMessageLogFile::open(&told).is_ok_and(|s| {
            s.read(|sent_log| {
                ["act-1", "act-2", "act-3"].iter().all(|id| {
                    sent_log.messages_for(&(*id).into()).is_some_and(|e| {
                        e.last_message(NotificationChannel::Slack).is_some()
                            && e.last_message(NotificationChannel::Teams).is_some()
                            && e.alarm.is_some()
                    })
                })
            })
        })
    })
    .await;
    run.stop().await;

    // While the service is stopped, one entry ends, one disappears from the ledger, and one is new.
    // The changes in between are no longer stored.
    ledger.move_entry_to("act-1", S::Denied);
    ledger.lock().entries.remove(&"act-2".into());
    ledger.put(entry_awaiting_approval("act-4"));
    ledger.lock().compact();
    let run = RunningService::start(&settings, folder.path(), &ledger).await;
    let updates = mock.wait_for_requests("/api/chat.update", 2).await;
    let texts: Vec<_> = updates.iter().map(|u| all_text(&u.body)).collect();
    assert!(
        texts.iter().any(|t| t.contains("Denied: restart"))
            && texts.iter().any(|t| t.contains("Ended: act-2")),
        "{texts:?}"
    );
    mock.wait_for_requests("/api/chat.postMessage", 4).await;
    let events = mock.wait_for_requests("/pagerduty", 6).await;
    let resolved: Vec<_> = events
        .iter()
        .filter(|e| e.body["event_action"] == "resolve")
        .map(|e| e.body["dedup_key"].clone())
        .collect();
    assert_eq!(resolved.len(), 2, "{resolved:?}");
    // Add another entry. Any repeated message would have been sent before it.
    ledger.put(entry_awaiting_approval("act-5"));
    mock.wait_for_requests("/api/chat.postMessage", 5).await;
    mock.wait_for_requests("/teams", 3 + 2 + 2).await;
    mock.wait_for_requests("/pagerduty", 7).await;
    run.stop().await;
    assert_eq!(
        (
            slack_post_count(&mock),
            mock.requests_to("/teams").len(),
            mock.requests_to("/pagerduty").len()
        ),
        (5, 7, 7)
    );
}

#[tokio::test]
async fn failed_channel_does_not_block_others_and_catches_up() {
    let (folder, mock, ledger) = (
        tempfile::tempdir().unwrap(),
        MockServer::start().await,
        ScriptedCoordinator::default(),
    );
    mock.set_down("/teams", true);
    mock.set_down("/api", true);
    let run = RunningService::start(
        &settings_with_all_channels(folder.path(), &mock),
        folder.path(),
        &ledger,
    )
    .await;
    ledger.put(entry_awaiting_approval("act-1"));
    mock.wait_for_requests("/teams", 1).await;
    mock.wait_for_requests("/api", 1).await;
    mock.wait_for_requests("/pagerduty", 1).await;
    ledger.move_entry_to("act-1", S::Denied);
    ledger.put(entry_awaiting_approval("act-2"));
    // PagerDuty receives everything while the chats are down.
    assert_eq!(
        event_actions(&mock.wait_for_requests("/pagerduty", 3).await),
        ["trigger", "resolve", "trigger"]
    );
    mock.set_down("/teams", false);
    mock.set_down("/api", false);
    let is_asked = |path: &str, id: &str| {
        mock.requests_to(path)
            .iter()
            .any(|s| s.body.to_string().contains(id))
    };
    eventually_within(WAIT_TIMEOUT, "the open question is sent", async || {
        is_asked("/teams", "act-2") && is_asked("/api", "act-2")
    })
    .await;
    run.stop().await;
}

#[tokio::test]
async fn defers_approval_requests_until_stop_ends() {
    let (folder, mock, ledger) = (
        tempfile::tempdir().unwrap(),
        MockServer::start().await,
        ScriptedCoordinator::default(),
    );
    let store = Arc::new(SentMessageLogFile::open(folder.path().join("told.json")).unwrap());
    let queue = Arc::new(ChannelQueue::new(NotificationChannel::Slack, 8));
    let mut follower = LedgerFollower::new(
        ledger.clone(),
        Arc::default(),
        store,
        vec![queue.clone()],
        Arc::new(|| START_TIME),
    )
    .with_watch_ms(1);
    ledger.set_stop(true, 5);
    ledger.put(with_low_severity(entry_awaiting_approval("act-1")));
    follower.step().await.unwrap();
    assert!(
        queue.is_idle(),
        "no approval request should be queued during STOP"
    );
    ledger.set_stop(false, 6);
    follower.step().await.unwrap();
    let item = queue.take().await;
    assert_eq!((item.subject.id().as_str(), item.stop_epoch), ("act-1", 6));
    assert!(mock.requests_to("/").is_empty());
}

#[tokio::test]
async fn ignores_stale_change() {
    let (folder, ledger) = (tempfile::tempdir().unwrap(), ScriptedCoordinator::default());
    let store = Arc::new(SentMessageLogFile::open(folder.path().join("told.json")).unwrap());
    let queue = Arc::new(ChannelQueue::new(NotificationChannel::Slack, 8));
    let entry_cache = Arc::new(EntryCache::default());
    let mut follower = LedgerFollower::new(
        ledger.clone(),
        entry_cache.clone(),
        store,
        vec![queue.clone()],
        Arc::new(|| START_TIME),
    )
    .with_watch_ms(1);
    let denied = move_to(
        with_low_severity(entry_awaiting_approval("act-1")),
        S::Denied,
    );
    entry_cache.record(&denied);
    ledger.put(with_low_severity(entry_awaiting_approval("act-1")));
    follower.step().await.unwrap();
    assert!(queue.is_idle());
    assert_eq!(entry_cache.get(&"act-1".into()).unwrap().state, S::Denied);
}

/// A channel in memory that records its messages or fails as scripted.
#[derive(Clone, Default)]
struct FakeChannel {
    sent: Arc<Mutex<Vec<(MessageKind, String)>>>,
    fails: Arc<Mutex<Vec<PortError>>>,
}

impl ChannelSender for FakeChannel {
    fn channel(&self) -> NotificationChannel {
        NotificationChannel::Slack
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        _: u64,
        _: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        if let Some(error) = self.fails.lock().unwrap().pop() {
            return Err(error);
        }
        self.sent
            .lock()
            .unwrap()
            .push((kind, subject.id().to_string()));
        Ok(Some(PostedMessageRef {
            channel: "C".into(),
            ts: "1".into(),
            stop_epoch: None,
        }))
    }
}

struct BridgeFixture {
    ledger: ScriptedCoordinator,
    queue: Arc<ChannelQueue>,
    channel: FakeChannel,
    follower: LedgerFollower<ScriptedCoordinator>,
    now: Arc<AtomicI64>,
    worker: JoinHandle<()>,
    _folder: tempfile::TempDir,
}

impl BridgeFixture {
    fn new(max: usize) -> Self {
        let (folder, ledger, channel) = (
            tempfile::tempdir().unwrap(),
            ScriptedCoordinator::default(),
            FakeChannel::default(),
        );
        let store = Arc::new(SentMessageLogFile::open(folder.path().join("told.json")).unwrap());
        let queue = Arc::new(ChannelQueue::new(NotificationChannel::Slack, max));
        let now = Arc::new(AtomicI64::new(START_TIME.0));
        let clock: picket_core::time::Clock = {
            let now = now.clone();
            Arc::new(move || Timestamp(now.load(Ordering::SeqCst)))
        };
        let follower = LedgerFollower::new(
            ledger.clone(),
            Arc::default(),
            store.clone(),
            vec![queue.clone()],
            clock.clone(),
        )
        .with_watch_ms(20);
        let pauses = RetryDelays {
            down: RetryLimits {
                base_ms: 5,
                cap_ms: 20,
                attempts: u32::MAX,
            },
            refused: Duration::from_millis(10),
        };
        let parts = Arc::new(SentMessageLogFile::open(folder.path().join("parts.json")).unwrap());
        let worker = ChannelWorker {
            deliver: channel.clone(),
            queue: queue.clone(),
            store,
            parts,
            clock,
            pauses,
        };
        let worker = tokio::spawn(worker.run());
        Self {
            ledger,
            queue,
            channel,
            follower,
            now,
            worker,
            _folder: folder,
        }
    }

    fn sent_messages(&self) -> Vec<(MessageKind, String)> {
        self.channel.sent.lock().unwrap().clone()
    }

    async fn wait_until_idle(&self) {
        eventually_within(WAIT_TIMEOUT, "the lane is idle", async || {
            self.queue.is_idle()
        })
        .await;
    }
}

impl Drop for BridgeFixture {
    fn drop(&mut self) {
        self.worker.abort();
    }
}

#[tokio::test]
async fn retries_rejected_approval_requests_but_not_updates() {
    let mut fixture = BridgeFixture::new(8);
    let refused = || PortError::refused("Slack", "invalid_blocks");
    *fixture.channel.fails.lock().unwrap() = vec![refused(), refused(), refused()];
    fixture.ledger.put(entry_awaiting_approval("act-1"));
    fixture.follower.step().await.unwrap();
    fixture.wait_until_idle().await;
    assert_eq!(
        fixture.sent_messages(),
        [(MessageKind::Ask, "act-1".to_owned())]
    );
    fixture.channel.fails.lock().unwrap().push(refused());
    fixture.ledger.move_entry_to("act-1", S::Denied);
    fixture.follower.step().await.unwrap();
    fixture.wait_until_idle().await;
    assert_eq!(
        fixture.sent_messages().len(),
        1,
        "a rejected update is not retried"
    );
}

#[tokio::test]
async fn stops_retrying_expired_approval_request() {
    let mut fixture = BridgeFixture::new(8);
    let refused = || PortError::refused("Slack", "invalid_blocks");
    *fixture.channel.fails.lock().unwrap() = vec![refused(); 2000];
    fixture.ledger.put(entry_awaiting_approval("act-1"));
    fixture.follower.step().await.unwrap();
    fixture.now.fetch_add(APPROVAL_TTL_MS, Ordering::SeqCst);
    fixture.wait_until_idle().await;
    assert_eq!(fixture.sent_messages(), []);
}

#[tokio::test]
async fn sends_all_approval_requests_after_queue_overflow() {
    let mut fixture = BridgeFixture::new(2);
    *fixture.channel.fails.lock().unwrap() = vec![
        PortError::Timeout {
            what: "Slack".into()
        };
        3
    ];
    for n in 0..7 {
        fixture
            .ledger
            .put(entry_awaiting_approval(&format!("act-{n}")));
    }
    // Each call that finds free space queues entries that had been dropped.
    for _ in 0..200 {
        fixture.follower.step().await.unwrap();
        if fixture.sent_messages().len() == 7 {
            break;
        }
    }
    let mut asked: Vec<_> = fixture
        .sent_messages()
        .into_iter()
        .map(|(kind, id)| (kind == MessageKind::Ask, id))
        .collect();
    asked.sort();
    asked.dedup();
    assert_eq!(
        (asked.len(), fixture.sent_messages().len()),
        (7, 7),
        "{asked:?}"
    );
    assert!(fixture.ledger.lock().full_reads > 1);
}

#[tokio::test]
async fn closes_entry_even_if_states_are_skipped() {
    let states = [
        S::Approved,
        S::Permitted,
        S::Claimed,
        S::Indeterminate,
        S::Settled,
    ];
    let mut slow = BridgeFixture::new(8);
    slow.ledger.put(entry_awaiting_approval("act-1"));
    slow.follower.step().await.unwrap();
    slow.wait_until_idle().await;
    for to in states {
        slow.ledger.move_entry_to("act-1", to);
        slow.follower.step().await.unwrap();
        slow.wait_until_idle().await;
    }
    let says: Vec<_> = slow
        .sent_messages()
        .into_iter()
        .map(|(kind, _)| kind)
        .collect();
    assert_eq!(
        says,
        [
            MessageKind::Ask,
            MessageKind::Answered,
            MessageKind::Page,
            MessageKind::Over
        ]
    );

    let mut fast = BridgeFixture::new(8);
    fast.ledger.put(entry_awaiting_approval("act-1"));
    fast.follower.step().await.unwrap();
    fast.wait_until_idle().await;
    let last: LedgerEntry = move_through(entry_awaiting_approval("act-1"), &states);
    fast.ledger.put(last);
    fast.follower.step().await.unwrap();
    fast.wait_until_idle().await;
    let says: Vec<_> = fast
        .sent_messages()
        .into_iter()
        .map(|(kind, _)| kind)
        .collect();
    assert_eq!(says, [MessageKind::Ask, MessageKind::Over]);
}
