//! Pages the on-call engineer about an incident, once on each channel.

use super::{Agent, StepInputs};
use crate::cluster::ClusterView;
use picket_core::anomaly::Symptom;
use picket_core::ids::IncidentId;
use picket_core::incident::Incident;
use picket_core::pages::has_open_page;
use picket_core::ports::{
    Bus, Coordinator, DiagnosticEngine, Notifier, PortResult, SafetyPolicyEngine,
};
use picket_core::topics;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine, N: Notifier>
    Agent<B, C, D, P, N>
{
    /// Publishes the state of an incident, and pages the on-call engineer if necessary.
    pub(super) async fn publish_and_page(
        &mut self,
        id: &IncidentId,
        round: StepInputs<'_>,
    ) -> PortResult<()> {
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        let view = round.clusters.get(&case.incident.service.cluster);
        let interval_ms = view.map_or(0, ClusterView::report_interval_ms);
        let needs_person = !self.settings.replay
            && !self.profile.patient
            && !case.incident.is_episode()
            && !view.is_some_and(|view| is_old_crash(&case.incident, view))
            && case.needs_operator(round.now, self.settings.page_after_ms, interval_ms);
        if needs_person {
            case.needs_person_since.get_or_insert(round.now);
        }
        // Publish first, so that the dashboard shows the case even if the pager is unavailable.
        self.publish_case(id).await?;
        let Some(case) = self.cases.get_mut(id).filter(|_| needs_person) else {
            return Ok(());
        };
        let is_for_chat = !case.is_posted && !case.is_announced_by_ledger();
        if case.paged && !is_for_chat {
            return Ok(());
        }
        let (bus, service) = (&self.ports.bus, &case.incident.service);
        if has_open_page(bus, &service.cluster, &case.incident.services).await? {
            (case.paged, case.is_posted) = (true, true);
            return Ok(());
        }
        if is_for_chat {
            topics::INCIDENT_PAGE.at(id).put(bus, &case.page()).await?;
            case.is_posted = true;
        }
        if !case.paged {
            // Receivers treat pages with the same key as one page.
            let key = format!("{id}|{service}");
            self.ports.notifier.notify(&key, &case.page_text()).await?;
            case.paged = true;
            bus.put(&topics::PAGED.at(id).name, b"{}".to_vec()).await?;
        }
        Ok(())
    }
}

/// Returns true if the incident is only about pods that crashed before Picket's first scan.
fn is_old_crash(incident: &Incident, view: &ClusterView) -> bool {
    use Symptom as S;
    let known = view.readings(&incident.service);
    known.is_some_and(|known| known.was_crashing_before)
        && incident.anomalies.iter().all(|a| {
            a.alert_level().is_none()
                && matches!(
                    a.symptom,
                    S::OomKilled | S::Restarts | S::CrashLoop | S::ReplicasUnavailable
                )
        })
}
