//! Pages the on-call engineer about an incident, once on each channel.

use super::Agent;
use crate::IncidentCase;
use crate::cluster::ClusterView;
use picket_core::anomaly::Symptom;
use picket_core::ids::{ClusterName, IncidentId};
use picket_core::incident::Incident;
use picket_core::pages::has_open_page;
use picket_core::ports::{
    Bus, Coordinator, DiagnosticEngine, Notifier, PortResult, SafetyPolicyEngine,
};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::BTreeMap;

/// The pages about requested actions and suspended playbooks.
#[derive(Default)]
pub(super) struct ActionPages {
    /// The key and the text of each, by the name under which the bus marks it as sent.
    pub unsent: BTreeMap<String, (String, String)>,
    retry_at: Timestamp,
}

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine, N: Notifier>
    Agent<B, C, D, P, N>
{
    /// Gives the open cases their measured harm as the newest reports show it.
    pub(crate) fn refresh_harm(&mut self, clusters: &BTreeMap<ClusterName, ClusterView>) {
        for case in self.cases.values_mut() {
            if case.is_open()
                && case.is_measured()
                && let Some(view) = clusters.get(&case.incident.service.cluster)
            {
                let current = view.current(&case.incident);
                case.note_ended_alerts(&current);
                case.incident = current;
            }
        }
    }

    /// Sends the pages that measured harm or the end of a mute calls for. Both come without a
    /// diagnosis or a change in the ledger.
    pub(crate) async fn page_for_harm(
        &mut self,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> PortResult<()> {
        let mut due = Vec::new();
        for (id, case) in &self.cases {
            if case.is_open()
                && (case.is_measured() || case.ended_mute.is_some())
                && ((!case.paged && !case.is_page_muted()) || case.is_page_for_chat())
                && now >= case.page_retry_at
                && self.needs_person(case, clusters, now)
            {
                due.push(id.clone());
            }
        }
        let mut result = Ok(());
        for id in due {
            result = result.and(self.publish_and_page(&id, clusters, now).await);
        }
        result
    }

    fn needs_person(
        &self,
        case: &IncidentCase,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> bool {
        let view = clusters.get(&case.incident.service.cluster);
        let interval_ms = view.map_or(0, ClusterView::report_interval_ms);
        !self.settings.replay
            && !self.profile.patient
            && !case.incident.is_episode()
            // The harm of a cluster that this step has not read may have ended.
            && view.map_or(!case.is_measured(), |view| !is_old_crash(&case.incident, view))
            && case.needs_operator(now, self.settings.page_after_ms, interval_ms)
    }

    /// Publishes the state of an incident, and pages the on-call engineer if necessary.
    pub(super) async fn publish_and_page(
        &mut self,
        id: &IncidentId,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> PortResult<()> {
        let needs_person =
            (self.cases.get(id)).is_some_and(|case| self.needs_person(case, clusters, now));
        if let Some(case) = self.cases.get_mut(id).filter(|_| needs_person) {
            case.needs_person_since.get_or_insert(now);
            case.page_retry_at = now.plus_ms(self.settings.again_ms);
        }
        // Publish first, so that the dashboard shows the case even if the pager is unavailable.
        self.publish_case(id).await?;
        let Some(case) = self.cases.get_mut(id).filter(|_| needs_person) else {
            return Ok(());
        };
        let is_for_chat = case.is_page_for_chat();
        if case.paged && !is_for_chat {
            return Ok(());
        }
        let (bus, service) = (&self.ports.bus, &case.incident.service);
        if !case.overrides_mute()
            && has_open_page(bus, &service.cluster, &case.incident.services).await?
        {
            (case.paged, case.is_posted) = (true, true);
            return Ok(());
        }
        if is_for_chat {
            topics::INCIDENT_PAGE.at(id).put(bus, &case.page()).await?;
            case.is_posted = true;
        }
        // The notifier applies a mute to its own channels.
        if !case.paged && !case.is_page_muted() {
            let page = case.page();
            let key = match case.ended_mute {
                Some(until) => page.key_after_mute(until),
                None => page.deduplication_key(),
            };
            self.ports.notifier.notify(&key, &case.page_text()).await?;
            case.paged = true;
            self.mark_paged_or_muted(id).await?;
        }
        Ok(())
    }

    /// These pages need no incident, and no mute stops them.
    pub(crate) async fn page_for_actions(&mut self, now: Timestamp) -> PortResult<()> {
        let (pages, bus) = (&mut self.action_pages, &self.ports.bus);
        if pages.unsent.is_empty() || now < pages.retry_at {
            return Ok(());
        }
        pages.retry_at = now.plus_ms(self.settings.again_ms);
        while let Some((id, (key, text))) = pages.unsent.first_key_value() {
            let mark = topics::PAGED.at(id).name;
            if bus.get(&mark, 0).await?.is_none() {
                self.ports.notifier.notify(key, text).await?;
                bus.put(&mark, b"{}".to_vec()).await?;
            }
            pages.unsent.pop_first();
        }
        Ok(())
    }

    /// Tells the next process that the page has gone out, or that one is due after a mute.
    pub(super) async fn mark_paged_or_muted(&self, id: &IncidentId) -> PortResult<()> {
        let until = self.cases.get(id).and_then(|case| case.muted_until);
        let value = until.map_or_else(|| "{}".to_owned(), |at| at.0.to_string());
        self.ports
            .bus
            .put(&topics::PAGED.at(id).name, value.into_bytes())
            .await
    }
}

/// Returns true if the incident is only about pods that crashed before Picket's first scan.
fn is_old_crash(incident: &Incident, view: &ClusterView) -> bool {
    use Symptom as S;
    let known = view.readings(&incident.service);
    known.is_some_and(|known| known.was_crashing_before)
        && incident
            .anomalies
            .iter()
            .filter(|a| !a.is_harmless())
            .all(|a| {
                a.alert_level().is_none()
                    && matches!(
                        a.symptom,
                        S::OomKilled | S::Restarts | S::CrashLoop | S::ReplicasUnavailable
                    )
            })
}
