//! Adds diagnoses to Grafana as annotations of the organisation (Grafana, "Annotations HTTP API").

use super::answerer::DiagnosisSender;
use super::finding::AlertDiagnosis;
use super::settings::{GrafanaSettings, endpoint_url, parse_server_url};
use crate::http::RetryingHttpClient;
use crate::text::escape_and_truncate;
use picket_core::action::Digest;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_files::TokenFile;
use reqwest::Url;
use serde_json::{Value, json};

const SERVICE_NAME: &str = "Grafana's annotations";
const ANNOTATION_LENGTH_MAX: usize = 2000;
/// Number of hex digits in the tag that identifies an annotation.
const TAG_DIGITS: usize = 16;

/// A client for the annotations of one Grafana.
#[derive(Debug)]
pub struct GrafanaAnnotations {
    http: RetryingHttpClient,
    url: Url,
    token: TokenFile,
}

impl GrafanaAnnotations {
    /// Creates the client and reads the token.
    ///
    /// # Errors
    /// `Refused` if the address is invalid or the file contains no token.
    pub fn new(http: RetryingHttpClient, settings: &GrafanaSettings) -> PortResult<Self> {
        let refused = |key: &str, why: String| {
            PortError::refused(format!("chatops.answers.grafana.{key}"), why)
        };
        let url = parse_server_url(&settings.url, true).map_err(|why| refused("url", why))?;
        let token = TokenFile::open(&settings.token_file)
            .map_err(|e| refused("token_file", e.to_string()))?;
        Ok(Self { http, url, token })
    }
}

impl DiagnosisSender for GrafanaAnnotations {
    const TO: &'static str = "grafana";

    async fn answer(&self, finding: &AlertDiagnosis) -> PortResult<()> {
        let token = Secret::new(&*self.token.current());
        let incident = &finding.incident;
        // Search for the annotation first: an earlier attempt may have succeeded although its
        // response was lost.
        let tag = format!(
            "picket-{}",
            &Digest::of(format!("{}|{}", incident.id, finding.verdict).as_bytes()).0[..TAG_DIGITS]
        );
        let found = endpoint_url(
            &self.url,
            &["api", "annotations"],
            &[("tags", &tag), ("limit", "1")],
        );
        let found = self
            .http
            .get(SERVICE_NAME, &found, Some(&token), |reply| {
                reply.outcome_by_status(SERVICE_NAME)
            })
            .await?;
        if serde_json::from_slice::<Vec<Value>>(&found.body).is_ok_and(|found| !found.is_empty()) {
            return Ok(());
        }
        let service = &incident.service;
        let mut tags = vec![
            "picket".to_owned(),
            tag,
            format!("cluster:{}", service.cluster),
            format!("workload:{}", finding.workload()),
        ];
        if !service.namespace.is_empty() {
            tags.push(format!("namespace:{}", service.namespace));
        }
        // Grafana renders the text as HTML.
        let text = escape_and_truncate(
            &format!("{} ({})", finding.sentence, incident.id),
            ANNOTATION_LENGTH_MAX,
            |c| match c {
                '&' => Some("&amp;"),
                '<' => Some("&lt;"),
                '>' => Some("&gt;"),
                _ => None,
            },
        );
        let note = json!({ "time": incident.onset.0, "tags": tags, "text": text });
        let url = endpoint_url(&self.url, &["api", "annotations"], &[]);
        self.http
            .post(SERVICE_NAME, &url, Some(&token), &note, |reply| {
                reply.outcome_by_status(SERVICE_NAME)
            })
            .await
            .map(drop)
    }
}
