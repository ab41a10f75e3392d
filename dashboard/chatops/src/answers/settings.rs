//! Settings for replying to alerts with Picket's diagnosis. Each kind of reply is disabled until
//! its address is set.

use reqwest::Url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Replies to Alertmanager and Grafana alerts with Picket's diagnosis (docs/guides/alerts.md).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AnswerSettings {
    /// Adds each diagnosis to Grafana as an annotation.
    pub grafana: GrafanaSettings,
    /// Id of the Slack channel that receives alerts. Picket replies with its diagnosis in the
    /// alert's thread. Empty disables replies; needs `slack.bot_token_file`.
    pub thread_in: String,
    /// Alertmanagers in which Picket may silence alerts after a user confirms, one per cluster.
    pub silences: Vec<SilenceSettings>,
}

/// The Grafana that receives annotations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct GrafanaSettings {
    /// Grafana's URL. Empty disables annotations.
    pub url: String,
    /// File with the token of a service account that may write annotations.
    pub token_file: String,
}

/// The Alertmanager of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SilenceSettings {
    /// The cluster's name in `mesh.clusters`.
    pub cluster: String,
    /// URL of the cluster's Alertmanager.
    pub url: String,
    /// File with a bearer token for the Alertmanager; empty for none.
    pub token_file: String,
    /// How long a silence lasts.
    pub minutes: u32,
}

impl Default for SilenceSettings {
    fn default() -> Self {
        Self {
            cluster: String::new(),
            url: String::new(),
            token_file: String::new(),
            minutes: 120,
        }
    }
}

impl AnswerSettings {
    /// Returns true if annotations, thread replies and silences are all disabled.
    #[must_use]
    pub const fn is_off(&self) -> bool {
        self.grafana.url.is_empty() && self.thread_in.is_empty() && self.silences.is_empty()
    }
}

/// Validates a server address. With a token, plain `http` is allowed only for this machine.
///
/// # Errors
/// Returns why the address is invalid, without quoting it.
pub fn parse_server_url(text: &str, has_token: bool) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|e| format!("is not a valid URL: {e}"))?;
    let is_plain = url.username().is_empty()
        && url.password().is_none()
        && url.query().is_none()
        && url.fragment().is_none();
    if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() || !is_plain {
        return Err(
            "must be an http or https URL without credentials, query or fragment".to_owned(),
        );
    }
    let is_here = matches!(url.host_str(), Some("127.0.0.1" | "localhost" | "[::1]"));
    if has_token && url.scheme() == "http" && !is_here {
        return Err("must be https, because a token is sent there".to_owned());
    }
    Ok(url)
}

/// Returns the address of a path below the server's address.
pub(super) fn endpoint_url(base: &Url, steps: &[&str], query: &[(&str, &str)]) -> Url {
    let mut url = base.clone();
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop_if_empty().extend(steps);
    }
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_requires_https_except_on_loopback() {
        assert!(parse_server_url("http://alertmanager.monitoring.svc:9093", false).is_ok());
        assert!(parse_server_url("http://127.0.0.1:3000/grafana/", true).is_ok());
        for (bad, has_token) in [
            ("http://grafana.monitoring.svc", true),
            ("grafana:3000", false),
            ("https://a:b@c", false),
            ("ftp://a", false),
        ] {
            assert!(parse_server_url(bad, has_token).is_err(), "{bad}");
        }
    }

    #[test]
    fn keeps_base_path() {
        let base = Url::parse("https://ops.example/grafana/").unwrap();
        assert_eq!(
            endpoint_url(&base, &["api", "x"], &[("a", "b c")]).as_str(),
            "https://ops.example/grafana/api/x?a=b+c"
        );
    }
}
