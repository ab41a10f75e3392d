//! What an action does, whatever its kind. The state machine decides by it, so changing an answer
//! needs a new rule level.

use crate::action::Reversibility;
use crate::facts::ServiceFacts;

/// What an action does to its workload. Each kind states this in its file in `kinds/`.
///
/// For a change of several objects, the pods are those of `Action::service`. `Action::parts` has
/// the other workloads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effects {
    pub undo: Reversibility,
    /// True if the observer attests that the objects have had the new values.
    pub has_earlier_values: bool,
    /// True if it starts a rollout.
    pub replaces_pods: bool,
    /// True if it is a remedy for a rollout whose new pods do not start, and need not wait for it.
    pub ends_rollout: bool,
    pub release: Release,
    /// How many pods the rollout takes down at once, if the action also sets the strategy.
    pub max_unavailable: Option<MaxUnavailable>,
    pub replicas: Replicas,
    /// The number of pods above which the others are removed.
    pub pods_max: Option<u32>,
    /// True if an autoscaler may remove any number of pods afterwards.
    pub may_remove_all_pods: bool,
    pub isolates: Isolates,
    /// The volume claim that grows, and cannot shrink again.
    pub expanded_claim: Option<String>,
    /// False only if it is certain that no further client reaches a pod afterwards.
    pub widens_exposure: bool,
}

/// The program that the pods run afterwards.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Release {
    Same,
    /// That of this revision, which may have the same images.
    Revision(i64),
    EarlierImage,
}

/// What sets the number of replicas afterwards.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Replicas {
    Same,
    Exactly {
        from: u32,
        to: u32,
    },
    /// An autoscaler chooses within this range.
    Between {
        min: u32,
        max: u32,
        from_max: u32,
    },
    /// An autoscaler gets its earlier settings back.
    EarlierAutoscaler,
}

/// The pods whose traffic is cut off.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Isolates {
    NoPod,
    /// It leaves its Services before its replacement is ready.
    OnePod,
    /// They stay ready.
    AllPods,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum MaxUnavailable {
    Pods(u32),
    /// Of the desired pods, as a Deployment counts.
    PercentRoundedDown(u32),
    /// As the other workloads count.
    PercentRoundedUp(u32),
}

impl Effects {
    /// Returns the number of pods that stay ready during the rollout; `None` if it is unknown.
    #[must_use]
    pub fn kept_ready(&self, known: &ServiceFacts) -> Option<u32> {
        let hundredths = |percent: u32| known.desired.saturating_mul(percent.min(100));
        let unavailable = match self.max_unavailable {
            None => return known.kept_ready,
            Some(MaxUnavailable::Pods(pods)) => pods,
            Some(MaxUnavailable::PercentRoundedDown(percent)) => hundredths(percent) / 100,
            Some(MaxUnavailable::PercentRoundedUp(percent)) => hundredths(percent).div_ceil(100),
        };
        Some(known.desired.saturating_sub(unavailable))
    }

    /// Returns true if it sets the replicas to zero.
    #[must_use]
    pub const fn stops_workload(&self) -> bool {
        matches!(self.replicas, Replicas::Exactly { to: 0, .. })
    }
}

impl Replicas {
    /// Returns the fewest and the most replicas, if the action names them.
    #[must_use]
    pub const fn range(self) -> Option<(u32, u32)> {
        match self {
            Self::Exactly { to, .. } => Some((to, to)),
            Self::Between { min, max, .. } => Some((min, max)),
            Self::Same | Self::EarlierAutoscaler => None,
        }
    }
}
