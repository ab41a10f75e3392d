//! On-call pages about problems that a cluster's API shows. The observer opens and resolves them;
//! the components that send notifications read them from the bus.

use crate::ids::{ClusterName, IncidentId, ServiceId};
use crate::ports::{Bus, PortResult};
use crate::severity::Severity;
use crate::time::Timestamp;
use crate::topics;
use serde::{Deserialize, Serialize};

/// The latest on-call page about a workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemPage {
    /// The workload that has the problem.
    pub workload: ServiceId,
    /// The incident that opened the page.
    pub incident: IncidentId,
    /// The severity of the incident: 1 or 2.
    pub severity: Severity,
    /// The problem in one sentence.
    #[serde(deserialize_with = "crate::redact::older::sentence")]
    pub summary: String,
    /// The recommended next step for the on-call engineer.
    pub next_step: String,
    /// When the problem began.
    pub since: Timestamp,
    /// When the page ended; `None` while the problem lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_at: Option<Timestamp>,
    /// An agent has already sent a page about the workload to `mesh.page_url`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sent_by_agent: bool,
    /// True if the page ended because Picket saw the workload work again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_recovered: bool,
    /// True if an action of Picket has gone wrong. No mute holds such a page back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_about_action: bool,
}

impl ProblemPage {
    /// The prefix of the topics of all pages.
    pub const TOPIC_PREFIX: &'static str = topics::PAGE.prefix;

    /// Returns the topic of a workload's page.
    #[must_use]
    pub fn topic(workload: &ServiceId) -> String {
        topics::PAGE.of_service(workload).name
    }

    /// Returns the deduplication key. Receivers treat pages with the same key as one page, as they
    /// do for the pages of agents.
    #[must_use]
    pub fn deduplication_key(&self) -> String {
        format!("{}|{}", self.incident, self.workload)
    }

    /// Returns the message text, in one line.
    #[must_use]
    pub fn text(&self) -> String {
        format!(
            "{} {}: {} (Next: {})",
            self.severity, self.workload, self.summary, self.next_step
        )
    }

    /// Publishes the page on the bus.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn publish<B: Bus>(&self, bus: &B) -> PortResult<()> {
        topics::PAGE.of_service(&self.workload).put(bus, self).await
    }

    /// Returns the newest page of each workload in a cluster, including pages that have ended.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn list_for_cluster<B: Bus>(bus: &B, cluster: &ClusterName) -> PortResult<Vec<Self>> {
        Ok(topics::PAGE.of(cluster).read(bus).await?.collect())
    }

    /// Returns the open pages of a cluster that no agent sends to `mesh.page_url`, each with the key
    /// under which it still has to go there.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn list_for_pager<B: Bus>(
        bus: &B,
        cluster: &ClusterName,
    ) -> PortResult<Vec<(Self, Option<String>)>> {
        let mut pages = Self::list_for_cluster(bus, cluster).await?;
        pages.retain(|page| page.over_at.is_none() && !page.sent_by_agent);
        if pages.is_empty() {
            return Ok(Vec::new());
        }
        let marks = bus.latest(&topics::PAGE_SENT.of(cluster).name, 0).await?;
        let marks = Vec::from_iter(
            marks
                .into_iter()
                .filter_map(|one| String::from_utf8(one.value).ok()),
        );
        let with_key = |page: Self| {
            let key = page.deduplication_key();
            let after_mute = marks
                .iter()
                .find(|mark| mark.starts_with(&format!("{key}|")));
            let unsent = (!marks.contains(&key)).then(|| after_mute.unwrap_or(&key).clone());
            (page, unsent)
        };
        Ok(pages.into_iter().map(with_key).collect())
    }

    /// Records that the page was sent to `mesh.page_url`. The record has its own topic because the
    /// observer may update the page at the same time.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn mark_sent<B: Bus>(&self, bus: &B) -> PortResult<()> {
        let topic = topics::PAGE_SENT.of_service(&self.workload).name;
        bus.put(&topic, self.deduplication_key().into_bytes()).await
    }

    /// Returns the key of the page that follows a mute. A receiver would drop one with the old key.
    #[must_use]
    pub fn key_after_mute(&self, until: Timestamp) -> String {
        format!("{}|{}", self.deduplication_key(), until.0)
    }

    /// Records that the page has to be sent after a mute, even if it was sent before.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn mark_muted<B: Bus>(&self, bus: &B, until: Timestamp) -> PortResult<()> {
        let topic = topics::PAGE_SENT.of_service(&self.workload).name;
        bus.put(&topic, self.key_after_mute(until).into_bytes())
            .await
    }
}

/// Returns true if one of these workloads has an open page that was not sent by an agent. In that
/// case, agents do not page again.
pub async fn has_open_page<B: Bus>(
    bus: &B,
    cluster: &ClusterName,
    workloads: &[ServiceId],
) -> PortResult<bool> {
    let pages = ProblemPage::list_for_cluster(bus, cluster).await?;
    Ok(pages.iter().any(|page| {
        page.over_at.is_none() && !page.sent_by_agent && workloads.contains(&page.workload)
    }))
}
