//! Turns a Slack button click into an approval, denial, acknowledgement or silence, and shows the
//! result in Slack.

use super::button::{ButtonAction, ButtonKey};
use super::client::SlackClient;
use super::interaction::{AllowedSource, UnverifiedButtonClick, VerifiedButtonClick};
use super::message::{self, MessageContext};
use super::press_log::{ButtonClickLog, ButtonClickStatus};
use crate::answers::silence::AlertSilencer;
use crate::approver::{ClientsByPerson, recorded_name};
use crate::bridge::decide::MessageKind;
use crate::bridge::entry_cache::EntryCache;
use crate::dashboard_link::DashboardLinks;
use crate::people::{ApproverName, PeopleDirectory};
use crate::retry::RetryLimits;
use crate::routing::surroundings::Surroundings;
use crate::summary;
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::steering::{IncidentRef, SteeringStep};
use picket_core::time::Clock;
use serde_json::Value;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Verifies Slack button clicks, submits the decisions to the coordinator and responds in Slack.
pub struct ButtonClickHandler {
    /// The app's signing secret.
    pub signing: Secret,
    /// Signs and verifies buttons.
    pub key: ButtonKey,
    pub directory: PeopleDirectory,
    /// Submits decisions to the coordinator on behalf of a user.
    pub approver: ClientsByPerson,
    /// Sends the responses.
    pub client: Arc<SlackClient>,
    /// The newest known state of the ledger entries.
    pub entry_cache: Arc<EntryCache>,
    /// Has what models say of the entries.
    pub surroundings: watch::Receiver<Surroundings>,
    /// The Slack workspace, app and response origin that a button click must match.
    pub expected: AllowedSource,
    pub dashboard: DashboardLinks,
    /// The mesh's clock, which a demo may speed up. Approval deadlines use it.
    pub clock: Clock,
    /// The wall clock, which Slack's timestamps use.
    pub wall: Clock,
    /// Deadline of one call to the coordinator.
    pub approve_deadline: Duration,
    /// Retries of the call to the coordinator, all with the same request id.
    pub backoff: RetryLimits,
    /// Recent button clicks and decisions, for detecting duplicates.
    pub answered: Mutex<ButtonClickLog>,
    /// Limits the number of button clicks in progress.
    pub presses: ButtonClickLimiter,
    /// The proposed silences.
    pub silences: Arc<AlertSilencer>,
    /// True if a button may be in the channel of a team that must not read about other teams.
    pub has_routes: bool,
}

/// Limits the number of button clicks in progress.
#[derive(Clone, Debug)]
pub struct ButtonClickLimiter {
    slots: Arc<Semaphore>,
    max: u32,
}

impl ButtonClickLimiter {
    /// Allows `max` button clicks at a time, at least one.
    #[must_use]
    pub fn new(max: u32) -> Self {
        let max = max.max(1);
        Self {
            slots: Arc::new(Semaphore::new(max as usize)),
            max,
        }
    }

    /// Reserves a slot until the result is dropped. Returns `None` if none is free.
    #[must_use]
    pub fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        self.slots.clone().try_acquire_owned().ok()
    }

    /// Waits until no button click is in progress, at most for `deadline`. Returns
    /// true if all have finished.
    pub async fn wait_idle(&self, deadline: Duration) -> bool {
        tokio::time::timeout(deadline, self.slots.acquire_many(self.max))
            .await
            .is_ok_and(|all| all.is_ok())
    }
}

/// Default deadline of one call to the coordinator.
pub const APPROVE_DEADLINE: Duration = Duration::from_secs(10);
/// Default retries of the call to the coordinator.
pub const APPROVE_BACKOFF: RetryLimits = RetryLimits {
    base_ms: 500,
    cap_ms: 5000,
    attempts: 4,
};

/// How to respond in Slack to a button click.
#[derive(Clone, Debug, PartialEq)]
enum ButtonClickReply {
    /// The coordinator accepted the decision.
    Done,
    /// Respond only to the person who clicked the button. Contains the label
    /// for metrics and the text.
    Ephemeral(&'static str, String),
    /// Ask the person again with this body, because they have not seen a model's warning.
    Warned(Value),
    /// No response is needed.
    Silent,
}

impl ButtonClickHandler {
    /// Handles a button click and responds through its `response_url`. If Slack does not accept the
    /// response, an error is logged.
    pub async fn handle(&self, unverified: UnverifiedButtonClick) {
        let (user, verb, to) = (
            unverified.user.clone(),
            unverified.verb(),
            unverified.response_url.clone(),
        );
        let approver = self.directory.approver(&user);
        let (result, body) = match (approver, unverified.verify(&self.key, (self.clock)())) {
            (Err(no), _) => {
                tracing::warn!(%user, verb = verb.as_str(), why = %no, "rejected a Slack button click");
                (
                    "not_an_approver",
                    Some(message::ephemeral_response_body(&format!(
                        "Nothing was done: {no}."
                    ))),
                )
            }
            (Ok(person), Err(no)) => {
                tracing::warn!(%user, person = %person.person(), verb = verb.as_str(), why = %no, "rejected a Slack button click");
                (
                    "bad_button",
                    Some(message::ephemeral_response_body(&format!(
                        "Nothing was done: {no}. The dashboard shows the entry's current state."
                    ))),
                )
            }
            (Ok(person), Ok(press)) if press.verb == ButtonAction::Silence => {
                self.confirm_silence(&person, &press).await
            }
            (Ok(person), Ok(press)) => match self.decide(&person, &press).await {
                ButtonClickReply::Done => ("done", Some(self.decision_message(&person, &press))),
                ButtonClickReply::Ephemeral(result, text) => {
                    (result, Some(message::ephemeral_response_body(&text)))
                }
                ButtonClickReply::Warned(body) => ("warned", Some(body)),
                ButtonClickReply::Silent => ("repeat", None),
            },
        };
        metrics::counter!("picket_chatops_presses_total", "verb" => verb.as_str(), "result" => result).increment(1);
        if let Some(body) = body
            && let Err(error) = self.client.respond_to_button_click(&to, &body).await
        {
            tracing::error!(%error, result, "cannot send the result of a button click to Slack");
        }
    }

    /// Confirms the proposed silence of the clicked button. Returns the result label for metrics,
    /// and the response for Slack.
    async fn confirm_silence(
        &self,
        person: &ApproverName,
        press: &VerifiedButtonClick,
    ) -> (&'static str, Option<Value>) {
        let incident = press.entry.as_str().into();
        let by = recorded_name(person);
        match self.silences.confirm(&incident, &press.digest, &by).await {
            Ok(proposal) => (
                "done",
                Some(
                    message::silence_confirmed_message(
                        &proposal,
                        &by,
                        self.dashboard.incident_url(&incident),
                    )
                    .to_replacement_body(),
                ),
            ),
            Err(error) => (
                "failed",
                Some(message::ephemeral_response_body(&format!(
                    "The alerts are not silenced: {error}."
                ))),
            ),
        }
    }

    async fn decide(&self, person: &ApproverName, press: &VerifiedButtonClick) -> ButtonClickReply {
        let known = self.lock_click_log().record(press);
        match known {
            ButtonClickStatus::Repeat => return ButtonClickReply::Silent,
            ButtonClickStatus::Decided(by, verb) => {
                return ButtonClickReply::Ephemeral(
                    "late",
                    already_decided_text(verb, by.as_str()),
                );
            }
            ButtonClickStatus::New => {}
        }
        if let Some(body) = self.ask_again(press) {
            tracing::info!(person = %person.person(), entry = %press.entry, "asking again, because the button did not show a model's warning");
            return ButtonClickReply::Warned(body);
        }
        let response = self.submit_decision(person, press).await;
        let (result, reply) = match response {
            Ok(Answer::Refused { violations }) => {
                let why: Vec<_> = violations.into_iter().map(|v| v.reason).collect();
                (
                    "refused",
                    ButtonClickReply::Ephemeral(
                        "refused",
                        self.explain_refusal(press, &why.join("; ")),
                    ),
                )
            }
            // Two users must approve this entry. The request stays open for the second one.
            Ok(Answer::Decided {
                decision: Decision::AwaitingApproval,
                ..
            }) => {
                self.lock_click_log().remove_click(press);
                (
                    "first_of_two",
                    ButtonClickReply::Ephemeral(
                        "first_of_two",
                        "Approval recorded. One more approval is needed.".to_owned(),
                    ),
                )
            }
            // Another person may take over later.
            Ok(_) if press.verb == ButtonAction::Acknowledge => ("done", ButtonClickReply::Done),
            Ok(_) => {
                self.lock_click_log()
                    .record_decision(press, person.person());
                ("done", ButtonClickReply::Done)
            }
            Err(error) => {
                self.lock_click_log().remove_click(press);
                let advice = match &error {
                    PortError::Refused { .. } | PortError::Damaged { .. } => {
                        "Pressing again will not help"
                    }
                    PortError::Timeout { .. } => {
                        "The outcome is unknown: check the dashboard or press again"
                    }
                    _ => "Press again",
                };
                (
                    "failed",
                    ButtonClickReply::Ephemeral(
                        "failed",
                        format!("Your decision was not confirmed: {error}. {advice}."),
                    ),
                )
            }
        };
        tracing::info!(person = %person.person(), entry = %press.entry, verb = press.verb.as_str(), result, "a button was clicked in Slack");
        reply
    }

    /// Returns the response to an approval whose message lacked a model's warning. An incoming
    /// webhook cannot edit a message, and an edit may come after the person has read it.
    fn ask_again(&self, press: &VerifiedButtonClick) -> Option<Value> {
        let entry = self.entry_cache.get(&press.entry)?;
        let around = self.surroundings.borrow();
        let verdict = entry.model_warning(around.investigations.get(&entry.proposal.incident)?)?;
        (press.verb == ButtonAction::Approve && press.warning < Some(verdict))
            .then(|| message::warned_response_body(press, &entry, verdict, &self.key))
    }

    /// Retries until the coordinator answers. The request id ensures that the
    /// decision is applied only once.
    async fn submit_decision(
        &self,
        person: &ApproverName,
        press: &VerifiedButtonClick,
    ) -> PortResult<Answer> {
        let command = command_of(press)?;
        let mut tried = 0;
        loop {
            let call = self
                .approver
                .submit(person, press.request_id.clone(), command.clone());
            let answer = tokio::time::timeout(self.approve_deadline, call).await;
            let error = match answer.unwrap_or_else(|_| {
                Err(PortError::Timeout {
                    what: "the coordinator".to_owned(),
                })
            }) {
                Err(
                    error @ (PortError::Unavailable { .. }
                    | PortError::Timeout { .. }
                    | PortError::Full { .. }),
                ) => error,
                other => return other,
            };
            tried += 1;
            let requested_ms = if let PortError::Full { retry_after_ms, .. } = &error {
                Some(*retry_after_ms)
            } else {
                None
            };
            match self.backoff.wait_ms(tried, requested_ms, rand::random()) {
                Some(wait_ms) => tokio::time::sleep(Duration::from_millis(wait_ms)).await,
                None => return Err(error),
            }
        }
    }

    /// Builds the response to an accepted click. A decision replaces its approval request.
    fn decision_message(&self, person: &ApproverName, press: &VerifiedButtonClick) -> Value {
        let (now, by) = ((self.clock)(), recorded_name(person));
        if let Some(incident) = acknowledged_incident(press) {
            return message::acknowledged_response_body(&by, &incident);
        }
        let Some(mut entry) = self.entry_cache.get(&press.entry) else {
            return message::decided_by_message(press.verb, &by, &press.entry, &self.dashboard)
                .to_replacement_body();
        };
        if entry.state == EntryState::AwaitingApproval {
            // The entry cache gets the new state from the ledger later. Until then, show the
            // decision that the coordinator has just accepted.
            match press.verb {
                ButtonAction::Approve => {
                    (entry.state, entry.approved_by) = (EntryState::Approved, Some(by))
                }
                ButtonAction::Deny => {
                    entry.state = EntryState::Denied;
                    entry.violations = vec![summary::denial_violation(&by)];
                }
                ButtonAction::Silence | ButtonAction::Acknowledge => {}
            }
            entry.history.push((now, entry.state));
        }
        if self.has_routes {
            // The channel's worker sends these texts, as far as its receiver may read them.
            (entry.outcome, entry.report) = (None, None);
            entry
                .violations
                .retain(|one| one.rule == LimitRule::DeniedByHuman);
        }
        let context = MessageContext {
            key: None,
            dashboard: &self.dashboard,
            stop_epoch: press.stop_epoch,
            now,
        };
        message::entry_message(MessageKind::Answered, &entry, context).to_replacement_body()
    }

    /// Explains a refusal by the coordinator. If another person has already
    /// decided, it names that person.
    fn explain_refusal(&self, press: &VerifiedButtonClick, why: &str) -> String {
        if let Some((by, verb)) = self.lock_click_log().decision_for(press) {
            return already_decided_text(verb, by.as_str());
        }
        if let Some(entry) = self.entry_cache.get(&press.entry)
            && entry.state != EntryState::AwaitingApproval
        {
            if summary::is_denied_by_user(&entry) {
                let by = entry
                    .violations
                    .iter()
                    .map(|v| v.reason.as_str())
                    .collect::<Vec<_>>()
                    .join("; ");
                return format!("Already decided: denied by {by}.");
            }
            if let Some(by) = &entry.approved_by {
                return already_decided_text(ButtonAction::Approve, by);
            }
        }
        format!("The coordinator refused: {why}.")
    }

    fn lock_click_log(&self) -> std::sync::MutexGuard<'_, ButtonClickLog> {
        self.answered.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An approval holds only if the action is unchanged and no emergency stop was set since the user
/// saw it (protocol rules M7, M8).
fn command_of(press: &VerifiedButtonClick) -> PortResult<Command> {
    let entry = press.entry.clone();
    match press.verb {
        ButtonAction::Approve => Ok(Command::Approve {
            entry,
            digest: press.digest.clone(),
            stop_epoch: press.stop_epoch,
        }),
        ButtonAction::Deny => Ok(Command::Deny {
            entry,
            why: "denied in Slack, no reason given".to_owned(),
        }),
        ButtonAction::Acknowledge => acknowledged_incident(press)
            .map(|incident| SteeringStep::Acknowledge { incident }.into())
            .ok_or_else(|| PortError::refused("the button", "it names no incident")),
        ButtonAction::Silence => Err(PortError::refused(
            "the ledger",
            "a silence is not a ledger entry",
        )),
    }
}

fn acknowledged_incident(press: &VerifiedButtonClick) -> Option<IncidentRef> {
    let named = serde_json::from_str::<IncidentRef>(press.entry.as_str());
    named
        .ok()
        .filter(|_| press.verb == ButtonAction::Acknowledge)
}

fn already_decided_text(verb: ButtonAction, by: &str) -> String {
    let did = match verb {
        ButtonAction::Approve => "approved",
        ButtonAction::Deny => "denied",
        ButtonAction::Silence => "silenced",
        ButtonAction::Acknowledge => "acknowledged",
    };
    format!("Already decided by {by}: {did}.")
}
