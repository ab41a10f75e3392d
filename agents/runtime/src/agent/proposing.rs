//! Builds and sends every proposal of an agent, whatever its origin.

use super::{Agent, StepInputs};
use crate::case::is_offer;
use crate::cluster::ClusterView;
use crate::findings::is_episode_of_check;
use crate::restores::{is_attested, is_restore};
use picket_core::action::{Action, RemediationKind};
use picket_core::case_decision::CaseDecision;
use picket_core::coordination::{Answer, Command, Decision};
use picket_core::ids::IncidentId;
use picket_core::incident::IncidentStatus;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::proposal::Proposal;
use picket_core::revisions::with_rollback_changes;
use picket_core::words::IncidentWords;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    pub(super) async fn propose_or_wait(
        &mut self,
        id: &IncidentId,
        action: Action,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let (now, view) = (round.now, round.clusters.get(&action.service.cluster));
        let why = self.reason_to_wait(id, &action, round);
        let case = self.cases.get(id).zip(view);
        let may_grow = case.is_some_and(|(case, view)| self.may_join_more(case, &action, view));
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        if let Some(why) = why {
            case.decision = Some(why.into());
            if is_attested(&action) {
                case.wait_for_limit(now.plus_ms(self.settings.again_ms));
            }
            return Ok(());
        }
        if may_grow && case.wait_for_other_workloads(now) {
            return Ok(());
        }
        let result = self.propose(id, action, round).await;
        // The page must name the obstacle.
        if let Some(case) = self.cases.get_mut(id).filter(|_| !self.settings.replay) {
            case.follow_obstacle(round.status, round.policy, now);
        }
        result
    }

    /// Returns why an episode, a hardening, or an agent with non-urgent findings
    /// (`AgentProfile::patient`) must not act now.
    fn reason_to_wait(
        &self,
        id: &IncidentId,
        action: &Action,
        round: StepInputs<'_>,
    ) -> Option<String> {
        if is_episode_of_check(id) && !self.cases.get(id).is_some_and(|case| round.confirms(case)) {
            return Some("waiting until the result of the check is known again".to_owned());
        }
        if self
            .cases
            .get(id)
            .is_some_and(|case| case.waits_for_request(round.now))
        {
            return Some("waiting for the result of the requested action".to_owned());
        }
        let cluster = &action.service.cluster;
        let view = round.clusters.get(cluster);
        if let Some(why) = view.and_then(|view| view.reason_not_to_lower(action, round.now)) {
            return Some(why);
        }
        if let Some(revert) = action.remediation.revert() {
            // One change can break several workloads, which then have a case each.
            let mut cases = self.cases.values();
            let other = cases.find(|case| {
                let proposed = case.proposed_revert();
                case.has_action_in_flight() && proposed.is_some_and(|r| r.shares_object(revert))
            });
            if let Some(other) = other {
                let workload = &other.incident.service;
                return Some(format!("waiting for the same revert for {workload}"));
            }
        }
        if let Some(why) = self.reason_to_wait_for_restore(action) {
            return Some(why);
        }
        let is_hardening = action.kind() == RemediationKind::Harden;
        let near = view.and_then(|view| view.incident_around(&action.service));
        if let Some(open) = near.filter(|_| is_hardening) {
            return Some(format!(
                "waiting for the open incident on {} to end",
                open.service
            ));
        }
        // The lowered requests may be the cause of the incident that it would wait for.
        if !(self.profile.patient || is_hardening) || action.only_raises_requests() {
            return None;
        }
        if let Some(other_incident) =
            view.and_then(|view| view.open_incident_of_other_agent(self.profile.kind))
        {
            return Some(format!(
                "waiting for the open incident on {} to end",
                other_incident.service
            ));
        }
        let busy = self.cases.iter().find(|(other, case)| {
            *other != id && &case.incident.service.cluster == cluster && case.has_action_in_flight()
        });
        busy.map(|(_, case)| format!("waiting for the action on {}", case.incident.service))
    }

    async fn propose(
        &mut self,
        id: &IncidentId,
        action: Action,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let now = round.now;
        let Some(case) = self.cases.get(id) else {
            return Ok(());
        };
        let Some(diagnosis) = &case.diagnosis else {
            return Ok(());
        };
        let Some((cause, _)) = diagnosis.verdict.remedy() else {
            return Ok(());
        };
        let view = round.clusters.get(&action.service.cluster);
        let readings = view.and_then(|v| v.readings(&action.service));
        let saving = view.zip(readings).and_then(|(view, now)| {
            (self.profile.priced_saving_usd)(&action, now, view.findings.supplied())
        });
        let is_playbook = diagnosis.details.playbook.is_some();
        // The approver needs the warnings even if the symptoms have paused.
        let mut record = case.record();
        record.incident.status = IncidentStatus::Open;
        record.quiet = None;
        let sentence = with_rollback_changes(IncidentWords::of(&record).text(), &action, readings);
        let proposal = Proposal {
            id: format!("{id}-{}-{}", self.nonce, case.proposals + 1).into(),
            agent: self.profile.kind,
            incident: case.shown_id().clone(),
            cause,
            severity: case.incident.severity,
            confidence: if is_playbook {
                1.0
            } else {
                diagnosis.confidence
            },
            services_degraded: case.degraded_service_count(),
            evidence_echo: round.evidence_time(&action),
            symptoms: case.incident.symptoms(),
            action: action.clone(),
            replay: self.settings.replay,
            monthly_saving_usd: saving,
            sentence,
            model: None,
            approval_reasons: diagnosis.verdict.approval_reasons().to_vec(),
            // A restore never runs unattended.
            awaits_model: self.settings.has_model
                && !is_restore(&action)
                && !case.incident.is_episode()
                && !case.model_waits.has_begun(&action),
        };
        let is_offer = is_offer(&proposal);
        let early = view
            .and_then(ClusterView::facts)
            .map(|facts| self.ports.policy.check(&proposal, facts, now))
            .unwrap_or_default();
        if !early.is_empty() {
            return self.handle_denial(id, action, &early, "policy", round);
        }
        let request_id = format!("propose-{}", proposal.id);
        let answer = self
            .ports
            .coordinator
            .submit(
                request_id.into(),
                Command::Propose {
                    proposal: Box::new(proposal),
                },
            )
            .await?;
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        match answer {
            Answer::Decided { entry, decision } => {
                case.proposals += 1;
                case.is_offer = is_offer;
                case.monthly_saving_usd = saving;
                // A denied proposal does not count as an attempt.
                case.attempts += u32::from(!matches!(decision, Decision::Denied { .. }));
                case.entry = Some(entry);
                case.blockage.left_behind = None;
                case.decide(CaseDecision::answered(&decision));
                match decision {
                    Decision::Denied { violations } => {
                        return self.handle_denial(id, action, &violations, "coordinator", round);
                    }
                    Decision::Shadowed => {
                        case.block(action, now);
                        case.give_up();
                    }
                    Decision::AwaitingApproval | Decision::Queued { .. } => {
                        case.mark_waiting_for_ledger()
                    }
                    Decision::Permitted { .. } => case.mark_permitted(),
                }
            }
            Answer::AwaitsModel => {
                case.proposals += 1;
                case.begin_wait_for_model(&action, now);
            }
            Answer::Refused { violations } => {
                return self.handle_denial(id, action, &violations, "coordinator", round);
            }
            other => tracing::error!(?other, "unexpected response to a proposal"),
        }
        Ok(())
    }
}
