//! Diagnoses an incident with the plans of the agent's planner.

use super::playbooks::add_playbook_notes;
use super::{Agent, StepInputs};
use crate::IncidentCase;
use crate::cluster::ClusterView;
use crate::intrusion::is_security_event;
use crate::plan::{Plan, PlanInputs, add_facts};
use crate::suspects::{add_to_context, approval_reason, failure_of};
use picket_core::action::RemediationKind;
use picket_core::diagnosis::{Diagnosis, Verdict};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::mitigation::MitigationScope;
use picket_core::phase::Phase;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;
use picket_diagnosis::mitigation::add_costs;
use picket_diagnosis::signs::add_figures;
use picket_diagnosis::whereabouts::add_whereabouts;
use std::collections::{BTreeMap, BTreeSet};

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    pub(super) async fn diagnose(
        &self,
        case: &IncidentCase,
        round: StepInputs<'_>,
    ) -> PortResult<Option<Diagnosis>> {
        let (now, kind) = (round.now, self.profile.kind);
        let Some(view) = round.clusters.get(&case.incident.service.cluster) else {
            return Ok(None);
        };
        let mut incident = view.current(&case.incident);
        let failure = failure_of(&incident, |service| view.readings(service));
        // A callee that no request reaches has no anomaly.
        if let Some(best) = failure.as_ref().and_then(|f| f.suspects.first())
            && !incident.services.contains(&best.workload)
        {
            incident.services.push(best.workload.clone());
        }
        let mut context = view.diagnosis_context(
            &incident,
            &self.acts,
            self.phase.reliability.clone(),
            self.experience.all(),
            MitigationScope {
                permitted: self.profile.mitigations,
                tried: case.useless.clone(),
                playbook: None,
            },
            now,
        );
        if let Some(failure) = &failure {
            add_to_context(failure, &mut context);
        }
        let plans = self.plans(case, &incident, view, now);
        for (service, readings) in &mut context.readings {
            view.add_requests(service, readings);
            readings.planned = plans.get(service).map(|plan| plan.next.clone());
        }
        let mut suspects = BTreeSet::new();
        for event in incident
            .anomalies
            .iter_mut()
            .filter(|a| is_security_event(a))
        {
            suspects.insert(event.service.clone());
            // An intruder has not left because the sensor was silent while a step was approved.
            if case.is_containing() {
                event.last_seen = event.last_seen.max(context.now);
            }
        }
        let mut notes = self.add_playbook(case, &mut context, now);
        let started = (self.settings.stopwatch)();
        let mut diagnosis = self.ports.engine.diagnose(&incident, &context).await?;
        diagnosis.latency_ms = (self.settings.stopwatch)() - started;
        diagnosis.at = now;
        if diagnosis.details.playbook.is_none() {
            add_costs(&mut diagnosis, &context);
        }
        // A cause that Picket has found says more than a doubt about the labels.
        if matches!(diagnosis.verdict, Verdict::Abstained { .. }) {
            notes.extend(case.playbooks.matches.missing_labels.clone());
        }
        add_playbook_notes(&mut diagnosis, notes, &incident);
        add_figures(&mut diagnosis, &incident, &context);
        let api_facts = |service: &ServiceId| view.readings(service)?.api_facts();
        diagnosis.details.api = api_facts(&incident.service).map(Box::new);
        view.add_api_evidence(&incident.service, &mut diagnosis);
        view.add_failed_connections(&incident, &mut diagnosis);
        let joined = suspects.iter().flat_map(|service| {
            let findings = view.findings.of_workload(kind, service);
            let changes = view.changes_since(std::slice::from_ref(service), Timestamp(0));
            self.earlier_events
                .describe_workload(&incident, service, findings, &changes)
        });
        add_facts(&mut diagnosis, 's', joined);
        let previous = diagnosis.verdict.remedy().and_then(|(_, action)| {
            let (_, previous) = view.readings(&action.service)?.revision?;
            let is_rollback = action.kind() == RemediationKind::Rollback;
            is_rollback.then_some(previous)
        });
        diagnosis.details.previous_revision = previous;
        let previous = previous.map(|number| format!("the previous revision is {number}"));
        add_facts(&mut diagnosis, 'r', previous);
        let is_playbook = diagnosis.details.playbook.is_some();
        let remedy = diagnosis.verdict.remedy().filter(|_| !is_playbook);
        let doubt =
            remedy.and_then(|(cause, action)| approval_reason(failure.as_ref()?, cause, action));
        let plan = remedy.and_then(|(_, action)| {
            let plan = plans.get(&action.service)?;
            (plan.next.as_ref() == Ok(&action.remediation)).then_some(plan)
        });
        if let Some(plan) = plan {
            plan.explain_in(&mut diagnosis);
        }
        if let Some(why) = doubt {
            diagnosis.add_approval_reason(why);
        }
        add_whereabouts(&mut diagnosis, &incident, &context, api_facts);
        diagnosis.details.needs_approval |= plan.is_some_and(|plan| plan.needs_approval);
        Ok(Some(diagnosis))
    }

    /// Returns true if a step waits for an approval that it would not need if it were proposed now.
    pub(super) fn has_outgrown_approval(
        &self,
        case: &IncidentCase,
        view: &ClusterView,
        now: Timestamp,
    ) -> bool {
        let asked = case.diagnosis.as_ref().filter(|d| d.details.needs_approval);
        let proposed = asked
            .map(|d| &d.verdict)
            .filter(|verdict| matches!(verdict, Verdict::Cause { .. }));
        let proposed = proposed.and_then(Verdict::remedy);
        case.is_offer_open()
            && self.phase.phase_in(&case.incident.service.cluster) == Phase::Autonomous
            && proposed.is_some_and(|(_, action)| {
                let plans = self.plans(case, &case.incident, view, now);
                let plan = plans.get(&action.service);
                plan.is_some_and(|plan| plan.next.is_ok() && !plan.needs_approval)
            })
    }

    fn plans(
        &self,
        case: &IncidentCase,
        incident: &Incident,
        view: &ClusterView,
        now: Timestamp,
    ) -> BTreeMap<ServiceId, Plan> {
        let Some(planner) = self.profile.planner else {
            return BTreeMap::new();
        };
        let services: BTreeSet<_> = incident.anomalies.iter().map(|a| &a.service).collect();
        let plan = |service: &ServiceId| {
            let plan = (planner.run)(&PlanInputs {
                cluster: view.findings.inputs(self.profile.kind, now),
                incident,
                service,
                finished: &case.finished_steps,
            })?;
            Some((service.clone(), plan))
        };
        services.into_iter().filter_map(plan).collect()
    }
}
