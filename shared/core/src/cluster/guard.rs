//! I13: actions that need human approval in every phase.
//!
//! The observer reports what is known about a workload ([`Guard`], [`ServiceFacts::kept_ready`]),
//! and the coordinator decides. If a fact is missing, the action needs approval too.

use crate::action::Action;
use crate::effects::{Effects, Isolates, Replicas};
use crate::facts::ServiceFacts;
use crate::ids::ServiceId;
use crate::invariants::Invariant;
use crate::limits::{LimitRule, Message, Violation, Wording};
use crate::workload::WorkloadKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Why a workload is changed only with human approval. (`picket.dev/managed=false` is stricter:
/// such a workload is never changed.)
#[derive(
    Copy,
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Guard {
    /// The observer has not checked the workload, or could not read all the objects needed.
    #[default]
    Unknown,
    /// The observer found no reason to require approval.
    Free,
    /// The workload is in a system namespace.
    SystemNamespace,
    /// The workload's pods have a priority class that is critical to the cluster or to a node.
    PriorityClass,
    /// The workload serves the cluster's DNS.
    ClusterDns,
    /// The workload serves an admission webhook.
    Webhook,
    /// The workload serves an aggregated API (APIService).
    ApiService,
    /// The workload is an ingress controller, or a storage or network component.
    Component,
    /// The workload is one of Picket's own components.
    Picket,
}

impl Guard {
    pub(crate) fn is_unknown(&self) -> bool {
        *self == Self::Unknown
    }

    /// Returns why approval is required, as a sentence fragment. `None` if no approval is needed.
    #[must_use]
    pub fn approval_reason(self) -> Option<Message> {
        Some(match self {
            Self::Free => return None,
            Self::Unknown => Wording::Current.guard_unknown(),
            Self::SystemNamespace => Wording::Current.guard_system_namespace(),
            Self::PriorityClass => Wording::Current.guard_priority_class(),
            Self::ClusterDns => Wording::Current.guard_dns(),
            Self::Webhook => Wording::Current.guard_webhook(),
            Self::ApiService => Wording::Current.guard_api_service(),
            Self::Component => Wording::Current.guard_component(),
            Self::Picket => Wording::Current.guard_picket(),
        })
    }
}

/// Returns the number of pods that stay ready during the action, according to the workload's own
/// update strategy. `None` if that is not known.
fn pods_kept_ready(effects: &Effects, known: &ServiceFacts) -> Option<u32> {
    let fewest = effects.replicas.range().map(|(min, _)| min);
    if effects.replaces_pods {
        let kept = effects.kept_ready(known)?;
        return Some(fewest.map_or(kept, |min| min.min(kept)));
    }
    let isolated = u32::from(effects.isolates == Isolates::OnePod);
    (!effects.may_remove_all_pods).then(|| fewest.unwrap_or(known.ready.saturating_sub(isolated)))
}

/// Returns why replacing or scaling the pods of this kind of workload needs approval, if it does.
fn workload_kind_risk(service: &ServiceId, effects: &Effects) -> Option<Message> {
    match WorkloadKind::from_service(service)? {
        _ if effects.replicas == Replicas::Same && !effects.replaces_pods => None,
        WorkloadKind::Deployment => None,
        WorkloadKind::StatefulSet => Some(Wording::Current.guard_stateful_set()),
        WorkloadKind::DaemonSet => Some(Wording::Current.guard_daemon_set()),
        WorkloadKind::Rollout => Some(Wording::Current.guard_rollout()),
    }
}

/// Returns every reason why the action needs human approval. Empty if no approval is needed. The
/// coordinator does not call this for undos, because they restore the previous state.
#[must_use]
pub fn check_guard(action: &Action, known: &ServiceFacts) -> Vec<Violation> {
    let (service, effects) = (&action.service, action.effects());
    let asks = |rule, why: Message| Violation::new(rule, Some(Invariant::I13), why);
    if effects.stops_workload() && known.may_scale_to_zero() {
        return Vec::new();
    }
    let mut reasons = Vec::new();
    if let Some(why) = known
        .guard
        .approval_reason()
        .or_else(|| workload_kind_risk(service, &effects))
    {
        reasons.push(asks(
            LimitRule::Guarded,
            Wording::Current.guarded(service, why),
        ));
    }
    match pods_kept_ready(&effects, known) {
        _ if known.ready == 0 => {}
        Some(0) => reasons.push(asks(
            LimitRule::LastReadyPod,
            Wording::Current.last_ready_pod(service),
        )),
        None => reasons.push(asks(
            LimitRule::LastReadyPod,
            Wording::Current.ready_pods_unknown(service),
        )),
        Some(_) => {}
    }
    if effects.isolates == Isolates::OnePod
        && known.ready > 0
        && known.disruptions_allowed == Some(0)
    {
        let why = Wording::Current.pod_disruption_budget(0, service, 1);
        reasons.push(asks(LimitRule::DisruptionBudget, why));
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Remediation;
    use crate::facts::SCALE_TO_ZERO_LABEL;

    fn unguarded_service(ready: u32, kept_ready: Option<u32>) -> ServiceFacts {
        ServiceFacts {
            ready,
            total: ready,
            desired: ready,
            guard: Guard::Free,
            kept_ready,
            ..ServiceFacts::default()
        }
    }

    fn approval_reasons(remediation: Remediation, known: &ServiceFacts) -> Vec<LimitRule> {
        let action = Action {
            service: ServiceId::new("east", "shop", "cart"),
            remediation,
        };
        let reasons = check_guard(&action, known);
        assert!(
            reasons
                .iter()
                .all(|reason| reason.invariant == Some(Invariant::I13))
        );
        reasons.into_iter().map(|reason| reason.rule).collect()
    }

    const fn scale(replicas: u32) -> Remediation {
        Remediation::Scale { replicas, from: 3 }
    }

    #[test]
    fn removing_last_ready_pod_needs_approval() {
        let restart = Remediation::RolloutRestart;
        let rollback = Remediation::Rollback { to_revision: 3 };
        let limit = Remediation::SetMemoryLimit {
            container: "c".into(),
            limit_bytes: 1,
        };
        let mut cases = vec![
            (scale(1), 3, Some(0), false),
            (scale(0), 3, Some(2), true),
            (Remediation::Quarantine, 3, Some(0), false),
        ];
        for rollout in [restart, rollback, limit] {
            cases.extend([
                (rollout.clone(), 3, Some(2), false),
                (rollout.clone(), 1, Some(0), true),
                // The update strategy is unknown.
                (rollout.clone(), 1, None, true),
                (rollout, 0, Some(0), false),
            ]);
        }
        for (remediation, ready, kept_ready, needs_approval) in cases {
            let reasons =
                approval_reasons(remediation.clone(), &unguarded_service(ready, kept_ready));
            let expected = needs_approval.then_some(LimitRule::LastReadyPod);
            assert_eq!(
                reasons,
                expected.as_slice(),
                "{remediation:?} {ready} {kept_ready:?}"
            );
        }
    }

    #[test]
    fn guarded_workload_always_needs_approval() {
        let guards = [
            Guard::Unknown,
            Guard::SystemNamespace,
            Guard::PriorityClass,
            Guard::ClusterDns,
            Guard::Webhook,
            Guard::ApiService,
        ];
        for guard in guards.into_iter().chain([Guard::Component, Guard::Picket]) {
            let known = ServiceFacts {
                guard,
                ..unguarded_service(3, Some(2))
            };
            for remediation in [
                scale(5),
                Remediation::Quarantine,
                Remediation::RenewCertificate {
                    secret: "tls".into(),
                },
            ] {
                assert_eq!(
                    approval_reasons(remediation, &known),
                    [LimitRule::Guarded],
                    "{guard:?}"
                );
            }
        }
        let unchecked = ServiceFacts {
            ready: 2,
            ..ServiceFacts::default()
        };
        assert_eq!(approval_reasons(scale(0), &unchecked).len(), 2);
    }

    #[test]
    fn scale_to_zero_label_exempts_only_scaling() {
        for (label, remediation, expected) in [
            ("true", scale(0), None),
            (
                "true",
                Remediation::RolloutRestart,
                Some(LimitRule::LastReadyPod),
            ),
            ("false", scale(0), Some(LimitRule::LastReadyPod)),
        ] {
            let mut known = unguarded_service(3, Some(0));
            known
                .labels
                .insert(SCALE_TO_ZERO_LABEL.into(), label.into());
            let reasons = approval_reasons(remediation, &known);
            assert_eq!(reasons, expected.as_slice(), "{label}");
        }
    }
}
