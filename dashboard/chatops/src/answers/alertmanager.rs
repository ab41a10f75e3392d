//! Reads and silences alerts through version 2 of the Alertmanager API.

use super::settings::{SilenceSettings, endpoint_url, parse_server_url};
use crate::http::{HttpResponse, RetryingHttpClient};
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use picket_files::TokenFile;
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SERVICE_NAME: &str = "Alertmanager";

/// The labels of an alert. Alertmanager identifies an alert by its full label set.
pub type AlertLabels = BTreeMap<String, String>;

/// A client for the Alertmanager of one cluster.
#[derive(Debug)]
pub struct AlertmanagerClient {
    http: RetryingHttpClient,
    url: Url,
    token: Option<TokenFile>,
    /// Duration of a silence.
    pub minutes: u32,
}

#[derive(Deserialize)]
struct FiringAlert {
    labels: AlertLabels,
}

impl AlertmanagerClient {
    /// Creates the client and reads the token, if one is configured.
    ///
    /// # Errors
    /// `Refused` if the address is invalid or the file contains no token.
    pub fn new(http: RetryingHttpClient, settings: &SilenceSettings) -> PortResult<Self> {
        let refused = |key: &str, why: String| {
            PortError::refused(format!("chatops.answers.silences.{key}"), why)
        };
        let has_token = !settings.token_file.is_empty();
        let url = parse_server_url(&settings.url, has_token).map_err(|why| refused("url", why))?;
        let token = has_token
            .then(|| TokenFile::open(&settings.token_file))
            .transpose()
            .map_err(|e| refused("token_file", e.to_string()))?;
        Ok(Self {
            http,
            url,
            token,
            minutes: settings.minutes,
        })
    }

    fn token(&self) -> Option<Secret> {
        self.token
            .as_ref()
            .map(|file| Secret::new(&*file.current()))
    }

    /// Returns the labels of all firing alerts with this name that are not silenced.
    ///
    /// # Errors
    /// Same as [`RetryingHttpClient::get`].
    pub async fn fetch_firing_alerts(&self, name: &str) -> PortResult<Vec<AlertLabels>> {
        let name = name
            .replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace('\n', "\\n");
        let query = [
            ("active", "true"),
            ("silenced", "false"),
            ("inhibited", "false"),
            ("filter", &*format!("alertname=\"{name}\"")),
        ];
        let url = endpoint_url(&self.url, &["api", "v2", "alerts"], &query);
        let reply: HttpResponse = self
            .http
            .get(SERVICE_NAME, &url, self.token().as_ref(), |reply| {
                reply.outcome_by_status(SERVICE_NAME)
            })
            .await?;
        let alerts: Vec<FiringAlert> =
            serde_json::from_slice(&reply.body).map_err(|_| PortError::Unavailable {
                what: SERVICE_NAME.to_owned(),
                why: "the response is not a list of alerts".to_owned(),
            })?;
        Ok(alerts.into_iter().map(|alert| alert.labels).collect())
    }

    /// Silences only the alert with exactly these labels. `now` is the wall clock.
    ///
    /// # Errors
    /// Same as [`RetryingHttpClient::post`].
    pub async fn silence_alert(
        &self,
        labels: &AlertLabels,
        now: Timestamp,
        by: &str,
        comment: &str,
    ) -> PortResult<()> {
        let matchers: Vec<Value> = labels
            .iter()
            .map(|(name, value)| json!({ "name": name, "value": value, "isRegex": false }))
            .collect();
        let until = now.plus_ms(i64::from(self.minutes) * 60_000);
        let silence = json!({
            "matchers": matchers, "startsAt": now.to_rfc3339(), "endsAt": until.to_rfc3339(), "createdBy": by, "comment": comment,
        });
        let url = endpoint_url(&self.url, &["api", "v2", "silences"], &[]);
        self.http
            .post(
                SERVICE_NAME,
                &url,
                self.token().as_ref(),
                &silence,
                |reply| reply.outcome_by_status(SERVICE_NAME),
            )
            .await
            .map(drop)
    }
}
