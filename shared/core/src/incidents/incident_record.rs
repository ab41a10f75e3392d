//! The incident record that is published on the bus topic `incident.<id>`.

use crate::action::Digest;
use crate::case_decision::CaseDecision;
use crate::change::Suspect;
use crate::details::Details;
use crate::diagnosis::Diagnosis;
use crate::ids::{EntryId, IncidentId, ServiceId};
use crate::incident::{Incident, IncidentStatus};
use crate::investigation::Investigation;
use crate::pages::{Quiet, Trouble};
use crate::steering::{IncidentRef, Mute, Steering};
use crate::time::{CLOCK_JUMP_MIN_MS, Timestamp};
use crate::topics;
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// An incident keeps its symptoms after they have ended, and gets none while new pods start.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PodsNow {
    /// They have stopped crashing, and are all ready.
    Steady,
    /// Requests reach no ready pod, although no symptom shows it.
    NotServing,
}

/// The newest record of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct IncidentRecord {
    pub incident: Incident,
    /// The diagnosis, once there is one.
    #[serde(default)]
    pub diagnosis: Option<Diagnosis>,
    /// The decision in words: `permitted`, `denied: …`, `abstained: …`.
    #[serde(default)]
    pub decision: Option<String>,
    /// The ledger entry of its proposal.
    #[serde(default)]
    pub entry: Option<EntryId>,
    /// When the incident began to need human intervention. `None` while Picket handles the
    /// incident, and after it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs_person_since: Option<Timestamp>,
    /// Why it does not page at present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiet: Option<Quiet>,
    /// What page settings look at. `None` for an episode, and in the records of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
    /// When its severity last rose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worsened_at: Option<Timestamp>,
    /// True if the problem already existed when Picket first read the cluster. Such an incident is
    /// listed but does not page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_there_before: bool,
    /// True if the incident ended because Picket saw its workload work again. It also ends if it is
    /// accepted or merged, or if its workload or cluster is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_recovered: bool,
    /// The workloads whose pods now differ from what the incident's symptoms suggest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pods_now: Vec<(ServiceId, PodsNow)>,
    /// The changes that may have caused the incident, the most likely first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspects: Vec<Suspect>,
    /// Only in stored records. Investigations have a topic of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub investigation: Option<Box<Investigation>>,
}

impl IncidentRecord {
    /// Returns the workloads whose pods are in this state.
    pub fn with_pods(&self, state: PodsNow) -> impl Iterator<Item = &ServiceId> {
        let found = self.pods_now.iter().filter(move |(_, now)| *now == state);
        found.map(|(workload, _)| workload)
    }

    /// Prefix of the topics of all incidents.
    pub const TOPIC_PREFIX: &'static str = topics::INCIDENT.prefix;

    /// Prefix of the ids of incidents that an observer opened, based on what the cluster's API
    /// shows.
    pub const API_ID_PREFIX: &'static str = "api-";

    /// Returns true if an observer opened this incident from the cluster's API. Agents open all
    /// other incidents.
    #[must_use]
    pub fn is_from_api(&self) -> bool {
        self.incident.id.as_str().starts_with(Self::API_ID_PREFIX)
    }

    /// Returns how the ids begin that an observer gives to the incidents of a workload.
    #[must_use]
    pub fn api_id_prefix(workload: &ServiceId) -> String {
        let digest = Digest::of(workload.to_string().as_bytes());
        format!("{}{}-", Self::API_ID_PREFIX, &digest.0[..12])
    }

    /// Returns true if an observer opened this incident for the workload.
    #[must_use]
    pub fn is_named_after(&self, workload: &ServiceId) -> bool {
        let prefix = Self::api_id_prefix(workload);
        self.incident.id.as_str().starts_with(&prefix)
    }

    /// Moves the times that lie in the future to `now`, if a clock that was ahead has written the
    /// record. Waits that count from them would not end. Returns true if it has changed the record.
    pub fn backdate(&mut self, now: Timestamp) -> bool {
        let incident = &mut self.incident;
        if incident.updated_at.since_ms(now) < CLOCK_JUMP_MIN_MS {
            return false;
        }
        let of_anomalies = incident.anomalies.iter_mut();
        let times = [
            &mut incident.opened_at,
            &mut incident.onset,
            &mut incident.updated_at,
        ]
        .into_iter()
        .chain(of_anomalies.flat_map(|anomaly| [&mut anomaly.onset, &mut anomaly.last_seen]))
        .chain(&mut self.needs_person_since)
        .chain(&mut self.worsened_at)
        .chain(self.trouble.as_mut().map(|trouble| &mut trouble.since))
        .chain(self.diagnosis.as_mut().map(|diagnosis| &mut diagnosis.at));
        for at in times {
            *at = now.min(*at);
        }
        true
    }

    /// Returns the mute that holds back its pages.
    #[must_use]
    pub fn mute<'a>(&self, steering: &'a Steering, now: Timestamp) -> Option<&'a Mute> {
        let (named, onset) = (IncidentRef::from(&self.incident), self.incident.onset);
        let mutes = steering.mutes_of(&named, onset, self.worsened_at, now);
        mutes
            .filter(|_| self.incident.status == IncidentStatus::Open)
            .max_by_key(|mute| mute.until)
    }

    /// Returns why it does not page. Its author does not know of the `mute`, which comes first.
    #[must_use]
    pub fn quiet_with(&self, mute: Option<&Mute>) -> Option<Quiet> {
        let muted = mute.map(|mute| Quiet::Muted { until: mute.until });
        muted.or_else(|| self.quiet.clone())
    }

    /// Sets the decision, as a sentence and as a fact.
    #[must_use]
    pub fn with_decision(mut self, decision: Option<CaseDecision>) -> Self {
        self.decision = decision.as_ref().map(ToString::to_string);
        if let Some(diagnosis) = &mut self.diagnosis {
            diagnosis.details.decision = decision;
        }
        self
    }

    /// Returns the facts of the diagnosis, which are empty until there is one.
    #[must_use]
    pub fn details(&self) -> &Details {
        static EMPTY: LazyLock<Details> = LazyLock::new(Details::default);
        match &self.diagnosis {
            Some(diagnosis) => &diagnosis.details,
            None => &EMPTY,
        }
    }

    /// Returns the bus topic of an incident.
    #[must_use]
    pub fn topic(incident: &IncidentId) -> String {
        topics::INCIDENT.at(incident).name
    }
}

/// How recent a cluster's telemetry is, published on the topic `freshness.<cluster>`.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freshness {
    /// Event time of the newest signal.
    pub at: Timestamp,
}

impl Freshness {
    /// Prefix of the topics of all clusters.
    pub const TOPIC_PREFIX: &'static str = topics::FRESHNESS.prefix;

    /// Returns the bus topic of a cluster.
    #[must_use]
    pub fn topic(cluster: &crate::ids::ClusterName) -> String {
        topics::FRESHNESS.at(cluster).name
    }
}

/// How far the agents are behind a cluster's telemetry. They publish it while they are, and once
/// more when they have caught up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetectionLag {
    pub cluster: crate::ids::ClusterName,
    /// The age of the telemetry that the agents are reading; 0 if they have caught up.
    pub lag_ms: i64,
    pub at: Timestamp,
}

impl DetectionLag {
    /// Prefix of the topics of all clusters.
    pub const TOPIC_PREFIX: &'static str = topics::DETECTION_LAG.prefix;

    #[must_use]
    pub fn topic(&self) -> String {
        topics::DETECTION_LAG.of(&self.cluster).name
    }
}
