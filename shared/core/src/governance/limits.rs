//! Hard limits on actions, as pure functions. Agents evaluate them early to explain a refusal, but
//! the coordinator's state machine makes the decision.

use crate::action::{Action, RemediationKind, Reversibility};
use crate::effects::{Effects, Isolates, Replicas};
use crate::facts::{ClusterFacts, ServiceFacts};
use crate::ids::ServiceId;
use crate::invariants::Invariant;
use crate::manifest::MITIGATION_KINDS;
use crate::time::Timestamp;
use crate::workload::{self, WorkloadKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[macro_use]
mod message;

mod access_sentences;
mod budget;
mod data_sentences;
mod exemptions;
mod fleet_sentences;
mod plan_sentences;
mod playbook_sentences;
mod sentences;
mod steering_sentences;
mod suggestion_sentences;
mod violation;
mod wording;

pub use budget::{
    ReservedBudget, allowed_pods, budget_pods, can_ever_fit, check_budget, check_share,
};
pub use exemptions::{STEPS_PER_HOUR_MAX, is_further_step, is_left_to_approver};
pub use message::Message;
pub use violation::Violation;
pub use wording::Wording;

/// How far a failure of the changed service may spread.
#[derive(
    Copy,
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum BlastRadius {
    /// Only the service itself.
    Service,
    /// Services of its own namespace.
    #[default]
    ServiceNamespace,
    /// The same as `service_namespace`.
    Namespace,
    /// Anything in the cluster.
    Cluster,
}

/// The limits in force.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LimitRules {
    /// Share of a cluster's ready pods, and of its services, that may be disrupted at once,
    /// 0..=0.25.
    pub max_fleet_restart_ratio: f64,
    /// Minimum time from the resolution of an action to the next one of the same kind on that
    /// service.
    pub cooldown_ms: i64,
    pub blast_radius: BlastRadius,
    /// Minimum confidence for a proposal, 0..1.
    pub min_confidence: f64,
    /// Minimum confidence for an action that cannot be undone, 0..1.
    pub min_confidence_irreversible: f64,
    /// Maximum age of a diagnosis's evidence when the actuator claims the action.
    pub evidence_ttl_ms: i64,
    /// Maximum age of the observer's cluster snapshot when the actuator claims an action.
    pub facts_ttl_ms: i64,
    /// Maximum number of open actions per cluster.
    pub max_open_actions: u32,
    /// Maximum number of actions started per cluster and hour, 1..=1024.
    #[serde(default = "max_actions_per_hour")]
    pub max_actions_per_hour: u32,
    /// Number of bad outcomes (regression, unknown result, failed undo) within an hour that opens a
    /// cluster's circuit breaker, 1..=1024. It blocks actions until an operator resets it.
    #[serde(default = "breaker_failures")]
    pub breaker_failures: u32,
    /// How long a cluster must be observed without interruption before the first action; 0 disables
    /// the wait.
    #[serde(default)]
    pub warmup_ms: i64,
}

const fn max_actions_per_hour() -> u32 {
    60
}

const fn breaker_failures() -> u32 {
    5
}

impl Default for LimitRules {
    fn default() -> Self {
        Self {
            max_fleet_restart_ratio: 0.10,
            cooldown_ms: 5 * 60_000,
            blast_radius: BlastRadius::ServiceNamespace,
            min_confidence: 0.85,
            min_confidence_irreversible: 0.90,
            evidence_ttl_ms: 120_000,
            facts_ttl_ms: 10_000,
            max_open_actions: 8,
            max_actions_per_hour: max_actions_per_hour(),
            breaker_failures: breaker_failures(),
            warmup_ms: 0,
        }
    }
}

/// Which rule a violation breaks.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LimitRule {
    /// Too many pods would be disrupted at once.
    FleetBudget,
    /// Too many services would be disrupted at once.
    ServiceShare,
    /// The cooldown of the previous action has not ended.
    Cooldown,
    /// A failure of the service would spread too far.
    BlastRadius,
    /// The confidence of the diagnosis is too low.
    Confidence,
    /// The observer's cluster snapshot is missing or too old.
    StaleFacts,
    /// Evidence is too old.
    StaleEvidence,
    /// The workload is labelled `picket.dev/managed=false`.
    Protected,
    /// A rollout that Picket did not start is in progress.
    ForeignRollout,
    /// The action would leave too few replicas.
    ReplicaFloor,
    /// The action would add too many replicas at once.
    ReplicaCeiling,
    /// The cluster has too many open actions.
    OpenActions,
    /// The service is not in the observer's cluster snapshot.
    UnknownService,
    /// Another action on the same target is in progress.
    TargetBusy,
    /// The sender may not use this action or command.
    NotAllowed,
    /// An operator denied the action.
    DeniedByHuman,
    /// STOP is set.
    Stopped,
    /// A collection in the coordinator's state is full.
    Capacity,
    /// A value is not a number or out of range.
    Malformed,
    /// The user's rules forbid the action.
    UserPolicy,
    /// A change freeze is in effect.
    ChangeFreeze,
    /// The hourly limit on actions is reached.
    RateLimit,
    /// The cluster's circuit breaker is open, and an operator must reset it.
    BreakerOpen,
    /// The action reverses another one of the last hour, so it needs approval.
    Oscillation,
    /// The cluster has not been watched for long enough.
    ColdStart,
    /// The action would violate a PodDisruptionBudget.
    DisruptionBudget,
    /// The coordinator was restored from a backup, and no operator has resumed actions yet.
    Restoring,
    /// A former leader proposed the command. It had no effect; retry the same request.
    Deposed,
    /// An operator has denied this kind of action on this workload for this incident. The denial
    /// applies to all agents.
    DeniedBefore,
    /// Changes to the workload need human approval.
    Guarded,
    /// The action may leave the workload without a ready pod, so it needs approval.
    LastReadyPod,
    /// The cluster would reject, revert or ignore the action.
    NotPossible,
    /// The problem that the action addresses has ended.
    NotNeeded,
    /// The sender's role does not allow the command.
    Role,
    /// The sender must confirm at the sign-in process, and send the command with a new request id.
    Unconfirmed,
    /// The same action runs in another cluster first, or had no good grade there.
    OtherCluster,
    /// The workload is on hold, so the action needs approval.
    Held,
    /// The remedy needs approval: always, or with so little evidence.
    NeedsPerson,
}

impl LimitRule {
    /// Returns true if a queued entry can wait for this obstacle to pass.
    #[must_use]
    pub const fn is_wait_reason(self) -> bool {
        matches!(
            self,
            Self::FleetBudget
                | Self::ServiceShare
                | Self::OpenActions
                | Self::StaleFacts
                | Self::StaleEvidence
                | Self::ColdStart
                | Self::TargetBusy
                | Self::OtherCluster
        )
    }

    /// Returns the key of the policy that sets this limit, if one does.
    #[must_use]
    pub const fn policy_key(self) -> Option<&'static str> {
        Some(match self {
            Self::FleetBudget | Self::ServiceShare => "limits.max_fleet_restart_ratio",
            Self::Cooldown => "limits.cooldown_ms",
            Self::BlastRadius => "limits.blast_radius",
            Self::Confidence => "limits.min_confidence",
            Self::StaleFacts => "limits.facts_ttl_ms",
            Self::StaleEvidence => "limits.evidence_ttl_ms",
            Self::OpenActions => "limits.max_open_actions",
            Self::RateLimit => "limits.max_actions_per_hour",
            Self::ColdStart => "limits.warmup_ms",
            Self::ChangeFreeze => "freezes",
            _ => return None,
        })
    }
}

/// How to count the pods that a rollout makes unavailable.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum RolloutCost {
    /// A quarter of the pods, regardless of the update strategy. Rule levels 1 and 2 use this.
    Quarter,
    /// The number of pods that the update strategy lets go, even if that many are broken already.
    /// Rule levels 3 to 5 use this.
    MaxUnavailable,
    /// The number of ready pods that the workload's update strategy takes down.
    Strategy,
}

/// Returns the number of pods that an action reserves of the disruption budget.
///
/// A rollout reserves at least one pod, even if its strategy waits for a new pod before it removes
/// an old one, because the new pods may be worse.
#[must_use]
pub fn cost_pods(counted: RolloutCost, action: &Action, facts: &ServiceFacts) -> u32 {
    let taken = unavailable_pods(counted, action, facts);
    if action.replaces_pods() {
        taken.max(1)
    } else {
        taken
    }
}

/// Returns the number of pods that an action makes unavailable at the same time.
#[must_use]
pub fn unavailable_pods(counted: RolloutCost, action: &Action, facts: &ServiceFacts) -> u32 {
    let (effects, pods) = (action.effects(), facts.total.max(facts.desired));
    let removed = effects.pods_max.map_or(0, |max| pods.saturating_sub(max));
    let replaced = match effects.kept_ready(facts) {
        _ if !effects.replaces_pods => 0,
        // The Deployment controller counts broken pods against `maxUnavailable`, and removes them
        // first. Other controllers may take down a ready pod next to a broken one.
        Some(kept)
            if counted == RolloutCost::Strategy
                && WorkloadKind::from_service(&action.service)
                    == Some(WorkloadKind::Deployment) =>
        {
            facts.desired.min(facts.ready).saturating_sub(kept)
        }
        // Only pods that are ready now can become unavailable.
        Some(kept) if counted != RolloutCost::Quarter => {
            facts.desired.saturating_sub(kept).min(facts.ready)
        }
        None if counted == RolloutCost::Strategy && facts.ready == 0 => 0,
        _ => pods.div_ceil(4).max(1),
    };
    match effects.isolates {
        Isolates::AllPods => facts.total,
        Isolates::OnePod => facts.ready.min(1),
        Isolates::NoPod => replaced.saturating_add(removed).min(pods.max(1)),
    }
}

/// Returns true if the limit on the blast radius applies to the action.
#[must_use]
pub fn callers_would_notice(counted: RolloutCost, action: &Action, facts: &ServiceFacts) -> bool {
    cost_pods(counted, action, facts) > 0
        && (counted == RolloutCost::Quarter || !leaves_callers_unaffected(action, facts))
}

/// Returns true if the action does not affect the service's callers: either as many pods stay ready
/// as the workload's update strategy always keeps, or no pod was ready before.
fn leaves_callers_unaffected(action: &Action, facts: &ServiceFacts) -> bool {
    let effects = action.effects();
    let kept = effects.kept_ready(facts).filter(|kept| *kept > 0);
    match effects.replicas.range() {
        _ if effects.replaces_pods && facts.ready == 0 => true,
        Some((min, _)) => kept.is_some_and(|kept| min >= kept),
        None if effects.replaces_pods => kept.is_some(),
        None => effects.isolates == Isolates::OnePod && facts.ready != 1,
    }
}

/// I5: checks the cooldown of this kind of action on this service. `until` is its end; `None` if
/// there is no cooldown.
#[must_use]
pub fn check_cooldown(
    kind: RemediationKind,
    service: &ServiceId,
    until: Option<Timestamp>,
    now: Timestamp,
    wording: Wording,
) -> Option<Violation> {
    let until = until.filter(|until| *until > now)?;
    let left_s = until.since_ms(now) / 1000;
    let reason = if until.0 == i64::MAX {
        wording.previous_action_unresolved(kind, service)
    } else {
        wording.in_cooldown(kind, service, left_s)
    };
    Some(Violation::new(
        LimitRule::Cooldown,
        Some(Invariant::I5),
        reason,
    ))
}

/// Maximum factor by which one action can increase the number of replicas. When scaling from zero,
/// it is the maximum number of replicas. Picket's own proposals for a load surge at most double the
/// replicas.
pub const SCALE_FACTOR_MAX: u32 = 4;

/// Checks the target: whether it is known, whether Picket may change it, how far a failure would
/// reach, and the bounds on its replicas.
#[must_use]
pub fn check_target(
    rules: &LimitRules,
    facts: &ClusterFacts,
    action: &Action,
    counted: RolloutCost,
    wording: Wording,
) -> Vec<Violation> {
    let service = &action.service;
    if let Some(why) = workload::unsupported_reason(action) {
        return vec![Violation::new(
            LimitRule::NotAllowed,
            None,
            wording.stored(why),
        )];
    }
    let Some(known) = facts.services.get(service) else {
        return vec![Violation::new(
            LimitRule::UnknownService,
            None,
            wording.unknown_service(&facts.cluster, service),
        )];
    };
    let mut broken = Vec::new();
    let disrupts = cost_pods(counted, action, known) > 0;
    if known.protected {
        broken.push(Violation::new(
            LimitRule::Protected,
            None,
            wording.not_managed(service),
        ));
    }
    let effects = action.effects();
    if known.foreign_rollout && !effects.ends_rollout && disrupts {
        broken.push(Violation::new(
            LimitRule::ForeignRollout,
            None,
            wording.foreign_rollout(service),
        ));
    }
    if let Some(reason) = blast_radius_violation(rules.blast_radius, service, known, wording)
        .filter(|_| callers_would_notice(counted, action, known))
    {
        broken.push(Violation::new(LimitRule::BlastRadius, None, reason));
    }
    let cost = unavailable_pods(counted, action, known);
    // A quarantine takes the pods out of service on purpose. A PodDisruptionBudget is meant for
    // maintenance and does not deny it.
    let asks_budget = !action.kind().is_containment();
    if let Some(allowed) = known
        .disruptions_allowed
        .filter(|allowed| asks_budget && cost > *allowed)
    {
        let why = wording.pod_disruption_budget(allowed, service, cost);
        broken.push(Violation::new(LimitRule::DisruptionBudget, None, why));
    }
    broken.extend(check_replicas(service, &effects, known, wording));
    broken
}

fn check_replicas(
    service: &ServiceId,
    effects: &Effects,
    known: &ServiceFacts,
    wording: Wording,
) -> Vec<Violation> {
    let mut broken = Vec::new();
    let pods = known.desired.max(known.total).max(1);
    let most = pods.saturating_mul(SCALE_FACTOR_MAX);
    // No multiple of zero says how many replicas the workload had.
    let is_started_again = effects.has_earlier_values && known.desired == 0;
    if let Some((_, max)) = effects.replicas.range()
        && max > most
        && !is_started_again
    {
        let why = wording.too_many_replicas(service, known.desired, most, max);
        broken.push(Violation::new(LimitRule::ReplicaCeiling, None, why));
    }
    if let Replicas::Between { min, max, .. } = effects.replicas
        && !(1..=max).contains(&min)
    {
        let why = wording.invalid_replica_bounds(service, min, max);
        broken.push(Violation::new(LimitRule::ReplicaFloor, None, why));
    }
    if effects.stops_workload() && !known.dependants.is_empty() {
        let why = wording.has_dependants(service, known.dependants.len());
        broken.push(Violation::new(LimitRule::ReplicaFloor, None, why));
    }
    // Databases report no requests, so they look idle.
    if effects.stops_workload()
        && WorkloadKind::from_service(service) == Some(WorkloadKind::StatefulSet)
        && !known.may_scale_to_zero()
    {
        let why = wording.holds_state(service);
        broken.push(Violation::new(LimitRule::ReplicaFloor, None, why));
    }
    broken
}

fn blast_radius_violation(
    limit: BlastRadius,
    service: &ServiceId,
    facts: &ServiceFacts,
    wording: Wording,
) -> Option<Message> {
    let outside: Vec<_> = match limit {
        BlastRadius::Cluster => return None,
        BlastRadius::Service => facts.dependants.iter().map(ToString::to_string).collect(),
        BlastRadius::ServiceNamespace | BlastRadius::Namespace => facts
            .namespaces_touched
            .iter()
            .filter(|n| **n != service.namespace)
            .cloned()
            .collect(),
    };
    (!outside.is_empty()).then(|| wording.blast_radius(service, outside.join(", ")))
}

/// I12: checks that the action can be a mitigation. One that scales must add capacity.
#[must_use]
pub fn check_mitigation(action: &Action, known: Option<&ServiceFacts>) -> Option<Violation> {
    let desired = known.map_or(0, |known| known.desired);
    let keeps_capacity = match action.effects().replicas {
        Replicas::Exactly { from, to } => to > from.max(desired),
        Replicas::Between { min, max, from_max } => {
            max >= from_max.max(desired) && (max > from_max || min > desired)
        }
        Replicas::Same | Replicas::EarlierAutoscaler => true,
    };
    let is_allowed = keeps_capacity && MITIGATION_KINDS.contains(&action.kind());
    (!is_allowed).then(|| {
        let why = Wording::Current.not_a_mitigation(action.kind());
        Violation::new(LimitRule::NotAllowed, Some(Invariant::I12), why)
    })
}

/// Checks the confidence. Actions that cannot be undone need a higher one. A value that is not
/// between 0 and 1 is malformed.
#[must_use]
pub fn check_confidence(
    rules: &LimitRules,
    kind: RemediationKind,
    confidence: f64,
    wording: Wording,
) -> Option<Violation> {
    if !confidence.is_finite() || !(0.0..=1.0).contains(&confidence) {
        return Some(Violation::new(
            LimitRule::Malformed,
            None,
            wording.invalid_confidence(confidence),
        ));
    }
    let needed = if kind.reversibility() == Reversibility::None {
        rules.min_confidence_irreversible
    } else {
        rules.min_confidence
    };
    (confidence < needed).then(|| {
        Violation::new(
            LimitRule::Confidence,
            None,
            wording.low_confidence(confidence, needed, kind),
        )
    })
}

/// I11: checks that neither the evidence nor the cluster snapshot is too old, on the coordinator's
/// clock.
#[must_use]
pub fn check_age(
    rules: &LimitRules,
    evidence_echo: Timestamp,
    facts_echo: Timestamp,
    now: Timestamp,
) -> Vec<Violation> {
    let (mut broken, wording) = (Vec::new(), Wording::Current);
    let (evidence_age, facts_age) = (now.since_ms(evidence_echo), now.since_ms(facts_echo));
    if evidence_age > rules.evidence_ttl_ms || evidence_age < 0 {
        broken.push(Violation::new(
            LimitRule::StaleEvidence,
            Some(Invariant::I11),
            wording.evidence_too_old(evidence_age / 1000, rules.evidence_ttl_ms / 1000),
        ));
    }
    if facts_age > rules.facts_ttl_ms || facts_age < 0 {
        broken.push(Violation::new(
            LimitRule::StaleFacts,
            Some(Invariant::I11),
            wording.reading_too_old(facts_age as f64 / 1000.0, rules.facts_ttl_ms / 1000),
        ));
    }
    broken
}

#[cfg(test)]
mod tests;
