//! The records that the store keeps, and their conversion from ledger entries and incidents on the
//! bus.

use crate::measures::MetricSummary;
use crate::redacted::redacted;
use crate::retention::Retention;
use crate::sql::KEY_BYTES_MAX;
use crate::track_record::TrackRecordPoint;
use picket_core::access::{Activity, Target};
use picket_core::coordination::{LedgerEntry, StepState};
use picket_core::finding_record::FindingRecord;
use picket_core::foreign::ForeignEvidence;
use picket_core::ids::{AgentKind, EntryId, IncidentId};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::ledger::{EntryState, Obstacle};
use picket_core::limits::Violation;
use picket_core::outcome::{Adjudication, Outcome};
use picket_core::pages::PageDelivery;
use picket_core::playbook::PlaybookRef;
use picket_core::pod_inspection::PodEvidence;
use picket_core::ports::{PortError, PortResult};
use picket_core::proposal::Proposal;
use picket_core::rules::RuleQuestion;
use picket_core::severity::Severity;
use picket_core::suggested::Suggestion;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A decision of the coordinator about a proposal, with the inputs of that decision.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    pub id: EntryId,
    /// Time of the decision, by the coordinator's clock.
    pub made_at: Timestamp,
    /// Time of the last state change, or of the manual change in `by_others` if that is later.
    pub changed_at: Timestamp,
    pub agent: AgentKind,
    pub incident: IncidentId,
    pub state: EntryState,
    /// The higher of the severities that the agent and the coordinator assigned.
    pub severity: Severity,
    /// The entry that this one reverts, if it is an undo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<EntryId>,
    /// How far each step of a change of several objects has got.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepState>,
    /// The action that the agent proposed, and its reasons.
    pub proposal: Proposal,
    /// The input that the coordinator passed to the policy rules for this proposal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<RuleQuestion>,
    /// The limits that the proposal violated, if it was denied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<Violation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approved_by: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<Box<Suggestion>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub playbook: Option<Box<PlaybookRef>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing_approval_by: Option<String>,
    /// What shadowed or cancelled the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// A change that users made manually when Picket did not act.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_others: Option<ForeignEvidence>,
    /// All states of the entry, with the time of each change.
    pub history: Vec<(Timestamp, EntryState)>,
}

impl Decision {
    /// Returns the namespace that the action changes, and the agent that proposed it.
    #[must_use]
    pub fn target(&self) -> Target {
        Target::service(&self.proposal.action.service).of_agent(self.agent)
    }

    /// Converts a ledger entry. Omits the contents of changed objects, which are large and may hold
    /// secrets. Returns `None` if redaction fails or the history is empty; the ledger has no
    /// entries with an empty history.
    fn from_entry(entry: &LedgerEntry) -> Option<Self> {
        let (made_at, _) = *entry.history.first()?;
        let (moved_at, _) = *entry.history.last()?;
        let seen_at = entry
            .by_others
            .as_ref()
            .map_or(moved_at, |evidence| evidence.at);
        redacted(&Self {
            id: entry.id.clone(),
            made_at,
            changed_at: moved_at.max(seen_at),
            agent: entry.proposal.agent,
            incident: entry.proposal.incident.clone(),
            state: entry.state,
            severity: entry.severity,
            undoes: entry.parent.clone(),
            steps: entry.steps.clone(),
            proposal: entry.proposal.clone(),
            asked: entry.asked.as_deref().cloned(),
            violations: entry.violations.clone(),
            approved_by: entry.approver(),
            requested_by: entry.requested_by.clone(),
            suggestion: entry.suggestion.clone(),
            playbook: entry.playbook.clone(),
            standing_approval_by: entry.standing_approval_by.clone(),
            obstacle: entry.obstacle,
            outcome: entry.outcome.clone(),
            by_others: entry.by_others.as_deref().cloned(),
            history: entry.history.clone(),
        })
    }
}

/// Records that the store writes in one transaction. The constructors remove secrets from the
/// records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RecordBatch {
    pub(crate) decisions: Vec<Decision>,
    pub(crate) incidents: Vec<IncidentRecord>,
    #[serde(default)]
    pub(crate) grades: Vec<Adjudication>,
    #[serde(default)]
    pub(crate) measures: Vec<MetricSummary>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) findings: Vec<FindingRecord>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) activity: Vec<Activity>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) track_records: Vec<TrackRecordPoint>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) pod_evidence: Vec<PodEvidence>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) investigations: Vec<PublishedInvestigation>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) deliveries: Vec<PageDelivery>,
}

impl RecordBatch {
    /// Creates a batch from ledger entries.
    #[must_use]
    pub fn from_entries(entries: &[LedgerEntry]) -> Self {
        Self {
            decisions: convert_and_count_failures(entries, Decision::from_entry),
            ..Self::default()
        }
    }

    /// Creates a batch from incidents on the bus.
    #[must_use]
    pub fn from_incidents(records: &[IncidentRecord]) -> Self {
        Self {
            incidents: convert_and_count_failures(records, redacted),
            ..Self::default()
        }
    }

    /// Creates a batch from findings on the bus.
    #[must_use]
    pub fn from_findings(records: &[FindingRecord]) -> Self {
        let fits = |record: &FindingRecord| record.finding.id.len() <= KEY_BYTES_MAX;
        Self {
            findings: convert_and_count_failures(records, |record| redacted(record).filter(fits)),
            ..Self::default()
        }
    }

    /// Creates a batch from the evidence about quarantined pods.
    #[must_use]
    pub fn from_pod_evidence(all: &[PodEvidence]) -> Self {
        let fits = |one: &PodEvidence| one.incident.0.len() + one.entry.0.len() <= KEY_BYTES_MAX;
        Self {
            pod_evidence: convert_and_count_failures(all, |one| redacted(one).filter(fits)),
            ..Self::default()
        }
    }

    /// Creates a batch from investigations on the bus.
    #[must_use]
    pub fn from_investigations(all: &[PublishedInvestigation]) -> Self {
        let fits = |one: &PublishedInvestigation| one.incident.0.len() <= KEY_BYTES_MAX;
        Self {
            investigations: convert_and_count_failures(all, |one| redacted(one).filter(fits)),
            ..Self::default()
        }
    }

    /// Creates a batch from the deliveries of pages, which hold only names.
    #[must_use]
    pub fn from_deliveries(all: &[PageDelivery]) -> Self {
        let fits = |delivery: &&PageDelivery| delivery.sender.len() <= KEY_BYTES_MAX;
        Self {
            deliveries: all.iter().filter(fits).cloned().collect(),
            ..Self::default()
        }
    }

    /// Creates a batch from users' reviews of diagnoses.
    #[must_use]
    pub fn from_grades(grades: &[Adjudication]) -> Self {
        let fits = |grade: &Adjudication| grade.incident.as_str().len() <= KEY_BYTES_MAX;
        Self {
            grades: convert_and_count_failures(grades, |grade| redacted(grade).filter(fits)),
            ..Self::default()
        }
    }

    /// Creates a batch from the commands of users. Their names stay, even if they are email
    /// addresses.
    #[must_use]
    pub fn from_activity(commands: &[Activity]) -> Self {
        let clean = |command: &Activity| Activity {
            comment: picket_core::redact::RedactedProse::new(&command.comment).into(),
            ..command.clone()
        };
        Self {
            activity: commands.iter().map(clean).collect(),
            ..Self::default()
        }
    }

    /// Creates a batch from one-minute metric summaries.
    ///
    /// # Errors
    /// Returns `Refused` if a summary is invalid.
    pub fn from_metric_summaries(measures: Vec<MetricSummary>) -> PortResult<Self> {
        match measures.iter().find_map(MetricSummary::validation_error) {
            Some(why) => Err(PortError::refused("a measure", why)),
            None => Ok(Self {
                measures,
                ..Self::default()
            }),
        }
    }

    /// Removes records that are past their retention. The ledger and the bus deliver such records
    /// again after each start.
    #[must_use]
    pub fn without_expired(mut self, retention: &Retention, now: Timestamp) -> Self {
        self.decisions
            .retain(|decision| now.since_ms(decision.made_at) < retention.decisions_ms);
        self.incidents
            .retain(|record| now.since_ms(record.incident.updated_at) < retention.incidents_ms);
        self.findings
            .retain(|record| now.since_ms(record.updated_at) < retention.incidents_ms);
        self.pod_evidence
            .retain(|one| now.since_ms(one.at) < retention.incidents_ms);
        self.investigations
            .retain(|one| now.since_ms(one.investigation.started_at) < retention.incidents_ms);
        self.deliveries
            .retain(|delivery| now.since_ms(delivery.at) < retention.incidents_ms);
        self.grades
            .retain(|grade| now.since_ms(grade.at) < retention.decisions_ms);
        self.activity
            .retain(|command| now.since_ms(command.at) < retention.audit_ms);
        self
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.decisions.is_empty()
            && self.incidents.is_empty()
            && self.findings.is_empty()
            && self.grades.is_empty()
            && self.measures.is_empty()
            && self.activity.is_empty()
            && self.track_records.is_empty()
            && self.pod_evidence.is_empty()
            && self.investigations.is_empty()
            && self.deliveries.is_empty()
    }
}

fn convert_and_count_failures<T, U>(records: &[T], take: impl Fn(&T) -> Option<U>) -> Vec<U> {
    let taken: Vec<_> = records.iter().filter_map(take).collect();
    let lost = records.len() - taken.len();
    if lost > 0 {
        metrics::counter!("picket_store_unreadable_records_total").increment(lost as u64);
        tracing::error!(
            lost,
            "dropped records that cannot be deserialized after redaction"
        );
    }
    taken
}
