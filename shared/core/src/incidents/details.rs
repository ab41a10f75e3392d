//! The facts behind the sentences of a diagnosis. What people read is built from these.

use crate::anomaly::Anomaly;
use crate::blocker::Blocker;
use crate::case_decision::CaseDecision;
use crate::change::{ChangedObject, Suspect};
use crate::cluster_problem::ApiFacts;
use crate::decided::{Decided, Question};
use crate::ids::{EntryId, ServiceId};
use crate::mitigation::Assessment;
use crate::playbook::PlaybookRef;
use crate::readers::OtherTeams;
use crate::redact::Redacted;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// False if the author wrote only sentences, as earlier releases do. Reading fills it.
    pub is_filled: bool,
    /// False in the records of earlier releases, whose sentences are masked on reading.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_masked: bool,
    pub assessment: Option<Box<Assessment>>,
    /// What the cluster's API says about the incident's service.
    pub api: Option<Box<ApiFacts>>,
    /// The figures that the evidence quotes, by the evidence's id.
    pub measurements: BTreeMap<String, Measurement>,
    /// The cause as its agent words it: `pods of api hang`.
    pub clause: Option<String>,
    pub hang: Option<Hang>,
    /// The memory limit, if the working set has reached it.
    pub reached_limit_bytes: Option<f64>,
    /// The request rate as a multiple of the usual one, if it is high.
    pub load_factor: Option<f64>,
    /// The release that preceded the trouble.
    pub release: Option<Release>,
    pub seconds_after_release: Option<i64>,
    /// The revision before the one that a rollback takes out.
    pub previous_revision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blamed_change: Option<Box<BlamedChange>>,
    /// The other workloads that the blamed change has broken. Each has a suspect in the record, and
    /// its team owns that part of the incident.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub same_change: Vec<BrokenWorkload>,
    pub obstacle: Option<Obstacle>,
    /// True if the workload's update strategy lets the action stop all pods at once.
    pub stops_all_pods: bool,
    /// True once the remedy was carried out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_carried_out: bool,
    /// True while an unattended repair waits for the model's verdict.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_model: bool,
    /// The actions that did not end the harm.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_repairs: Vec<crate::action::RemediationKind>,
    /// True if a person had to decide, in records of earlier releases. Today the verdict says it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_approval: bool,
    /// Why, in those records.
    pub approval_reasons: Vec<String>,
    /// What a person must run after the approval, or the action has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed_command: Option<String>,
    /// Sentences for the approver.
    pub warnings: Vec<String>,
    /// The requests or calls that show where the failure begins.
    pub first_failure: Option<String>,
    /// The first new error, with the workload that reported it.
    pub new_error: Option<(ServiceId, Redacted)>,
    /// A workload, and a Secret of it that changed after its pods started and near the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_secret: Option<(ServiceId, String)>,
    /// A new error from each other namespace that suffers, for the team there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors_of_sufferers: Vec<(ServiceId, Redacted)>,
    /// The workloads whose changes the reasoning may quote. `None` in the records of earlier
    /// releases, whose texts have no owners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quoted: Option<BTreeSet<ServiceId>>,
    /// Only in a record that has been cut down to one team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub others: Option<Box<OtherTeams>>,
    /// A command that shows more of the place of the fault.
    pub next_command: Option<String>,
    /// What `IncidentRecord::decision` says.
    pub decision: Option<CaseDecision>,
    /// What keeps the repair from being offered, or did when the incident ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocker: Option<Blocker>,
    /// The latest action that a person has requested during the incident.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested_entry: Option<EntryId>,
    /// The playbook whose action is offered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub playbook: Option<Box<PlaybookRef>>,
    #[serde(skip_serializing_if = "PlaybookNotes::is_empty")]
    pub playbook_notes: PlaybookNotes,
    /// The latest diagnosis, if this is an earlier one on which Picket has acted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<Box<crate::diagnosis::Diagnosis>>,
    /// Since when the cluster's API has shown the incident's service as down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_since: Option<Timestamp>,
    /// True if requests stopped reaching the service's pods long after the incident began. That is
    /// a fault of its own, which the observer's page tells.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_later_cut_off: bool,
    /// The names of the alerts of the incident's service that ended before the incident did.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ended_alerts: BTreeSet<String>,
    /// The rules that led to the verdict, in their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decided: Vec<Decided>,
}

impl Details {
    /// A record must fit into one message on the bus.
    pub const ERRORS_OF_SUFFERERS_MAX: usize = 32;

    /// Returns the details of an author who sets every field that applies.
    #[must_use]
    pub fn filled() -> Self {
        Self {
            is_filled: true,
            is_masked: true,
            quoted: Some(BTreeSet::new()),
            ..Self::default()
        }
    }

    /// Returns the errors that it quotes with the workloads that reported them, the most telling first.
    pub fn errors(&self) -> impl Iterator<Item = (&ServiceId, &Redacted)> {
        let assessed = self.assessment.iter().flat_map(|found| &found.error);
        let all = assessed
            .chain(&self.new_error)
            .chain(&self.errors_of_sufferers);
        all.map(|(witness, error)| (witness, error))
    }

    /// Returns all that it quotes from programs' logs and telemetry.
    pub fn quotations(&self) -> impl Iterator<Item = (&ServiceId, &Redacted)> {
        let patterns = self.assessment.iter().flat_map(|found| &found.log_patterns);
        let logged = patterns.map(|(witness, pattern)| (witness, &pattern.text));
        self.errors().chain(logged)
    }

    /// Takes over what other teams need from the diagnosis of a workload that the same change broke.
    pub fn add_teams_of(&mut self, part: &Self, workload: &ServiceId) {
        for (witness, error) in part.errors() {
            let is_known = self
                .errors()
                .any(|(known, _)| known.namespace == witness.namespace);
            if !is_known && self.errors_of_sufferers.len() < Self::ERRORS_OF_SUFFERERS_MAX {
                self.errors_of_sufferers
                    .push((witness.clone(), error.clone()));
            }
        }
        if let (Some(quoted), Some(theirs)) = (&mut self.quoted, &part.quoted) {
            let elsewhere = theirs
                .iter()
                .filter(|other| other.namespace != workload.namespace);
            quoted.extend(elsewhere.cloned());
        }
    }

    /// Returns the workloads for which a step was ruled out.
    pub fn vetoed(&self) -> impl Iterator<Item = &ServiceId> {
        let rules = self.decided.iter();
        let vetoes = rules.filter(|rule| rule.question == Question::Veto);
        vetoes.map(|rule| &rule.workload)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measurement {
    /// The evidence without its figures.
    pub claim: String,
    /// As it was at the diagnosis.
    pub anomaly: Anomaly,
}

impl Measurement {
    /// Returns true if `later` continues the measured anomaly.
    #[must_use]
    pub fn is_of(&self, later: &Anomaly) -> bool {
        let [then, now] =
            [&self.anomaly, later].map(|a| (&a.service, a.symptom, &a.peer, &a.object));
        then == now
    }
}

/// The suspect that a diagnosis of a bad change names, as it was at the diagnosis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlamedChange {
    pub object: ChangedObject,
    pub at: Timestamp,
    /// Who changed what, and how long before the failure.
    pub what: String,
    pub why: String,
}

impl BlamedChange {
    #[must_use]
    pub fn new(suspect: &Suspect, what: String) -> Self {
        Self {
            object: suspect.change.object.clone(),
            at: suspect.change.at,
            what,
            why: suspect.why.clone(),
        }
    }

    /// Returns true if `later` suspects the same change for the same reason.
    #[must_use]
    pub fn is_of(&self, later: &Suspect) -> bool {
        (&self.object, self.at, &self.why) == (&later.change.object, later.change.at, &later.why)
    }
}

/// One of several workloads that a change has broken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokenWorkload {
    pub workload: ServiceId,
    /// Its repair, while that waits for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<EntryId>,
    /// True once its part of the incident has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_over: bool,
}

/// Why a team's playbook does not run, as sentences without a full stop.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaybookNotes {
    /// Describes a suspension that began during the incident.
    pub suspension: Option<String>,
    /// Says which labels keep one of the incident's alerts from its playbook.
    pub missing_labels: Option<String>,
}

impl PlaybookNotes {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.suspension.is_none() && self.missing_labels.is_none()
    }
}

/// What is known about a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Release {
    pub revision: Option<i64>,
    pub version: Option<String>,
    pub previous_version: Option<String>,
}

/// How a stuck process shows. Only earlier releases name the kinds after the first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hang {
    /// So many pods do badly while their siblings are well.
    OddPods(usize),
    OldCredentials,
    NoAnswer,
    Idle,
    Unready,
}

/// Why a named cause has no repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    Protected,
    NoRemedy,
    MissingReadings,
    /// A person can take the change back with the command of the first suspect.
    NeedsCommand,
    Other(String),
}
