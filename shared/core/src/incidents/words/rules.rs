//! What it means that a repair fails a rule.

use crate::limits::LimitRule;

/// Says what stands in a repair's way. The violation's reason has the figures.
#[must_use]
pub const fn describe_failed_rule(rule: LimitRule) -> &'static str {
    match rule {
        LimitRule::FleetBudget => "It would disrupt more pods than the cluster's budget allows",
        LimitRule::ServiceShare => "Too many services are being disrupted already",
        LimitRule::Cooldown => "The same kind of repair ran here too recently",
        LimitRule::BlastRadius => "A failure could reach too many services",
        LimitRule::Confidence => "The cause is not certain enough",
        LimitRule::StaleFacts => "Picket's view of the cluster is out of date",
        LimitRule::StaleEvidence => "The evidence is too old",
        LimitRule::Protected => "The workload is protected",
        LimitRule::ForeignRollout => "Another rollout is in progress",
        LimitRule::ReplicaFloor => "No replica would remain for its callers",
        LimitRule::ReplicaCeiling => "It asks for more replicas than one repair may",
        LimitRule::OpenActions => "Too many repairs are in progress in the cluster",
        LimitRule::UnknownService => "Picket does not see this workload in the cluster",
        LimitRule::TargetBusy => "Another change of this workload is in progress",
        LimitRule::NotAllowed => "The agent may not make this kind of repair",
        LimitRule::DeniedByHuman => "A person denied it",
        LimitRule::Stopped => "STOP is set",
        LimitRule::Capacity => "Picket has too much work in progress",
        LimitRule::Malformed => "The request is not valid",
        LimitRule::UserPolicy => "The policy does not allow it",
        LimitRule::ChangeFreeze => "Changes are frozen",
        LimitRule::RateLimit => "Too many repairs have run recently",
        LimitRule::BreakerOpen => "Repairs in this cluster are paused after several went badly",
        LimitRule::Oscillation => "It would reverse a repair from the last hour",
        LimitRule::ColdStart => "Picket has not watched the cluster for long enough",
        LimitRule::DisruptionBudget => "A PodDisruptionBudget forbids the disruption",
        LimitRule::Restoring => "Picket is being restored from a backup",
        LimitRule::Deposed => "Picket's leader changed meanwhile",
        LimitRule::DeniedBefore => "It was denied earlier in this incident",
        LimitRule::Guarded => "The cluster depends on this workload",
        LimitRule::LastReadyPod => "The workload could lose its last ready pod",
        LimitRule::NotPossible => "The change cannot be made",
        LimitRule::NotNeeded => "It is no longer needed",
        LimitRule::Role => "Your role does not allow it",
        LimitRule::Unconfirmed => "You have not confirmed it by signing in",
        LimitRule::OtherCluster => "The repair has not yet helped in the cluster that went first",
        LimitRule::Held => "The workload is on hold",
        LimitRule::NeedsPerson => "This repair needs approval",
    }
}
