//! Gives the engine what the agent knows about an incident. The engine's diagnosis is final.

use super::{Agent, StepInputs};
use crate::IncidentCase;
use crate::cluster::ClusterView;
use crate::intrusion::is_security_event;
use crate::plan::{Plan, PlanInputs};
use crate::suspects::{add_to_context, failure_of};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::agent_notes::{AgentNotes, as_facts};
use picket_core::approval::ApprovalReason;
use picket_core::diagnosis::Diagnosis;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::mitigation::MitigationScope;
use picket_core::phase::Phase;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;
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
        let mut failure = failure_of(&incident, |service| view.readings(service));
        if let Some(failure) = &mut failure {
            self.choose_way_back(case, failure, view);
        }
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
            view.add_restored_workloads(failure, &mut context);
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
            // An intruder has not left because the sensor is silent.
            if case.is_containing() || event.is_intrusion() {
                event.last_seen = event.last_seen.max(context.now);
            }
        }
        let mut facts = view.facts_for_reader(&incident, now);
        let joined = suspects.iter().flat_map(|service| {
            let findings = view.findings.of_workload(kind, service);
            let changes = view.changes_since(std::slice::from_ref(service), Timestamp(0));
            self.earlier_events
                .describe_workload(&incident, service, findings, &changes)
        });
        facts.extend(as_facts('s', None, joined, now));
        let playbooks = self.add_playbook(case, &mut context, now);
        let mut remedies = self.profile.causes.iter().flat_map(|cause| cause.remedies);
        let sets_requests = remedies.any(|kind| *kind == RemediationKind::SetRequests);
        let is_near =
            |service: &&ServiceId| sets_requests && view.incident_around(service).is_some();
        context.notes = AgentNotes {
            facts,
            playbooks,
            missing_labels: case.playbooks.matches.missing_labels.clone(),
            plans,
            near_incident: context.readings.keys().filter(is_near).cloned().collect(),
            is_patient: self.profile.patient,
            warned: case.model_waits.warned(),
        };
        let started = (self.settings.stopwatch)();
        let diagnosis = self.ports.engine.diagnose(&incident, &context).await?;
        // The engine has no clock.
        Ok(Some(Diagnosis {
            at: now,
            latency_ms: (self.settings.stopwatch)() - started,
            ..diagnosis
        }))
    }

    /// Returns true if a step waits for an approval that it would not need if it were proposed now.
    pub(super) fn has_outgrown_approval(
        &self,
        case: &IncidentCase,
        view: &ClusterView,
        now: Timestamp,
    ) -> bool {
        let proposed = case
            .diagnosis
            .as_ref()
            .map(|diagnosis| &diagnosis.verdict)
            .filter(|verdict| verdict.approval_reasons() == [ApprovalReason::Planned])
            .and_then(|verdict| verdict.remedy());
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
            let mut plan = (planner.run)(&PlanInputs {
                cluster: view.findings.inputs(self.profile.kind, now),
                incident,
                service,
                finished: &case.finished_steps,
            })?;
            if matches!(plan.next, Ok(Remediation::Harden { .. }))
                && let Some(undone) = self.experience.describe_undone_hardening(service)
            {
                plan.note = format!("{undone} {}", plan.note);
            }
            Some((service.clone(), plan))
        };
        services.into_iter().filter_map(plan).collect()
    }
}
