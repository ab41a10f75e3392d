//! Follows what keeps an agent from acting or paging: denials, blockers and page settings.

use super::restores::can_roll_back;
use super::{Agent, StepInputs};
use crate::case::has_blocker;
use crate::restores::{is_attested, is_restore};
use picket_core::action::Action;
use picket_core::case_decision::CaseDecision;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::IncidentId;
use picket_core::limits::{LimitRule, Violation};
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::steering::IncidentRef;

/// Each denied proposal is a ledger entry, and a cooldown lasts minutes.
const COOLDOWN_RETRY_DELAY_MS: i64 = 60_000;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Applies to the open cases what people have allowed or asked for.
    pub(super) async fn follow_people(&mut self, round: StepInputs<'_>) -> PortResult<()> {
        let (status, now) = (round.status, round.now);
        if self.page_settings != status.steering.page_settings {
            self.page_settings
                .clone_from(&status.steering.page_settings);
        }
        let mut changed = Vec::new();
        for (id, case) in &mut self.cases {
            if !case.is_open() || self.settings.replay {
                continue;
            }
            let before = case.blocker();
            // The team that owns the fault asks under the name of its own workload.
            let place = case.diagnosis.as_ref().and_then(Diagnosis::place);
            let asked = place
                .into_iter()
                .chain([&case.incident.service])
                .filter_map(|service| {
                    let named = IncidentRef {
                        id: case.shown_id().clone(),
                        service: service.clone(),
                        agent: case.incident.agent,
                    };
                    status.steering.asked_again_at(&named, case.incident.onset)
                });
            if let Some(at) = asked.max() {
                self.denials
                    .forget_until(&case.incident, case.shown_id(), at);
                case.ask_again(at, now);
            }
            case.follow_obstacle(status, round.policy, now);
            if case.blocker() != before {
                changed.push(id.clone());
            }
        }
        let mut result = Ok(());
        for id in changed {
            result = result.and(self.publish_case(&id).await);
        }
        result
    }

    /// Processes a denial. The agent retries if the reason is temporary, and otherwise waits until a
    /// person changes something.
    pub(super) fn handle_denial(
        &mut self,
        id: &IncidentId,
        action: Action,
        violations: &[Violation],
        by: &str,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        case.note_playbook_denial(violations, round.now);
        let reasons: Vec<_> = violations.iter().map(|v| v.reason.as_str()).collect();
        case.decide(CaseDecision::Denied {
            by: by.to_owned(),
            why: reasons.join("; "),
        });
        if is_restore(&action) && !violations.iter().all(|v| holds_for_any_repair(v.rule)) {
            let view = round.clusters.get(&action.service.cluster);
            let best = case.current_suspects().first().zip(view);
            let has_rollback = best.is_some_and(|(best, view)| can_roll_back(best, view));
            if case.note_refused_restore(&action) || has_rollback {
                tracing::info!(%id, ?reasons, "The restore was refused; looking for a smaller repair");
                // The coordinator would repeat its refusal of the last id.
                case.proposals += 1;
                case.wait_for_limit(round.now);
                return Ok(());
            }
        }
        let passing = violations.iter().all(|v| {
            use LimitRule as L;
            matches!(
                v.rule,
                L::FleetBudget
                    | L::ServiceShare
                    | L::StaleFacts
                    | L::StaleEvidence
                    | L::TargetBusy
                    | L::OpenActions
                    | L::ForeignRollout
                    | L::Capacity
                    | L::UnknownService
                    | L::Cooldown
                    | L::ColdStart
                    // The ledger reports this denial too, and the agent then looks for another
                    // remedy.
                    | L::DeniedBefore
            )
            // The observer replaces its offer when the object changes.
            || (v.rule == L::NotPossible && is_attested(&action))
        });
        let mut delay_ms = 2 * self.settings.again_ms;
        if violations.iter().any(|v| v.rule == LimitRule::Cooldown) {
            case.mark_cooldown();
            delay_ms = delay_ms.max(COOLDOWN_RETRY_DELAY_MS);
        }
        if passing && case.attempts < self.settings.attempts_max {
            case.wait_for_limit(round.now.plus_ms(delay_ms));
        } else {
            if has_blocker(violations) {
                case.block(action, round.now);
            } else if !passing {
                case.wait_for_policy_after(round.status.policy_version);
            }
            case.give_up_denied_proposal();
        }
        Ok(())
    }
}

/// Returns false if a smaller repair might get past the limit. A missing attestation soon arrives.
const fn holds_for_any_repair(rule: LimitRule) -> bool {
    use LimitRule as L;
    matches!(
        rule,
        L::StaleFacts
            | L::StaleEvidence
            | L::NotPossible
            | L::ColdStart
            | L::Capacity
            | L::OpenActions
            | L::Stopped
            | L::BreakerOpen
            | L::DeniedBefore
    )
}
