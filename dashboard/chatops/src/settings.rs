//! Settings for chat and paging: the channels, the people, and the files with secrets.

use crate::answers::settings::{AnswerSettings, parse_server_url};
use crate::dashboard_link::DashboardLinks;
use crate::http::parse_secure_url;
use crate::people::{ChatRole, PeopleDirectory, PersonName, SlackUser};
use crate::routing::settings::{Receiver, Route};
use crate::webhook::WebhookSettings;
use picket_core::config::ConfigProblem;
use picket_core::readers::Sharing;
use picket_core::secret::Secret;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Chat and paging. All keys are optional. Without them, Picket sends nothing, and you approve on
/// the dashboard or the command line.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ChatOpsSettings {
    /// Slack: messages with buttons to approve and deny.
    pub slack: SlackSettings,
    /// Microsoft Teams: messages, one-way.
    pub teams: TeamsSettings,
    /// PagerDuty: alerts, one-way.
    pub pagerduty: PagerDutySettings,
    /// A webhook that gets each message as JSON.
    pub webhook: WebhookSettings,
    /// The channels of each team. The channels above are the receiver `default`.
    pub receivers: Vec<Receiver>,
    /// Which receiver gets what. The first route that matches decides, and `default` gets the rest.
    pub routes: Vec<Route>,
    /// Replies to alerts with Picket's diagnosis. Each kind of reply is off until it is configured.
    pub answers: AnswerSettings,
    /// The dashboard's URL, for links in messages. Empty disables links. Required with Teams, whose
    /// only button is this link.
    pub dashboard_url: String,
    /// Tells this installation's alerts from those of others. The notifier sets it, not the file.
    #[serde(skip)]
    pub installation: String,
    /// The configuration sets it, not this file.
    #[serde(skip)]
    pub sharing: Sharing,
}

/// Settings for Slack messages and buttons.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SlackSettings {
    /// URL of an incoming webhook, which is a secret; empty for none. A webhook cannot update
    /// messages, so each decision is posted as a new message.
    pub webhook: Secret,
    /// File with the bot token (`xoxb-…`, scope `chat:write`); empty for none. Takes precedence
    /// over the webhook. A bot updates its messages in place.
    pub bot_token_file: String,
    /// Channel id (`C…`) that the bot posts to; needed with `bot_token_file`, unless a receiver
    /// has one.
    pub channel: String,
    /// File with the app's signing secret; needed with `listen`.
    pub signing_secret_file: String,
    /// `IP:PORT` where Slack's button clicks arrive (`POST /slack/interactions`); empty for
    /// messages without buttons.
    pub listen: String,
    /// Workspace id (`T…`) that button clicks must come from. Empty accepts any workspace if the
    /// signature is valid.
    pub team: String,
    /// App id (`A…`) that button clicks must come from. Empty accepts any app if the signature is
    /// valid.
    pub app: String,
    /// Maps Slack accounts to people. Accounts that are not listed cannot approve or deny.
    pub people: Vec<PersonSettings>,
    /// Base URL of Slack's Web API.
    pub api_url: String,
    /// The only origin (scheme, host and optional port) to which Picket sends responses to button
    /// clicks.
    pub response_origin: String,
}

impl Default for SlackSettings {
    fn default() -> Self {
        Self {
            webhook: Secret::default(),
            bot_token_file: String::new(),
            channel: String::new(),
            signing_secret_file: String::new(),
            listen: String::new(),
            team: String::new(),
            app: String::new(),
            people: Vec::new(),
            api_url: "https://slack.com/api/".to_owned(),
            response_origin: "https://hooks.slack.com".to_owned(),
        }
    }
}

/// A Slack account and the person who owns it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PersonSettings {
    /// Slack member id (`U…`).
    pub slack: String,
    /// The name with which the person signs in: `kim` for `user:kim`.
    pub person: String,
    /// `approver` or `viewer`.
    pub role: ChatRole,
}

/// Settings for Microsoft Teams messages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TeamsSettings {
    /// Address of the Workflows webhook; empty for none. It is a secret.
    pub webhook: Secret,
}

/// Settings for PagerDuty alerts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PagerDutySettings {
    /// File with the integration key of an Events API v2 integration (32 characters); empty for
    /// none.
    pub routing_key_file: String,
    /// URL of the Events API. Accounts in the EU region use
    /// `https://events.eu.pagerduty.com/v2/enqueue`.
    pub url: String,
}

impl Default for PagerDutySettings {
    fn default() -> Self {
        Self {
            routing_key_file: String::new(),
            url: "https://events.pagerduty.com/v2/enqueue".to_owned(),
        }
    }
}

/// Maximum length of `slack.people`. A longer list is probably a configuration mistake.
const PEOPLE_MAX: usize = 1000;

impl ChatOpsSettings {
    /// Returns all problems of the settings with their keys. `at` is the path of these settings,
    /// `orchestration.chatops`.
    #[must_use]
    pub fn find_problems(&self, at: &str) -> Vec<ConfigProblem> {
        let mut validator = SettingsValidator {
            at,
            problems: Vec::new(),
        };
        self.slack.validate(&self.receivers, &mut validator);
        self.validate_routing(&mut validator);
        if let Err(why) = DashboardLinks::new(&self.dashboard_url) {
            validator.require(false, "dashboard_url", &why);
        }
        self.validate_alert_reply_settings(&mut validator);
        validator.problems
    }

    fn validate_alert_reply_settings(&self, validator: &mut SettingsValidator<'_>) {
        let AnswerSettings {
            grafana,
            thread_in,
            silences,
        } = &self.answers;
        validator.check_server_url("answers.grafana.url", &grafana.url, true);
        let has_token = grafana.url.is_empty() || !grafana.token_file.is_empty();
        validator.require(
            has_token,
            "answers.grafana.token_file",
            "is needed with `url`: annotations are written with a token",
        );
        validator.require(
            thread_in.is_empty() || is_slack_id(thread_in, &['C', 'G']),
            "answers.thread_in",
            "must be a channel id such as C012AB3CD",
        );
        let has_bot = thread_in.is_empty() || !self.slack.bot_token_file.is_empty();
        validator.require(
            has_bot,
            "slack.bot_token_file",
            "is needed with `answers.thread_in`: a webhook cannot find the alert's message",
        );
        let mut clusters = BTreeSet::new();
        for (line, one) in silences.iter().enumerate() {
            let at = |key: &str| format!("answers.silences[{line}].{key}");
            validator.require(
                !one.cluster.is_empty(),
                &at("cluster"),
                "must name a cluster of `mesh.clusters`",
            );
            validator.require(
                clusters.insert(&one.cluster),
                &at("cluster"),
                "is already used by another entry",
            );
            validator.require(
                !one.url.is_empty(),
                &at("url"),
                "must name the cluster's Alertmanager",
            );
            validator.check_server_url(&at("url"), &one.url, !one.token_file.is_empty());
            validator.require(
                (1..=7 * 24 * 60).contains(&one.minutes),
                &at("minutes"),
                "must be between 1 and 10080 (one week)",
            );
        }
    }

    /// Returns the files with secrets that the settings name.
    #[must_use]
    pub fn secret_files(&self) -> Vec<&str> {
        let files = [
            &self.slack.bot_token_file,
            &self.slack.signing_secret_file,
            &self.pagerduty.routing_key_file,
            &self.webhook.token_file,
            &self.answers.grafana.token_file,
        ];
        let of_silences = self.answers.silences.iter().map(|one| &one.token_file);
        let of_receivers = (self.receivers.iter())
            .flat_map(|one| [&one.pagerduty.routing_key_file, &one.webhook.token_file]);
        let all = files
            .into_iter()
            .chain(of_silences)
            .chain(of_receivers)
            .map(String::as_str);
        all.filter(|file| !file.is_empty()).collect()
    }

    /// Returns the URLs that the notifier may call. Some are secrets.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        let mut urls = vec![self.answers.grafana.url.clone()];
        urls.extend(self.answers.silences.iter().map(|to| to.url.clone()));
        if !self.slack.bot_token_file.is_empty() {
            urls.push(self.slack.api_url.clone());
        }
        if !self.slack.listen.is_empty() {
            urls.push(self.slack.response_origin.clone());
        }
        for to in self.all_receivers() {
            let webhooks = [&to.slack.webhook, &to.teams.webhook, &to.webhook.url];
            urls.extend(webhooks.map(|url| url.expose().to_owned()));
            if !to.pagerduty.routing_key_file.is_empty() {
                urls.push(to.pagerduty.url);
            }
        }
        urls.retain(|url| !url.is_empty());
        urls
    }

    /// Returns true if no notification channel and no reply to alerts is configured.
    #[must_use]
    pub fn is_off(&self) -> bool {
        // A named receiver counts without a channel, because only the notifier may have its URL.
        self.receivers.is_empty()
            && self.top_receiver().channels().is_empty()
            && self.answers.is_off()
    }
}

impl SlackSettings {
    /// Builds the map from Slack accounts to users. Skips the invalid entries that
    /// [`ChatOpsSettings::find_problems`] reports.
    #[must_use]
    pub fn people_directory(&self) -> PeopleDirectory {
        let read = |p: &PersonSettings| {
            Some((
                SlackUser::new(&p.slack).ok()?,
                PersonName::new(&p.person).ok()?,
                p.role,
            ))
        };
        PeopleDirectory::new(self.people.iter().filter_map(read))
    }

    fn validate(&self, receivers: &[Receiver], validator: &mut SettingsValidator<'_>) {
        validator.check_secure_url("slack.api_url", &self.api_url);
        validator.check_secure_url("slack.response_origin", &self.response_origin);
        validator.require(
            !self.response_origin.is_empty(),
            "slack.response_origin",
            "must not be empty; omit it to use the default",
        );
        validator.require(
            self.api_url.ends_with('/'),
            "slack.api_url",
            "must end with `/`; omit it to use the default",
        );
        validator.require(
            self.bot_token_file.is_empty()
                || !self.channel.is_empty()
                || receivers.iter().any(|one| !one.slack.channel.is_empty()),
            "slack.channel",
            "must be a channel id such as C012AB3CD when there is a bot token",
        );
        validator.require(
            self.team.is_empty() || is_slack_id(&self.team, &['T']),
            "slack.team",
            "is not a workspace id such as T012AB3CD",
        );
        validator.require(
            self.app.is_empty() || is_slack_id(&self.app, &['A']),
            "slack.app",
            "is not an app id such as A012AB3CD",
        );
        if !self.listen.is_empty() {
            validator.require(
                self.listen.parse::<SocketAddr>().is_ok(),
                "slack.listen",
                "is not IP:PORT",
            );
            validator.require(
                !self.webhook.is_empty()
                    || !self.bot_token_file.is_empty()
                    || receivers.iter().any(|one| !one.slack.webhook.is_empty()),
                "slack.listen",
                "needs `webhook` or `bot_token_file`: without messages there are no buttons",
            );
            validator.require(
                !self.signing_secret_file.is_empty(),
                "slack.signing_secret_file",
                "is needed with `listen` to verify button presses",
            );
            let approvers = self
                .people
                .iter()
                .filter(|p| p.role == ChatRole::Approver)
                .count();
            validator.require(
                approvers > 0,
                "slack.people",
                "needs an approver when there are buttons",
            );
        }
        validator.require(
            self.people.len() <= PEOPLE_MAX,
            "slack.people",
            "has more than 1000 entries",
        );
        let mut accounts = BTreeSet::new();
        for (line, one) in self.people.iter().take(PEOPLE_MAX).enumerate() {
            if let Err(why) = SlackUser::new(&one.slack) {
                validator.require(false, &format!("slack.people[{line}].slack"), &why);
            }
            if let Err(why) = PersonName::new(&one.person) {
                validator.require(false, &format!("slack.people[{line}].person"), &why);
            }
            validator.require(
                accounts.insert(&one.slack),
                &format!("slack.people[{line}].slack"),
                "is already used by another entry",
            );
        }
    }
}

pub(crate) fn is_slack_id(text: &str, first: &[char]) -> bool {
    (3..=32).contains(&text.len())
        && text.starts_with(first)
        && text
            .bytes()
            .all(|b| b.is_ascii_uppercase() || b.is_ascii_digit())
}

pub(crate) struct SettingsValidator<'a> {
    at: &'a str,
    problems: Vec<ConfigProblem>,
}

impl SettingsValidator<'_> {
    pub(crate) fn require(&mut self, holds: bool, key: &str, why: &str) {
        if !holds {
            self.problems.push(ConfigProblem {
                key: format!("{}.{key}", self.at),
                why: why.to_owned(),
            });
        }
    }

    fn check_server_url(&mut self, key: &str, text: &str, has_token: bool) {
        if let Err(why) = parse_server_url(text, has_token)
            && !text.is_empty()
        {
            self.require(false, key, &why);
        }
    }

    pub(crate) fn check_secure_url(&mut self, key: &str, text: &str) {
        if let Err(why) = parse_secure_url(text)
            && !text.is_empty()
        {
            self.require(false, key, &why);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const FULL_SETTINGS: &str = "
slack:
  webhook: https://hooks.slack.com/services/T0/B0/secret-part
  bot_token_file: /run/secrets/slack-bot
  channel: C012AB3CD
  signing_secret_file: /run/secrets/slack-signing
  listen: 0.0.0.0:8088
  team: T012AB3CD
  app: A012AB3CD
  people:
    - { slack: U123, person: kim, role: approver }
    - { slack: U124, person: lee, role: viewer }
teams: { webhook: https://prod-1.westeurope.logic.azure.com/workflows/secret-flow }
pagerduty: { routing_key_file: /run/secrets/pagerduty }
dashboard_url: https://picket.example
";

    fn parse_settings(text: &str) -> ChatOpsSettings {
        serde_saphyr::from_str(text).unwrap()
    }

    #[track_caller]
    fn assert_invalid(text: &str, keys: &[&str]) {
        let problems = parse_settings(text).find_problems("chatops");
        let found: Vec<_> = problems.into_iter().map(|problem| problem.key).collect();
        let expected: Vec<_> = keys.iter().map(|key| format!("chatops.{key}")).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn parses_full_file_and_hides_secrets() {
        let settings = parse_settings(FULL_SETTINGS);
        assert_eq!(settings.find_problems("chatops"), []);
        assert!(!settings.is_off() && ChatOpsSettings::default().is_off());
        assert_eq!(settings.slack.people_directory().approvers().len(), 1);
        for shown in [
            format!("{settings:?}"),
            serde_json::to_string(&settings).unwrap(),
        ] {
            assert!(
                !shown.contains("secret-part") && !shown.contains("secret-flow"),
                "{shown}"
            );
        }
    }

    #[test]
    fn default_is_valid_and_disabled() {
        assert_eq!(ChatOpsSettings::default().find_problems("chatops"), []);
        assert_eq!(parse_settings("{}"), ChatOpsSettings::default());
    }

    #[test]
    fn problems_name_their_keys() {
        assert!(serde_saphyr::from_str::<ChatOpsSettings>("slak: {}").is_err());
        let unencrypted = "slack: { webhook: 'http://hooks.slack.com/x' }";
        assert_invalid(unencrypted, &["slack.webhook"]);
        assert_invalid("slack: { bot_token_file: /x }", &["slack.channel"]);
        let teams = "teams: { webhook: 'https://a.example/x' }";
        assert_invalid(teams, &["dashboard_url"]);
        let keys = [
            "slack.listen",
            "slack.listen",
            "slack.signing_secret_file",
            "slack.people",
        ];
        assert_invalid("slack: { listen: nowhere }", &keys);
        let answers = "answers: { grafana: { url: 'http://grafana.example' }, thread_in: general, silences: [{ cluster: a, url: 'a:1', minutes: 0 }] }";
        let keys = [
            "answers.grafana.url",
            "answers.grafana.token_file",
            "answers.thread_in",
            "slack.bot_token_file",
            "answers.silences[0].url",
            "answers.silences[0].minutes",
        ];
        assert_invalid(answers, &keys);
        let twice = "slack: { people: [{ slack: U1A, person: a, role: viewer }, { slack: U1A, person: 'b c', role: viewer }] }";
        assert_invalid(twice, &["slack.people[1].person", "slack.people[1].slack"]);
    }

    #[test]
    fn lists_the_urls_of_all_channels_in_use() {
        for (text, expected) in [
            ("{}", &[][..]),
            (
                "slack: { bot_token_file: /x, listen: '[::]:1' }",
                &["https://slack.com/api/", "https://hooks.slack.com"],
            ),
            (
                "{ webhook: { url: a }, answers: { grafana: { url: b } } }",
                &["b", "a"],
            ),
            (
                "receivers: [{ name: shop, slack: { webhook: a }, teams: { webhook: b },
                    pagerduty: { routing_key_file: /x, url: c } }]",
                &["a", "b", "c"],
            ),
        ] {
            let settings: ChatOpsSettings = serde_saphyr::from_str(text).unwrap();
            assert_eq!(settings.urls(), expected, "{text}");
        }
    }

    #[test]
    fn the_schema_names_every_key() {
        let schema = serde_json::to_string(&schemars::schema_for!(ChatOpsSettings)).unwrap();
        for key in [
            "signing_secret_file",
            "routing_key_file",
            "dashboard_url",
            "response_origin",
            "approver",
        ] {
            assert!(schema.contains(key), "{key}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_input_never_panics(text in "\\PC{0,300}", bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            for text in [text.clone(), format!("slack: {{ listen: '{text}', webhook: '{text}' }}"), String::from_utf8_lossy(&bytes).into_owned()] {
                if let Ok(settings) = serde_saphyr::from_str::<ChatOpsSettings>(&text) {
                    let _ = settings.find_problems("chatops");
                }
            }
        }
    }
}
