//! The SRE agent's part in actions that people request: it reviews them beforehand, shows their
//! progress in its incidents, and pages if one goes wrong.

use super::{Agent, StepInputs};
use crate::case::{IncidentCase, describe_request};
use crate::cluster::ClusterView;
use crate::suspects::failure_of;
use picket_core::action_query::{ActionAnswer, ActionQuery};
use picket_core::calibration::Reliability;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::mitigation::MitigationScope;
use picket_core::pages::Notice;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_core::words::PageLines;
use picket_diagnosis::mitigation::{review_request, size_request};

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    pub(crate) fn answer_query(
        &self,
        query: &ActionQuery,
        view: &ClusterView,
        now: Timestamp,
    ) -> ActionAnswer {
        let service = &query.service;
        if view.facts().is_none() || view.is_observer_silent(now) {
            return Err(format!(
                "the observer of {} has sent no recent report; run `picket doctor`",
                service.cluster
            ));
        }
        let is_named = |case: &IncidentCase| query.incident.as_ref() == Some(case.shown_id());
        let cases = self.cases.values().filter(|case| {
            let incident = &case.incident;
            let mut suspects = case.suspicion.suspects.iter();
            case.is_open()
                && !incident.is_episode()
                && incident.service.cluster == service.cluster
                && (is_named(case)
                    || incident.services.contains(service)
                    || suspects.any(|suspect| suspect.workload == *service))
        });
        let case = cases.max_by_key(|case| (is_named(case), case.incident.service == *service));
        let incident = case.map_or_else(
            || without_symptoms(service, now),
            |case| view.current(&case.incident),
        );
        // The workload may be a dependency without a symptom.
        let mut around = incident.clone();
        around.services.push(service.clone());
        let scope = MitigationScope {
            permitted: self.profile.mitigations,
            tried: case.map(|case| case.useless.clone()).unwrap_or_default(),
            playbook: None,
        };
        let mut context = view.diagnosis_context(
            &around,
            &self.acts,
            Reliability::default(),
            self.experience.all(),
            scope,
            now,
        );
        // The changes that a revert may name are those of the failing workload.
        if let Some(failure) = failure_of(&incident, |service| view.readings(service))
            && let Some(known) = context.readings.get_mut(service)
        {
            known.failure.get_or_insert_with(|| Box::new(failure));
        }
        if let Some((known, seen)) = context
            .readings
            .get_mut(service)
            .zip(view.readings(service))
        {
            known.restore.clone_from(&seen.restore);
            known.no_restore.clone_from(&seen.no_restore);
        }
        let action = size_request(service, query.wanted, &context)?;
        let judged = match self.ports.engine.objections(&action, &incident, &context) {
            _ if !view.is_telemetry_current(now) => Some(vec![
                "the telemetry is late, so Picket cannot judge this".to_owned(),
            ]),
            Ok(judged) => judged,
            Err(error) => Some(vec![format!("Picket could not judge this: {error}")]),
        };
        let mut review = review_request(action, judged, &context);
        review.incident = case.map(|case| case.shown_id().clone());
        Ok(review)
    }

    pub(super) async fn follow_request(
        &mut self,
        entry: &LedgerEntry,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let (id, service) = (&entry.id, &entry.work.action().service);
        if self.settings.replay || !round.clusters.contains_key(&service.cluster) {
            return Ok(());
        }
        if entry.paging && entry.parent.is_none() {
            let lines = PageLines::new(
                "a requested action needs a person",
                &describe_request(entry),
            );
            let step = format!("Check the workload and action {id}");
            let text = lines.text(entry.severity, service, &step);
            let (key, severity) = (format!("{id}|{service}"), entry.severity);
            self.queue_notice(
                id.to_string(),
                Notice {
                    key,
                    text,
                    severity,
                    place: service.clone(),
                },
            );
        } else {
            self.outbox.remove(id.as_str());
        }
        let mut changed = Vec::new();
        for (incident, case) in &mut self.cases {
            // The incident of a change, which the request may name, has other workloads too.
            let is_for_other = self.changes.contains_key(case.shown_id())
                && !case.incident.services.contains(service)
                && case
                    .suspicion
                    .suspects
                    .iter()
                    .all(|suspect| suspect.workload != *service);
            if !is_for_other && case.follow_request(entry, round.now) {
                changed.push(incident.clone());
            }
        }
        for incident in changed {
            self.publish_case(&incident).await?;
        }
        Ok(())
    }
}

/// Stands in for the incident of a workload that has none.
fn without_symptoms(service: &ServiceId, now: Timestamp) -> Incident {
    Incident {
        id: "none".into(),
        agent: AgentKind::Sre,
        fingerprint: String::new(),
        service: service.clone(),
        services: Vec::new(),
        severity: Severity::Four,
        opened_at: now,
        onset: now,
        updated_at: now,
        status: IncidentStatus::Open,
        merged_into: None,
        has_given_way: false,
        decided: Vec::new(),
        anomalies: Vec::new(),
        subgraph: Vec::new(),
    }
}
