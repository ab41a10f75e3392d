//! The receivers and routes of the channels file.

use crate::bridge::decide::NotificationChannel;
use crate::settings::{
    ChatOpsSettings, PagerDutySettings, SettingsValidator, TeamsSettings, is_slack_id,
};
use crate::webhook::WebhookSettings;
use picket_core::ids::AgentKind;
use picket_core::secret::Secret;
use picket_core::selector::{Selector, names};
use picket_core::severity::Severity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The receiver of whatever no route matches.
pub const DEFAULT_RECEIVER: &str = "default";

/// The channels of one team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(from = "WrittenReceiver")]
pub struct Receiver {
    pub name: String,
    pub slack: SlackDestination,
    pub teams: TeamsSettings,
    pub pagerduty: PagerDutySettings,
    pub webhook: WebhookSettings,
    /// True if the file gives it nothing but a name. A channel with an empty address does not
    /// count, because a variable or a template may have lost its value.
    #[serde(skip)]
    pub is_declared_empty: bool,
}

/// The channels of one team. A receiver that has only a name discards its messages.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct WrittenReceiver {
    /// The name that routes use.
    name: String,
    slack: Option<SlackDestination>,
    teams: Option<TeamsSettings>,
    pagerduty: Option<PagerDutySettings>,
    webhook: Option<WebhookSettings>,
}

impl From<WrittenReceiver> for Receiver {
    fn from(written: WrittenReceiver) -> Self {
        Self {
            is_declared_empty: written.slack.is_none()
                && written.teams.is_none()
                && written.pagerduty.is_none()
                && written.webhook.is_none(),
            name: written.name,
            slack: written.slack.unwrap_or_default(),
            teams: written.teams.unwrap_or_default(),
            pagerduty: written.pagerduty.unwrap_or_default(),
            webhook: written.webhook.unwrap_or_default(),
        }
    }
}

/// Where a receiver's messages go in Slack. All receivers share the app in `slack`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SlackDestination {
    /// Channel id (`C…`) that the bot posts to. Takes precedence over the webhook.
    pub channel: String,
    /// URL of an incoming webhook, which is a secret.
    pub webhook: Secret,
}

/// Sends the messages that meet all its conditions to a receiver. An empty list matches everything.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The name of a receiver, or `default`.
    pub receiver: String,
    /// Names or patterns of clusters.
    #[serde(default, deserialize_with = "names")]
    pub clusters: Vec<String>,
    /// Names or patterns of namespaces.
    #[serde(default, deserialize_with = "names")]
    pub namespaces: Vec<String>,
    /// Names or patterns of workloads.
    #[serde(default, deserialize_with = "names")]
    pub workloads: Vec<String>,
    #[serde(default)]
    pub agents: Vec<AgentKind>,
    /// Numbers from 1 (worst) to 4.
    #[serde(default)]
    pub severities: Vec<Severity>,
    /// Also tries the following routes after a match.
    #[serde(default, rename = "continue")]
    pub continues: bool,
}

impl Route {
    /// A flattened `Selector` would accept a misspelt key, and then match everything.
    #[must_use]
    pub fn selector(&self) -> Selector {
        Selector {
            clusters: self.clusters.clone(),
            namespaces: self.namespaces.clone(),
            workloads: self.workloads.clone(),
        }
    }
}

impl Receiver {
    #[must_use]
    pub fn channels(&self) -> Vec<NotificationChannel> {
        let is_set = |channel: &NotificationChannel| match channel {
            NotificationChannel::Slack => {
                !self.slack.channel.is_empty() || !self.slack.webhook.is_empty()
            }
            NotificationChannel::Teams => !self.teams.webhook.is_empty(),
            NotificationChannel::PagerDuty => !self.pagerduty.routing_key_file.is_empty(),
            NotificationChannel::Webhook => !self.webhook.url.is_empty(),
        };
        Vec::from_iter(NotificationChannel::ALL.into_iter().filter(is_set))
    }

    fn validate(&self, at: &str, all: &ChatOpsSettings, validator: &mut SettingsValidator<'_>) {
        let key = |key: &str| format!("{at}{key}");
        validator.check_secure_url(&key("slack.webhook"), self.slack.webhook.expose());
        validator.check_secure_url(&key("teams.webhook"), self.teams.webhook.expose());
        validator.check_secure_url(&key("pagerduty.url"), &self.pagerduty.url);
        validator.require(
            !self.pagerduty.url.is_empty(),
            &key("pagerduty.url"),
            "must not be empty; omit it to use the default",
        );
        validator.require(
            self.teams.webhook.is_empty() || !all.dashboard_url.is_empty(),
            "dashboard_url",
            "is needed with Teams: the card's button links to it",
        );
        if !self.slack.channel.is_empty() {
            validator.require(
                is_slack_id(&self.slack.channel, &['C', 'G']),
                &key("slack.channel"),
                "must be a channel id such as C012AB3CD",
            );
            validator.require(
                !all.slack.bot_token_file.is_empty(),
                &key("slack.channel"),
                "needs `slack.bot_token_file` at the top of the file",
            );
        }
        if let Err(why) = self.webhook.parse_url() {
            validator.require(self.webhook.url.is_empty(), &key("webhook.url"), &why);
        }
    }
}

impl ChatOpsSettings {
    /// Returns the receivers, among which is always the default.
    #[must_use]
    pub fn all_receivers(&self) -> Vec<Receiver> {
        let mut all = self.receivers.clone();
        if all.iter().all(|one| one.name != DEFAULT_RECEIVER) {
            all.insert(0, self.top_receiver());
        }
        all
    }

    /// Returns the channels at the top of the file.
    pub(crate) fn top_receiver(&self) -> Receiver {
        let has_bot = !self.slack.bot_token_file.is_empty();
        let channel = has_bot.then(|| self.slack.channel.clone());
        Receiver {
            name: DEFAULT_RECEIVER.to_owned(),
            slack: SlackDestination {
                channel: channel.unwrap_or_default(),
                webhook: self.slack.webhook.clone(),
            },
            teams: self.teams.clone(),
            pagerduty: self.pagerduty.clone(),
            webhook: self.webhook.clone(),
            is_declared_empty: false,
        }
    }

    pub(crate) fn validate_routing(&self, validator: &mut SettingsValidator<'_>) {
        let top = self.top_receiver();
        top.validate("", self, validator);
        let mut names = BTreeSet::new();
        for (line, one) in self.receivers.iter().enumerate() {
            let at = format!("receivers[{line}].");
            let key = format!("{at}name");
            validator.require(!one.name.trim().is_empty(), &key, "must not be empty");
            validator.require(
                names.insert(one.name.as_str()),
                &key,
                "is already used by another receiver",
            );
            validator.require(
                one.name != DEFAULT_RECEIVER || top.channels().is_empty(),
                &key,
                "is `default`, as are the channels at the top of the file; keep one of the two",
            );
            one.validate(&at, self, validator);
        }
        names.insert(DEFAULT_RECEIVER);
        let known = Vec::from_iter(names.iter().copied()).join(", ");
        for (line, route) in self.routes.iter().enumerate() {
            validator.require(
                names.contains(route.receiver.as_str()),
                &format!("routes[{line}].receiver"),
                &format!("`{}` is not one of the receivers: {known}", route.receiver),
            );
            for why in route.selector().problems() {
                validator.require(false, &format!("routes[{line}]"), &why);
            }
        }
    }
}
