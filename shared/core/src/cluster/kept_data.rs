//! I13: the data of a workload that an action could erase or damage. The state machine calls these
//! functions, so changing an answer needs a new rule level.

use crate::action::Action;
use crate::effects::{Release, Replicas};
use crate::facts::ServiceFacts;
use crate::invariants::Invariant;
use crate::limits::{LimitRule, Message, Violation, Wording};
use crate::revisions::REVISIONS_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Not;

/// One volume is enough to need an approval. The others only inform the approver.
const VOLUMES_MAX: usize = 4;
/// A full list stands for all claims of the workload.
const CLAIMS_MAX: usize = 32;
/// The longest name in Kubernetes.
const NAME_CHARS_MAX: usize = 253;

/// What the observer knows about a workload's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeptData {
    /// True for a database, cache or broker that has no volume that outlasts its pods.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_volatile_store: bool,
    /// The paths of the volumes that are deleted with a pod, and that are not scratch space.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
    /// The fewest pods that its autoscaler keeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscaler_min: Option<u32>,
    /// True if a new image may migrate stored data: it is a database, uses one, or writes to a disk.
    #[serde(skip_serializing_if = "Not::not")]
    pub may_migrate: bool,
    /// The revisions that have the images of the current one.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub same_image_revisions: BTreeSet<i64>,
    /// The previous revision, if it still runs and no container of the current one has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running_revision: Option<i64>,
    /// The claims whose size a Helm chart declares.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub chart_claims: BTreeSet<String>,
}

impl KeptData {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn lives_in_pods(&self) -> bool {
        self.is_volatile_store || !self.volumes.is_empty()
    }

    /// Returns the part that decides an approval, within a fixed size.
    #[must_use]
    pub fn reduced(self) -> Self {
        let names = |all: &BTreeSet<String>, max| {
            let first = all.iter().take(max);
            first
                .map(|name| name.chars().take(NAME_CHARS_MAX).collect())
                .collect()
        };
        let revisions = self.same_image_revisions.iter().rev().copied();
        Self {
            volumes: names(&self.volumes, VOLUMES_MAX),
            chart_claims: names(&self.chart_claims, CLAIMS_MAX),
            autoscaler_min: self.autoscaler_min.filter(|_| self.lives_in_pods()),
            same_image_revisions: revisions
                .filter(|_| self.may_migrate)
                .take(REVISIONS_MAX)
                .collect(),
            running_revision: self
                .running_revision
                .filter(|_| self.may_migrate || self.lives_in_pods()),
            ..self
        }
    }
}

/// Returns true if the action replaces or removes pods that have run, or lets an autoscaler do so.
fn ends_pods(action: &Action, known: &ServiceFacts) -> bool {
    let (effects, pods) = (action.effects(), known.total.min(known.desired));
    let replaces = match effects.release {
        Release::Revision(revision) => known.data.running_revision != Some(revision),
        Release::Same | Release::EarlierImage => effects.replaces_pods,
    };
    let removes = match effects.replicas {
        Replicas::Same => false,
        Replicas::Exactly { to, .. } => to < pods,
        Replicas::Between { min, max, .. } => {
            max < pods || min < known.data.autoscaler_min.unwrap_or(pods)
        }
        Replicas::EarlierAutoscaler => true,
    };
    known.total > 0 && (replaces || removes)
}

/// Returns which data the action erases, if any.
#[must_use]
pub fn erasure(action: &Action, known: &ServiceFacts) -> Option<Message> {
    let (data, service) = (&known.data, &action.service);
    if !data.lives_in_pods() || !ends_pods(action, known) {
        return None;
    }
    Some(if data.is_volatile_store {
        Wording::Current.erases_store(service)
    } else {
        let paths = Vec::from_iter(data.volumes.iter().map(String::as_str));
        Wording::Current.erases_volumes(service, paths.join(", "))
    })
}

/// Returns how the action can leave stored data, or the release that declares it, unusable.
#[must_use]
pub fn damage(action: &Action, known: &ServiceFacts) -> Option<Message> {
    let (data, effects) = (&known.data, action.effects());
    let changes_image = match effects.release {
        Release::Same => false,
        // A program that was never ready may still have begun its migration.
        Release::Revision(revision) => {
            !data.same_image_revisions.contains(&revision)
                && data.running_revision != Some(revision)
        }
        Release::EarlierImage => true,
    };
    if changes_image && data.may_migrate {
        return Some(Wording::Current.undoes_no_migration(&action.service));
    }
    let claim = effects.expanded_claim?;
    (data.chart_claims.contains(&claim) || data.chart_claims.len() >= CLAIMS_MAX)
        .then(|| Wording::Current.claim_of_chart(claim))
}

/// Returns every reason in the workload's data why the action needs a person's approval.
#[must_use]
pub fn check_data(action: &Action, known: &ServiceFacts) -> Vec<Violation> {
    erasure(action, known)
        .into_iter()
        .chain(damage(action, known))
        .map(|why| Violation::new(LimitRule::NeedsPerson, Some(Invariant::I13), why))
        .collect()
}
