//! Posts each message as JSON with typed fields, for paging systems and scripts.

use crate::bridge::changes::announced_at;
use crate::bridge::conclusion_update::Advice;
use crate::bridge::decide::MessageKind;
use crate::bridge::pending::MessageSubject;
use crate::dashboard_link::DashboardLinks;
use crate::http::{RetryingHttpClient, parse_secure_url};
use crate::pagerduty::event::dedup_key;
use crate::routing::routes::Event;
use crate::summary::{MessageContent, describe_action};
use crate::text::sanitize_line;
use picket_core::investigation::Investigation;
use picket_core::model_text;
use picket_core::pages::StepKind;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::time::Clock;
use picket_files::TokenFile;
use reqwest::Url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// As much of a model's text as the other channels show.
const MODEL_TEXT_CHARS_MAX: usize = 600;

/// Settings for a structured webhook.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WebhookSettings {
    /// The URL that receives the messages; empty for none. It is a secret.
    pub url: Secret,
    /// File with a bearer token; empty for none. It needs an https URL.
    pub token_file: String,
}

impl WebhookSettings {
    /// Without a token, plain http is allowed, as services inside a cluster often have no TLS.
    pub(crate) fn parse_url(&self) -> Result<Url, String> {
        if !self.token_file.is_empty() {
            return parse_secure_url(self.url.expose());
        }
        let url = Url::parse(self.url.expose()).map_err(|e| format!("is not a valid URL: {e}"))?;
        match url.scheme() {
            "http" | "https" => Ok(url),
            _ => Err("must be an http or https URL".to_owned()),
        }
    }
}

pub(crate) struct WebhookDelivery {
    http: RetryingHttpClient,
    receiver: String,
    url: Url,
    token: Option<Box<TokenFile>>,
    dashboard: DashboardLinks,
    clock: Clock,
}

impl WebhookDelivery {
    pub fn new(
        http: RetryingHttpClient,
        receiver: &str,
        settings: &WebhookSettings,
        dashboard: DashboardLinks,
        clock: Clock,
    ) -> PortResult<Self> {
        let url = settings.parse_url();
        let token = (!settings.token_file.is_empty())
            .then(|| TokenFile::open(&settings.token_file))
            .transpose()
            .map_err(|e| PortError::refused("webhook.token_file", e.to_string()))?;
        Ok(Self {
            http,
            receiver: receiver.to_owned(),
            url: url.map_err(|why| PortError::refused("webhook.url", why))?,
            token: token.map(Box::new),
            dashboard,
            clock,
        })
    }

    pub async fn post(&self, kind: MessageKind, subject: &MessageSubject) -> PortResult<()> {
        let (what, body) = ("the webhook", self.body(kind, subject));
        let token = self.token.as_ref().map(|one| Secret::new(&*one.current()));
        self.http
            .post(what, &self.url, token.as_ref(), &body, |reply| {
                reply.outcome_by_status(what)
            })
            .await
            .map(drop)
    }

    fn body(&self, kind: MessageKind, subject: &MessageSubject) -> Value {
        let content = MessageContent::for_subject(kind, subject, (self.clock)());
        let is_firing = matches!(kind, MessageKind::Ask | MessageKind::Page);
        let link = self.dashboard.subject_url(subject);
        let (mut event, mut incident, mut approvals) = (None, None, Vec::new());
        let (about, resolution) = match subject {
            MessageSubject::Entry(entry) => {
                event = Some(Event::of_entry(entry));
                incident = entry.proposal.named_incident();
                if kind == MessageKind::Ask {
                    approvals.push(json!({
                        "id": entry.id,
                        "action": describe_action(entry),
                        "digest": entry.digest,
                        "expires_at": entry.deadline.map(|at| at.to_rfc3339()),
                        "link": link,
                    }));
                }
                let outcome = entry.outcome.as_ref().map(|one| one.as_str());
                let resolution = json!({ "state": entry.state, "outcome": outcome, "approved_by": entry.approver() });
                ("action", resolution)
            }
            MessageSubject::Gone(_) => ("action", json!({ "state": "unknown" })),
            MessageSubject::Part(update) => {
                event = Some(Event::of_component(update.state.part.cluster()));
                ("component", json!({ "state": "recovered" }))
            }
            MessageSubject::Problem(update) => {
                let problem = &update.step.page;
                event = Some(Event {
                    place: problem.workload.clone(),
                    agent: update.agent(),
                    severity: problem.severity,
                });
                incident = (!problem.is_cap()).then_some(&problem.incident);
                let about = if problem.is_cap() { "cap" } else { "incident" };
                let resolution = match update.step.kind {
                    StepKind::Mute(until) => {
                        json!({ "state": "muted", "until": until.to_rfc3339() })
                    }
                    _ if problem.has_recovered => json!({ "state": "recovered" }),
                    _ => json!({ "state": "ended" }),
                };
                (about, resolution)
            }
            MessageSubject::Notice(notice) => {
                event.clone_from(&notice.event);
                (notice.kind.as_str(), json!({ "state": "ended" }))
            }
            MessageSubject::Conclusion(update) => {
                incident = Some(&update.advice.incident);
                ("conclusion", Value::Null)
            }
        };
        let event = event.as_ref();
        let place = match subject {
            MessageSubject::Conclusion(update) => update.advice.service.clone(),
            _ => event.map(|one| one.place.clone()).unwrap_or_default(),
        };
        let name = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let status = if is_firing { "firing" } else { "resolved" };
        let mut details = BTreeMap::from_iter(content.facts.iter().cloned());
        details.extend(content.why().map(|why| ("Why", why.to_owned())));
        let mut body = json!({
            "version": 1,
            "receiver": self.receiver,
            "key": dedup_key(subject.id()),
            "kind": about,
            "status": status,
            "cluster": name(place.cluster.as_str()),
            "namespace": name(&place.namespace),
            "workload": name(&place.name),
            "agent": event.and_then(|one| one.agent),
            "severity": event.map(|one| one.severity),
            "incident": incident,
            "title": content.title,
            "text": content.body,
            "details": details,
            "link": link,
            "approvals": approvals,
            "resolution": (!is_firing).then_some(resolution),
        });
        if let MessageSubject::Conclusion(update) = subject {
            // Neither of the other two, which open and close alerts.
            body["status"] = "info".into();
            body["follows"] = dedup_key(update.page.id()).into();
            body["text"] = update.advice.words().text().into();
            body["conclusion"] = conclusion_fields(&update.advice, &update.advice.run);
        }
        if let (MessageKind::Change, Some(entry)) = (kind, subject.entry()) {
            body["kind"] = "change".into();
            body["status"] = "info".into();
            body["key"] = dedup_key(&format!("change-{}", entry.id).into()).into();
            // A script that alerts by severity must not take this for a page.
            body["severity"] = Value::Null;
            body["resolution"] = Value::Null;
            body["change"] = json!({
                "id": entry.id,
                "action": describe_action(entry),
                "undoes": entry.parent,
                "playbook": entry.playbook.as_ref().map(|playbook| &playbook.name),
                "applied_at": announced_at(entry).map(|at| at.to_rfc3339()),
            });
        }
        body
    }
}

/// Lists each field by hand, so that the model's command stays out.
fn conclusion_fields(advice: &Advice, run: &Investigation) -> Value {
    let Some(found) = &run.conclusion else {
        return Value::Null;
    };
    let words = |text: &str| {
        let plain = model_text::plain(text, MODEL_TEXT_CHARS_MAX);
        (!plain.is_empty()).then(|| sanitize_line(&plain, MODEL_TEXT_CHARS_MAX))
    };
    let offer = advice.offer.as_ref().zip(found.offer);
    let action = found.action.as_ref().and_then(|named| named.sized.as_ref());
    let quotations = found.quotations.iter();
    json!({
        "model": run.model,
        "cause": words(&found.text),
        "is_unknown": found.is_unknown,
        "workload": found.workload,
        "object": words(&found.object),
        "harms_users": found.harms_users,
        "offer": offer.map(|(offer, verdict)| json!({ "action": offer.sentence(), "verdict": verdict })),
        "quotations": Vec::from_iter(quotations.filter_map(|quoted| words(&quoted.text))),
        "step": action.map(|action| action.sentence()).or_else(|| words(&found.step)),
        "suggestion": run.suggestion,
        "dissent": run.dissent().map(|second| conclusion_fields(advice, second)),
    })
}
