//! Records which revisions of a workload were healthy, and chooses the target of a rollback.

use crate::action::{Action, Remediation};
use crate::change::FieldChange;
use crate::owner::ManagingTool;
use crate::ports::Readings;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fmt;

/// The maximum number of revisions, and of healthy templates, in the history of one workload.
pub const REVISIONS_MAX: usize = 32;
/// A template is healthy once all its pods have been ready for this long.
const HEALTHY_AFTER_MS: i64 = 10 * 60_000;
/// A Job that was created up to this long before a revision may belong to the same release.
const RELEASE_JOB_LEAD_MAX_MS: i64 = 30 * 60_000;
/// The coordinator refuses a proposal with a longer sentence.
const SENTENCE_BYTES_MAX: usize = 4096;

/// Identifies a pod template. A revision's number cannot do that, because rollbacks and restarts
/// change it.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TemplateId(u64);

impl TemplateId {
    /// Hashes a text that is equal for equal templates.
    #[must_use]
    pub fn from_template(template: &str) -> Self {
        let bytes = Sha256::digest(template).into_iter().take(8);
        Self(bytes.fold(0, |id, byte| (id << 8) | u64::from(byte)))
    }
}

/// A revision that the cluster still stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    pub number: i64,
    pub template: TemplateId,
    pub created: Option<Timestamp>,
    /// When its last pod became ready. `None` if one is not ready, or if it has fewer pods than the
    /// workload should have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_since: Option<Timestamp>,
}

/// A Job that is part of a release: a Helm or Argo CD hook, or a migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseJob {
    pub name: String,
    pub created: Timestamp,
}

/// What is known about the releases of a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RevisionHistory {
    /// The current revision, followed by earlier ones from newest to oldest.
    pub revisions: Vec<Revision>,
    /// When all pods of the current template were first ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_ready_at: Option<Timestamp>,
    /// True if the observer saw the current template arrive, and its pods not ready since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_never_ready: bool,
    /// The templates that the observer has seen healthy, the most recent last.
    pub healthy: Vec<TemplateId>,
    /// The templates that Picket has rolled back, the most recent last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taken_out: Vec<TemplateId>,
    /// Whether a Helm chart renders the workload, directly or through Argo CD or Flux.
    pub is_from_chart: bool,
    /// Whether the cluster deletes a revision once it has no pods: `revisionHistoryLimit: 0`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deletes_old_revisions: bool,
    /// The newest hook or migration Job in the workload's namespace.
    pub release_job: Option<ReleaseJob>,
    /// After a recent release: earlier revisions, each with what a rollback to it changes in the pod
    /// template.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rollbacks: Vec<(i64, Vec<FieldChange>)>,
    /// The earlier revisions that differ from the current one only by the marks of a release, such
    /// as a checksum.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub differ_in_marks: Vec<i64>,
}

/// Returns true if a rollback has replaced this revision: an older one has a higher number since.
/// Each revision is its number and the time of its creation.
pub fn is_replaced_by_rollback(
    (number, created): (i64, Option<Timestamp>),
    mut all: impl Iterator<Item = (i64, Option<Timestamp>)>,
) -> bool {
    all.any(|(other, at)| other > number && at.is_some() && at < created)
}

impl RevisionHistory {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Records the pod templates that are healthy now. Ready pods can still fail requests, so a
    /// template must also have run long enough since the service was last degraded (`degraded_at`).
    pub fn record_healthy(&mut self, degraded_at: Option<Timestamp>, now: Timestamp) {
        let is_old = |at| now.since_ms(at) >= HEALTHY_AFTER_MS;
        for revision in &self.revisions {
            if revision.ready_since.is_some_and(is_old) && degraded_at.is_none_or(is_old) {
                self.healthy.retain(|known| *known != revision.template);
                self.healthy.push(revision.template);
                // Someone has brought it back, and it has proved Picket wrong.
                self.taken_out.retain(|known| *known != revision.template);
            }
        }
        for templates in [&mut self.healthy, &mut self.taken_out] {
            templates.drain(..templates.len().saturating_sub(REVISIONS_MAX));
        }
    }

    /// Carries over from an earlier reading whether the current template has ever been ready.
    pub fn follow_readiness(&mut self, earlier: Option<&Self>) {
        let Some(current) = self.revisions.first() else {
            return;
        };
        match earlier.and_then(|earlier| Some((earlier, earlier.revisions.first()?))) {
            Some((earlier, then)) if then.template == current.template => {
                self.first_ready_at = earlier.first_ready_at;
                self.was_never_ready = earlier.was_never_ready;
            }
            replaced => self.was_never_ready = replaced.is_some(),
        }
        self.first_ready_at = self.first_ready_at.or(current.ready_since);
        self.was_never_ready &= self.first_ready_at.is_none();
    }

    /// Returns the earlier revisions that a rollback may restore, newest first.
    pub fn restorable(&self) -> impl Iterator<Item = &Revision> {
        self.revisions.iter().filter(|one| {
            let all = self
                .revisions
                .iter()
                .map(|other| (other.number, other.created));
            one.template != self.revisions[0].template
                && !self.taken_out.contains(&one.template)
                && !is_replaced_by_rollback((one.number, one.created), all)
        })
    }

    /// Returns the revision that brought the current template, unless that was the first one or a
    /// rollback. Restarts after it do not count.
    #[must_use]
    pub fn latest_release(&self) -> Option<&Revision> {
        let mut pairs = self.revisions.windows(2);
        let pair = pairs.find(|pair| pair[0].template != pair[1].template)?;
        (pair[1].created? < pair[0].created?).then_some(&pair[0])
    }

    /// Returns the newest revision that was healthy and differs from the current one.
    #[must_use]
    pub fn rollback_target(&self) -> Option<i64> {
        self.restorable()
            .find(|one| self.healthy.contains(&one.template))
            .map(|one| one.number)
    }

    /// Returns the fields that a rollback changes, if they are known.
    #[must_use]
    pub fn rollback_changes(&self, to_revision: i64) -> Option<&[FieldChange]> {
        let (_, fields) = self.rollbacks.iter().find(|(to, _)| *to == to_revision)?;
        (!fields.is_empty()).then_some(fields.as_slice())
    }

    /// Returns true if the current revision is the result of a rollback. Such a revision has the
    /// highest number, but is not the most recently created.
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        matches!(&self.revisions[..], [current, previous, ..] if current.created < previous.created)
    }

    /// Returns the hook or migration Job if it may belong to a release after `revision`.
    fn release_job_after(&self, revision: i64) -> Option<&ReleaseJob> {
        let job = self.release_job.as_ref()?;
        let is_related =
            |created: Timestamp| created.since_ms(job.created) <= RELEASE_JOB_LEAD_MAX_MS;
        self.revisions
            .iter()
            .any(|one| one.number > revision && one.created.is_none_or(is_related))
            .then_some(job)
    }
}

/// Why a rollback needs human approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RollbackRisk {
    NotSeenHealthy {
        revision: i64,
    },
    AlreadyRolledBack,
    /// The revision from which an undo takes the pod template will not last.
    CannotBeUndone,
    Job {
        name: String,
    },
    /// Helm itself installed the workload.
    HelmRelease,
    /// Another tool installed the workload from a Helm chart.
    Chart,
}

impl RollbackRisk {
    /// Returns the risks of an action; none if it is not a rollback.
    #[must_use]
    pub fn find_for_action(action: &Action, readings: Option<&Readings>) -> Vec<Self> {
        let Remediation::Rollback { to_revision } = action.remediation else {
            return Vec::new();
        };
        let not_seen = Self::NotSeenHealthy {
            revision: to_revision,
        };
        let Some(known) = readings.map(|readings| &readings.circumstances) else {
            return vec![not_seen];
        };
        let history = &known.history;
        let risks = [
            (history.rollback_target() != Some(to_revision)).then_some(not_seen),
            history.is_rolled_back().then_some(Self::AlreadyRolledBack),
            history
                .deletes_old_revisions
                .then_some(Self::CannotBeUndone),
            history.release_job_after(to_revision).map(|job| Self::Job {
                name: job.name.clone(),
            }),
            match known.owner {
                Some(ManagingTool::Helm { .. }) => Some(Self::HelmRelease),
                _ => history.is_from_chart.then_some(Self::Chart),
            },
        ];
        risks.into_iter().flatten().collect()
    }
}

impl fmt::Display for RollbackRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REVERT_IN_GIT_ADVICE: &str = "consider reverting the release in git instead";
        match self {
            Self::NotSeenHealthy { revision } => {
                let minutes = HEALTHY_AFTER_MS / 60_000;
                write!(
                    f,
                    "Picket has not watched revision {revision} run well for {minutes} minutes"
                )
            }
            Self::AlreadyRolledBack => f.write_str("the workload was already rolled back"),
            Self::CannotBeUndone => f.write_str(
                "the rollback cannot be undone from the cluster, which will delete the current \
                 revision (revisionHistoryLimit is 0)",
            ),
            Self::Job { name } => write!(
                f,
                "the Job {name} may have changed data for this release ({REVERT_IN_GIT_ADVICE})"
            ),
            Self::HelmRelease => f.write_str("only `helm rollback` restores other objects"),
            Self::Chart => write!(
                f,
                "its Helm chart may have changed other objects too ({REVERT_IN_GIT_ADVICE})"
            ),
        }
    }
}

/// Adds what a rollback changes to a proposal's sentence, for approvers who see only the ledger.
#[must_use]
pub fn with_rollback_changes(
    sentence: String,
    action: &Action,
    readings: Option<&Readings>,
) -> String {
    if let (Remediation::Rollback { to_revision }, Some(known)) = (&action.remediation, readings)
        && let Some(fields) = known.circumstances.history.rollback_changes(*to_revision)
    {
        let changes = FieldChange::summary(fields);
        let longer = format!("{sentence} The rollback changes: {changes}.");
        if longer.len() <= SENTENCE_BYTES_MAX {
            return longer;
        }
    }
    sentence
}

#[cfg(test)]
mod tests;
