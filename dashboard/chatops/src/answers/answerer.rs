//! Watches the incidents on the bus and sends their diagnoses to one receiver, such as Grafana.
//! Each receiver has its own task, so that an unavailable server does not delay the others.

use super::answer_log::AlertReplyLog;
use super::finding::AlertDiagnosis;
use crate::retry::RetryLimits;
use picket_core::ids::IncidentId;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus, PortError, PortResult};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Sends the diagnosis of an incident to one receiver, in reply to the incident's alerts.
pub trait DiagnosisSender: Send + Sync + 'static {
    /// The receiver's name in metrics and in the [`AlertReplyLog`].
    const TO: &'static str;

    /// Sends the diagnosis. MUST return `NotFound` only if a retry may succeed soon, because the
    /// alert may not have reached the receiver yet.
    fn answer(&self, finding: &AlertDiagnosis) -> impl Future<Output = PortResult<()>> + Send;
}

/// Polling and retry intervals of a [`DiagnosisNotifier`].
#[derive(Copy, Clone, Debug)]
pub struct NotifierIntervals {
    /// Time between two reads of the incidents.
    pub poll_interval: Duration,
    /// How long a diagnosis must stay unchanged before it is sent. The first diagnosis is often
    /// replaced by a better one.
    pub settle: Duration,
    /// Backoff after a failed send. After the last attempt, the diagnosis is dropped.
    pub failures: RetryLimits,
}

impl Default for NotifierIntervals {
    fn default() -> Self {
        // The retries take about twenty minutes in total.
        let failures = RetryLimits {
            base_ms: 2000,
            cap_ms: 60_000,
            attempts: 25,
        };
        Self {
            poll_interval: Duration::from_secs(2),
            settle: Duration::from_secs(10),
            failures,
        }
    }
}

/// Deadline of a call to the bus.
const BUS_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of diagnoses waiting to be sent. Beyond it, diagnoses of the newest incidents are
/// dropped.
const PENDING_REPLIES_MAX: usize = 500;

struct PendingAlertReply {
    finding: AlertDiagnosis,
    due: Instant,
    tried: u32,
}

/// Polls the bus for diagnosed incidents and sends each diagnosis to one receiver, such as Grafana.
pub struct DiagnosisNotifier<B, A> {
    bus: B,
    answer: A,
    answer_log: Arc<AlertReplyLog>,
    pace: NotifierIntervals,
    revision: u64,
    waiting: BTreeMap<IncidentId, PendingAlertReply>,
}

impl<B: Bus, A: DiagnosisSender> DiagnosisNotifier<B, A> {
    #[must_use]
    pub const fn new(
        bus: B,
        answer: A,
        answer_log: Arc<AlertReplyLog>,
        pace: NotifierIntervals,
    ) -> Self {
        Self {
            bus,
            answer,
            answer_log,
            pace,
            revision: 0,
            waiting: BTreeMap::new(),
        }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut ticker = tokio::time::interval(self.pace.poll_interval);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            if let Err(error) = self.poll_incidents().await {
                tracing::warn!(%error, to = A::TO, "cannot read incidents; retrying");
            }
            self.send_due_alert_replies().await;
        }
    }

    async fn poll_incidents(&mut self) -> PortResult<()> {
        let news = tokio::time::timeout(
            BUS_DEADLINE,
            self.bus.latest(IncidentRecord::TOPIC_PREFIX, self.revision),
        )
        .await;
        for value in news.unwrap_or_else(|_| {
            Err(PortError::Timeout {
                what: "the bus".to_owned(),
            })
        })? {
            self.revision = self.revision.max(value.revision);
            let Ok(record) = serde_json::from_slice::<IncidentRecord>(&value.value) else {
                continue;
            };
            self.schedule_alert_reply(
                record.incident.id.clone(),
                AlertDiagnosis::from_incident_record(&record),
            );
        }
        Ok(())
    }

    fn schedule_alert_reply(&mut self, id: IncidentId, finding: Option<AlertDiagnosis>) {
        let new = finding.filter(|finding| {
            !self
                .answer_log
                .should_skip(A::TO, id.as_str(), &finding.verdict)
        });
        let Some(finding) = new else {
            self.waiting.remove(&id);
            return;
        };
        let is_full = self.waiting.len() >= PENDING_REPLIES_MAX;
        match self.waiting.get_mut(&id) {
            Some(waiting) if waiting.finding.verdict == finding.verdict => {
                waiting.finding = finding
            }
            None if is_full => {}
            _ => drop(self.waiting.insert(
                id,
                PendingAlertReply {
                    finding,
                    due: Instant::now() + self.pace.settle,
                    tried: 0,
                },
            )),
        }
    }

    async fn send_due_alert_replies(&mut self) {
        let now = Instant::now();
        let due: Vec<IncidentId> = self
            .waiting
            .iter()
            .filter(|(_, waiting)| waiting.due <= now)
            .map(|(id, _)| id.clone())
            .collect();
        for id in due {
            let Some(waiting) = self.waiting.get_mut(&id) else {
                continue;
            };
            let answered = self.answer.answer(&waiting.finding).await;
            waiting.tried += 1;
            let pause_ms = self
                .pace
                .failures
                .wait_ms(waiting.tried, None, rand::random());
            let result = match (&answered, pause_ms) {
                (Ok(()), _) => "sent",
                (Err(_), Some(pause_ms)) => {
                    waiting.due = Instant::now() + Duration::from_millis(pause_ms);
                    "again"
                }
                (Err(_), None) => "given_up",
            };
            metrics::counter!("picket_chatops_answers_total", "to" => A::TO, "result" => result)
                .increment(1);
            if (answered.is_ok() || pause_ms.is_none())
                && let Some(done) = self.waiting.remove(&id)
                && let Err(error) =
                    self.answer_log
                        .record(A::TO, id.as_str(), &done.finding.verdict)
            {
                tracing::error!(%error, "cannot record a sent answer; a restart will send it again");
            }
            if let Err(error) = &answered {
                tracing::warn!(%error, incident = %id, to = A::TO, result, "cannot send the diagnosis");
                if matches!(
                    error,
                    PortError::Unavailable { .. }
                        | PortError::Timeout { .. }
                        | PortError::Full { .. }
                ) {
                    // The receiver is unavailable, so sending the remaining diagnoses would fail
                    // too. They are retried after the next poll.
                    break;
                }
            }
        }
    }
}
