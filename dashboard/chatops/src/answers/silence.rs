//! Proposes to silence the alerts of a diagnosed incident, and silences them after a user confirms.

use super::alertmanager::{AlertLabels, AlertmanagerClient};
use super::answer_log::{read_json_or_default, write_json};
use super::answerer::DiagnosisSender;
use super::finding::AlertDiagnosis;
use crate::dashboard_link::DashboardLinks;
use crate::slack::button::{ApprovalRequest, ButtonKey};
use crate::slack::client::SlackClient;
use crate::slack::message;
use crate::text::sanitize_line;
use picket_core::action::Digest;
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::ports::{Bus, PortError, PortResult};
use picket_core::redact::redact_alert_labels;
use picket_core::time::Clock;
use picket_core::topics;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// Maximum number of stored proposals. The oldest are removed first.
const SILENCE_PROPOSALS_MAX: usize = 500;
/// Maximum number of alerts that one confirmation silences. A longer list is too hard to review.
const ALERTS_PER_SILENCE_MAX: usize = 20;
/// How long a proposed silence can be confirmed.
const PROPOSAL_TTL_MS: i64 = 12 * 3_600_000;

/// A function that maps an alert's labels and cluster to the affected service.
pub type AlertServiceLookup = Arc<dyn Fn(&AlertLabels, &ClusterName) -> ServiceId + Send + Sync>;

/// A function that checks whether a user (`human:kim`, `chat:kim`) may silence a service's alerts.
pub type SilencePermission = Box<dyn Fn(&str, &ServiceId) -> PermissionCheck + Send + Sync>;
/// Gives an error if the user lacks the role, or if the roles cannot be read.
pub type PermissionCheck = Pin<Box<dyn Future<Output = PortResult<()>> + Send>>;

/// A proposed or confirmed silence. Its JSON is published for the command line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SilenceProposal {
    pub incident: IncidentId,
    pub service: ServiceId,
    /// All labels of each alert to silence. Secrets in them are masked.
    pub alerts: Vec<AlertLabels>,
    /// Digest of `alerts`. A confirmation must match it, so it covers only the alerts the user saw.
    pub digest: Digest,
    pub minutes: u32,
    /// Wall-clock time of the proposal, in milliseconds.
    pub made_at: i64,
    /// The user who confirmed the silence. Set once all alerts are silenced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silenced_by: Option<String>,
    /// Why the last confirmation failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
}

impl SilenceProposal {
    /// Prefix of the bus topics on which proposed silences are published.
    pub const TOPIC_PREFIX: &'static str = topics::SILENCE.prefix;

    /// Returns the digest that identifies these alerts.
    #[must_use]
    pub fn digest_of(alerts: &[AlertLabels]) -> Digest {
        // Serialising cannot fail, because the labels are plain strings.
        Digest::of(&serde_json::to_vec(alerts).unwrap_or_default())
    }

    /// Returns the names of the alerts, with the labels that distinguish them.
    #[must_use]
    pub fn alert_lines(&self) -> Vec<String> {
        let line = |labels: &AlertLabels| {
            let name = labels.get("alertname").map_or("", String::as_str);
            let rest: Vec<_> = labels
                .iter()
                .filter(|(label, _)| *label != "alertname")
                .map(|(label, value)| format!("{label}={value}"))
                .collect();
            sanitize_line(&format!("{name} ({})", rest.join(", ")), 300)
        };
        self.alerts.iter().map(line).collect()
    }
}

/// Stores proposed silences, and creates each in its cluster's Alertmanager once a user confirms
/// it.
pub struct AlertSilencer {
    path: PathBuf,
    servers: BTreeMap<ClusterName, AlertmanagerClient>,
    wall: Clock,
    proposals: Mutex<Vec<SilenceProposal>>,
    /// Serialises confirmations, so that two users cannot silence the same alerts twice.
    confirming: tokio::sync::Mutex<()>,
    permission: OnceLock<SilencePermission>,
}

impl AlertSilencer {
    /// Loads the proposed silences from their file.
    ///
    /// # Errors
    /// `Unavailable` if the file cannot be read, `Damaged` if its content is invalid.
    pub fn open(
        path: PathBuf,
        servers: BTreeMap<ClusterName, AlertmanagerClient>,
        wall: Clock,
    ) -> PortResult<Self> {
        let proposals = Mutex::new(read_json_or_default(&path)?);
        Ok(Self {
            path,
            servers,
            wall,
            proposals,
            confirming: tokio::sync::Mutex::new(()),
            permission: OnceLock::new(),
        })
    }

    /// Makes every confirmation depend on the user's role. Only the first call counts.
    pub fn require(&self, permission: SilencePermission) {
        _ = self.permission.set(permission);
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SilenceProposal>> {
        self.proposals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the silence that was proposed for an incident.
    #[must_use]
    pub fn proposal_for(&self, incident: &IncidentId) -> Option<SilenceProposal> {
        self.lock()
            .iter()
            .find(|proposal| proposal.incident == *incident)
            .cloned()
    }

    fn save_proposal(&self, proposal: SilenceProposal) -> PortResult<()> {
        let mut proposals = self.lock();
        proposals.retain(|known| known.incident != proposal.incident);
        proposals.push(proposal);
        let too_many = proposals.len().saturating_sub(SILENCE_PROPOSALS_MAX);
        proposals.drain(..too_many);
        write_json(&self.path, &*proposals)
    }

    /// Silences the alerts of a proposal on behalf of the user `by`.
    ///
    /// # Errors
    /// `NotFound` if there is no proposal for the incident. `Refused` if the user lacks the role,
    /// or if the proposal was already confirmed, is too old, has changed since it was shown or is
    /// no longer needed. Otherwise the error of the coordinator or the Alertmanager.
    pub async fn confirm(
        &self,
        incident: &IncidentId,
        digest: &Digest,
        by: &str,
    ) -> PortResult<SilenceProposal> {
        let _one = self.confirming.lock().await;
        let refused = |why: String| PortError::refused("the silence", why);
        let mut proposal = self
            .proposal_for(incident)
            .ok_or_else(|| PortError::NotFound {
                what: format!("a silence for {incident}"),
            })?;
        if let Some(permission) = self.permission.get() {
            permission(by, &proposal.service).await?;
        }
        let now = (self.wall)();
        if let Some(by) = &proposal.silenced_by {
            return Err(refused(format!("{by} has already confirmed this silence")));
        }
        if proposal.digest != *digest {
            return Err(refused(
                "the alerts have changed since the silence was proposed; review the new proposal"
                    .to_owned(),
            ));
        }
        if now.0 - proposal.made_at > PROPOSAL_TTL_MS {
            return Err(refused(
                "the silence was proposed more than twelve hours ago".to_owned(),
            ));
        }
        let server = self.servers.get(&proposal.service.cluster);
        let server = server.ok_or_else(|| {
            refused(format!(
                "no Alertmanager is configured for {}",
                proposal.service.cluster
            ))
        })?;
        let mut firing = Vec::new();
        for name in proposal
            .alerts
            .iter()
            .filter_map(|labels| labels.get("alertname"))
            .collect::<BTreeSet<_>>()
        {
            firing.extend(server.fetch_firing_alerts(name).await?);
        }
        // Skip alerts that have ended or that an earlier attempt has silenced. The matchers need the
        // real values, and a proposal that an earlier release has stored has them too.
        let is_shown = |labels: &&AlertLabels| {
            proposal.alerts.contains(labels)
                || proposal.alerts.contains(&redact_alert_labels(labels))
        };
        let left: Vec<_> = firing.iter().filter(is_shown).collect();
        if left.is_empty() {
            return Err(refused(
                "all of the alerts have ended or are already silenced".to_owned(),
            ));
        }
        let comment = format!(
            "incident {incident} of {}, proposed by Picket",
            proposal.service
        );
        for labels in left {
            server.silence_alert(labels, now, by, &comment).await?;
        }
        proposal.silenced_by = Some(by.to_owned());
        proposal.failed = None;
        tracing::info!(%incident, by, alerts = proposal.alerts.len(), "alerts are silenced");
        if let Err(error) = self.save_proposal(proposal.clone()) {
            tracing::error!(%error, "cannot record a confirmed silence; after a restart it could be confirmed again");
        }
        Ok(proposal)
    }
}

/// Publishes proposed silences on the bus, and posts them in Slack if a bot or webhook is
/// configured.
pub struct SilenceProposer<B> {
    pub bus: B,
    pub silences: Arc<AlertSilencer>,
    pub service_of: AlertServiceLookup,
    /// The Slack client, and the key that signs the buttons.
    pub slack: Option<(Arc<SlackClient>, Option<ButtonKey>)>,
    pub dashboard: DashboardLinks,
    /// The mesh's clock, which a demo may speed up. Buttons expire by this clock.
    pub clock: Clock,
}

impl<B: Bus + 'static> SilenceProposer<B> {
    /// Returns the firing alerts of an incident, with their labels redacted.
    async fn find_firing_alerts(
        &self,
        finding: &AlertDiagnosis,
        server: &AlertmanagerClient,
    ) -> PortResult<Vec<AlertLabels>> {
        let cluster = &finding.incident.service.cluster;
        let mut found = Vec::new();
        for name in finding.alert_names() {
            let firing = server.fetch_firing_alerts(name).await?;
            let is_meant = |labels: &&AlertLabels| {
                finding
                    .incident
                    .services
                    .contains(&(self.service_of)(labels, cluster))
            };
            match (
                firing.iter().filter(is_meant).cloned().collect::<Vec<_>>(),
                firing.as_slice(),
            ) {
                // Telemetry and the alert may use different names for the workload. Accept the
                // alert if it is the only one.
                (meant, [only]) if meant.is_empty() => found.push(only.clone()),
                (meant, _) => found.extend(meant),
            }
        }
        found.truncate(ALERTS_PER_SILENCE_MAX);
        Ok(found.iter().map(redact_alert_labels).collect())
    }
}

impl<B: Bus + 'static> DiagnosisSender for SilenceProposer<B> {
    const TO: &'static str = "silence";

    async fn answer(&self, finding: &AlertDiagnosis) -> PortResult<()> {
        let incident = &finding.incident;
        // No Alertmanager is configured for this cluster.
        let Some(server) = self.silences.servers.get(&incident.service.cluster) else {
            return Ok(());
        };
        let alerts = self.find_firing_alerts(finding, server).await?;
        if alerts.is_empty() {
            return Err(PortError::NotFound {
                what: format!(
                    "a firing alert for {} that is not already silenced",
                    incident.service
                ),
            });
        }
        let proposal = SilenceProposal {
            incident: incident.id.clone(),
            service: incident.service.clone(),
            digest: SilenceProposal::digest_of(&alerts),
            alerts,
            minutes: server.minutes,
            made_at: (self.silences.wall)().0,
            silenced_by: None,
            failed: None,
        };
        self.silences.save_proposal(proposal.clone())?;
        publish_proposal(&self.bus, &proposal).await?;
        let Some((client, key)) = &self.slack else {
            return Ok(());
        };
        let question = ApprovalRequest {
            entry: incident.id.as_str().into(),
            digest: proposal.digest.clone(),
            stop_epoch: 0,
            expires: (self.clock)().plus_ms(PROPOSAL_TTL_MS),
            warning: None,
        };
        let button = key.as_ref().map(|key| (key, &question));
        let posted = message::silence_proposal_message(
            &proposal,
            &finding.sentence,
            button,
            self.dashboard.incident_url(&incident.id),
        );
        client.post(&posted).await.map(drop)
    }
}

/// Publishes a proposed silence on the bus, where `picket incident silence` reads it.
pub(super) async fn publish_proposal<B: Bus>(
    bus: &B,
    proposal: &SilenceProposal,
) -> PortResult<()> {
    let topic = topics::SILENCE.bind().at(&proposal.incident);
    topic.put(bus, proposal).await
}
