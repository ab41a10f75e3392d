//! Publishes which incidents need a person.

use super::Agent;
use crate::IncidentCase;
use crate::case::is_context;
use crate::cluster::ClusterView;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::ids::{ClusterName, EntryId, IncidentId, ServiceId};
use picket_core::severity::has_impact;

use picket_core::pages::ProblemPage;

use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;
use picket_core::topics;
use std::collections::{BTreeMap, BTreeSet};

/// A page lists this many offers for other workloads.
const OTHER_OFFERS_MAX: usize = 8;
/// Metrics show a crash up to this much later.
const CRASH_LAG_MS: i64 = 60_000;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> Agent<B, C, D, P> {
    /// Gives the open cases their measured harm and their outages as the newest reports show them.
    pub(crate) fn refresh_harm(
        &mut self,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) {
        for case in self.cases.values_mut() {
            if case.is_open()
                && (case.is_measured() || case.incident.outage().is_some())
                && let Some(view) = clusters.get(&case.incident.service.cluster)
            {
                case.update_incident(view.current(&case.incident), now);
            }
        }
    }

    /// Publishes the pages that change without a diagnosis or a change in the ledger: for measured
    /// harm, for an incident that worsens, and at its end.
    pub(crate) async fn publish_pages(
        &mut self,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> PortResult<()> {
        let mut due = self.gather_offers_by_change();
        for (id, case) in &self.cases {
            let needs_person = || self.needs_person(case, clusters, now);
            let is_due = match case.open_page() {
                None => {
                    (case.is_measured()
                        || case.incident.outage().is_some()
                        || case.has_outgrown_request())
                        && needs_person()
                }
                Some(_) if !case.is_open() => true,
                Some(_) if !clusters.contains_key(&case.incident.service.cluster) => false,
                Some(page) if needs_person() => {
                    page.context.is_handled
                        || case.severity() > page.severity
                        || now.since_ms(case.paging.renewed_at) >= self.settings.again_ms
                }
                Some(page) => !page.context.is_handled && case.has_need_lapsed(now),
            };
            if is_due {
                due.push(id.clone());
            }
        }
        let mut result = Ok(());
        for id in due {
            result = result.and(self.publish_page(&id, clusters, now).await.map(drop));
        }
        result
    }

    /// Lets each page list the offers for the other workloads that its change has hit. Returns the
    /// incidents whose list is new.
    fn gather_offers_by_change(&mut self) -> Vec<IncidentId> {
        let mut offers: BTreeMap<String, Vec<(ServiceId, EntryId)>> = BTreeMap::new();
        for case in self
            .cases
            .values()
            .filter(|case| case.is_open() && case.is_offer_open())
        {
            for change in &case.suspicion.changes {
                let offer = case
                    .entry
                    .clone()
                    .map(|entry| (case.incident.service.clone(), entry));
                offers.entry(change.clone()).or_default().extend(offer);
            }
        }
        let mut changed = Vec::new();
        for (id, case) in self
            .cases
            .iter_mut()
            .filter(|(_, case)| case.open_page().is_some())
        {
            let all = case
                .suspicion
                .changes
                .iter()
                .filter_map(|change| offers.get(change))
                .flatten();
            let others: BTreeSet<_> = all
                .filter(|(_, entry)| case.entry.as_ref() != Some(entry))
                .collect();
            let named = others.iter().take(OTHER_OFFERS_MAX);
            let mut lines: Vec<_> = named
                .map(|(workload, entry)| format!("{workload}: picket approve {entry}"))
                .collect();
            if others.len() > lines.len() {
                lines.push(format!(
                    "{} more offers on the dashboard",
                    others.len() - lines.len()
                ));
            }
            if lines != case.paging.other_offers {
                case.paging.other_offers = lines;
                changed.push(id.clone());
            }
        }
        changed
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
            && view.map_or(!case.is_measured(), |view| !is_old_crash(case, view, now))
            && case.needs_operator(now, self.settings.page_after_ms, interval_ms)
    }

    /// Publishes the state of an incident, and its page if it has one.
    pub(super) async fn publish_and_page(
        &mut self,
        id: &IncidentId,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> PortResult<()> {
        let has_published_case = self.publish_page(id, clusters, now).await?;
        if has_published_case {
            return Ok(());
        }
        self.publish_case(id).await
    }

    /// Returns true if it has also published the case, which it does when that begins to need a person.
    async fn publish_page(
        &mut self,
        id: &IncidentId,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> PortResult<bool> {
        let needs_person = |case| self.needs_person(case, clusters, now);
        let needs_person = self.cases.get(id).is_some_and(needs_person);
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(false);
        };
        let page = match case.open_page().cloned() {
            _ if needs_person => case.page(now),
            Some(mut page) if !case.is_open() => {
                page.end_with(&case.record());
                page
            }
            Some(mut page) if case.has_need_lapsed(now) => {
                page.context.is_handled = true;
                page
            }
            _ => return Ok(false),
        };
        let is_new_need = needs_person && (case.needs_person_since.is_none() || !case.paged);
        if needs_person {
            case.needs_person_since.get_or_insert(now);
            case.paging.needed_at = now;
        }
        // The case goes first, because the notifier routes a page by its incident.
        if is_new_need {
            self.publish_case(id).await?;
        }
        self.put_page(page, now).await?;
        Ok(is_new_need)
    }

    async fn put_page(&mut self, page: ProblemPage, now: Timestamp) -> PortResult<()> {
        let Some(case) = self.cases.get_mut(&page.incident) else {
            return Ok(());
        };
        if case.paging.published.as_ref() != Some(&page) {
            let topic = topics::INCIDENT_PAGE.at(&page.incident);
            topic.put(&self.ports.bus, &page).await?;
        }
        case.paged = true;
        case.paging.published = Some(page);
        case.paging.renewed_at = now;
        Ok(())
    }
}

/// Returns true if the incident is only about crashes from before Picket's first scan, or that the
/// pods have outlived.
fn is_old_crash(case: &IncidentCase, view: &ClusterView, now: Timestamp) -> bool {
    use Symptom as S;
    let incident = &case.incident;
    let faults = incident
        .anomalies
        .iter()
        .filter(|a| !a.is_harmless_now() && !is_context(a));
    let is_crash = |a: &Anomaly| {
        a.alert_level().is_none()
            && !is_about_unreached_pods(a)
            && matches!(
                a.symptom,
                S::OomKilled | S::Restarts | S::CrashLoop | S::ReplicasUnavailable
            )
    };
    let is_outlived = |a: &Anomaly| {
        view.readings(&a.service)
            .and_then(|known| known.pods)
            .is_some_and(|pods| {
                let is_over = match pods.current.crashed_at {
                    Some(at) => {
                        now.since_ms(at) > pods.current.quiet_needed_ms().unwrap_or(CRASH_LAG_MS)
                    }
                    // The pods that crashed have been replaced.
                    None => pods
                        .newest_at
                        .is_some_and(|at| a.onset.since_ms(at) <= CRASH_LAG_MS),
                };
                is_over && pods.desired > 0 && pods.lacking() == 0
            })
    };
    let has_ended =
        !view.is_observer_silent(now) && case.entry.is_none() && faults.clone().all(is_outlived);
    let known = view.readings(&incident.service);
    (has_ended || known.is_some_and(|known| known.was_crashing_before))
        && incident
            .symptoms()
            .iter()
            .any(|symptom| has_impact(*symptom))
        && faults.clone().all(is_crash)
}
