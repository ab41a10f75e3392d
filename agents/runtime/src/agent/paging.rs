//! Publishes which incidents need a person.

use super::Agent;
use super::same_change::ChangeIncident;
use crate::IncidentCase;
use crate::case::is_context;
use crate::cluster::ClusterView;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::incident_record::PodsNow;
use picket_core::severity::has_impact;

use picket_core::incident::Incident;
use picket_core::pages::{Effort, ProblemPage, Quiet, Situation, Stake, Trouble, why_quiet};

use picket_core::pods::WorkloadPods;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::steering::IncidentRef;
use picket_core::time::Timestamp;
use picket_core::topics;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A coordinator that is away for longer has not just lost its leader.
const ELECTION_MS_MAX: i64 = 20_000;
/// After this much real time, the other pages wait for the next step. A graver one may be due by then.
const PUBLISHING_MS: f64 = 1_000.0;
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
            let mut anomalies = case.incident.anomalies.iter();
            if case.is_open()
                && (case.is_measured()
                    || anomalies.any(|a| a.is_down() || is_about_unreached_pods(a)))
                && let Some(view) = clusters.get(&case.incident.service.cluster)
            {
                case.update_incident(view.current(&case.incident), now);
            }
        }
    }

    /// Gives a new case its reason for silence before its first record is published.
    pub(super) fn explain_new_case(
        &mut self,
        id: &IncidentId,
        view: &ClusterView,
        interval_ms: i64,
        now: Timestamp,
    ) {
        let is_new = |case: &&IncidentCase| case.paging.quiet.is_none() && !case.paged;
        let new = self.cases.get(id).filter(is_new);
        let judged =
            new.map(|case| self.judge(case, &self.situation(case, view, interval_ms, now).0, now));
        if let Some((quiet @ Some(_), trouble)) = judged
            && let Some(case) = self.cases.get_mut(id)
        {
            case.paging.quiet = quiet;
            case.paging.trouble = trouble;
        }
    }

    pub(super) fn can_page(&self, case: &IncidentCase) -> bool {
        !(self.settings.replay || self.profile.patient || case.incident.is_episode())
    }

    fn judge(
        &self,
        case: &IncidentCase,
        situation: &Situation,
        now: Timestamp,
    ) -> (Option<Quiet>, Option<Trouble>) {
        if !self.can_page(case) {
            return (why_quiet(situation, now), None);
        }
        let (named, mut trouble) = (
            IncidentRef::from(&case.incident),
            case.trouble(situation.stake),
        );
        let quiet = trouble.why_quiet(&named, situation, &self.page_settings, now);
        (quiet, Some(trouble))
    }

    /// Judges every case, and publishes the reasons and the pages that have changed.
    pub(crate) async fn publish_pages(
        &mut self,
        clusters: &BTreeMap<ClusterName, ClusterView>,
        now: Timestamp,
    ) -> PortResult<()> {
        self.cut_off_since = self.is_cut_off.then(|| self.cut_off_since.unwrap_or(now));
        let is_lost = |since: Timestamp| now.since_ms(since) >= ELECTION_MS_MAX;
        for case in self.cases.values_mut() {
            case.paging.is_ledger_lost = self.cut_off_since.is_some_and(is_lost);
            case.note_repair(now);
        }
        let (leads, mut intervals_ms) = (self.leading_pages(), BTreeMap::new());
        let (mut due, mut waits, mut troubles) = (Vec::new(), Vec::new(), Vec::new());
        for (id, case) in &self.cases {
            let cluster = &case.incident.service.cluster;
            // The harm of a cluster that this step has not read may have ended.
            let Some(view) = clusters.get(cluster).filter(|_| case.is_open()) else {
                if !case.is_open() && case.open_page().is_some() {
                    due.push((id.clone(), None, true));
                }
                continue;
            };
            let interval_ms = *intervals_ms
                .entry(cluster)
                .or_insert_with(|| view.report_interval_ms());
            let (mut situation, rule) = self.situation(case, view, interval_ms, now);
            situation.same_fault = leads.get(case.shown_id()).cloned();
            let (quiet, trouble) = self.judge(case, &situation, now);
            let pods_now = pods_now(case, view, situation.stake, now);
            let has_new_trouble = case.paging.has_new_trouble
                || trouble != case.paging.trouble
                || pods_now != case.paging.pods_now;
            if has_new_trouble {
                troubles.push((id.clone(), trouble, pods_now));
            }
            if case.paging.waited_for != Some(rule) && waits_for_agent(&situation, now) {
                waits.push((id.clone(), rule));
            }
            let pages = pages(quiet.as_ref());
            let is_news = match case.open_page() {
                None => pages,
                Some(page) if pages => {
                    page.context.is_handled
                        || case.needs_person_since.is_none()
                        || case.severity() > page.severity
                }
                Some(page) => !page.context.is_handled && case.has_need_lapsed(now),
            };
            let is_old = pages && now.since_ms(case.paging.renewed_at) >= self.settings.again_ms;
            if is_news || is_old || has_new_trouble || quiet != case.paging.quiet {
                due.push((id.clone(), quiet, is_news));
            }
        }
        for (id, rule) in waits {
            if let Some(case) = self.cases.get_mut(&id) {
                case.paging.waited_for = Some(rule);
            }
        }
        for (id, trouble, pods_now) in troubles {
            if let Some(case) = self.cases.get_mut(&id) {
                case.paging.trouble = trouble;
                case.paging.pods_now = pods_now;
                case.paging.has_new_trouble = true;
            }
        }
        due.sort_by_key(|(id, quiet, is_news)| {
            let case = &self.cases[id];
            let is_renewal = !is_news && *quiet == case.paging.quiet;
            let severity = Reverse(case.severity());
            (is_renewal, severity, !is_news, case.paging.renewed_at)
        });
        let (mut result, began) = (Ok(()), (self.settings.stopwatch)());
        for (id, quiet, is_news) in due {
            result = result.and(self.publish_page(&id, quiet, is_news, now).await);
            if (self.settings.stopwatch)() - began >= PUBLISHING_MS {
                break;
            }
        }
        result.and(self.publish_changes(now).await)
    }

    /// Returns for each open page the gravest one with the same cause, if that is another.
    fn leading_pages(&self) -> BTreeMap<IncidentId, IncidentId> {
        let cases = self.cases.values();
        let alone = cases.filter(|case| !self.changes.contains_key(case.shown_id()));
        let of_changes = self.changes.values().filter_map(ChangeIncident::open_page);
        let open = alone.filter_map(IncidentCase::open_page).chain(of_changes);
        let mut open: Vec<_> = open.collect();
        open.sort_by_key(|page| (Reverse(page.severity), page.since));
        let (mut first, mut leads) = (BTreeMap::new(), BTreeMap::new());
        for page in open {
            for cause in &page.context.causes {
                let lead = *first.entry(cause).or_insert(&page.incident);
                if *lead != page.incident {
                    leads.insert(page.incident.clone(), lead.clone());
                }
            }
        }
        leads
    }

    fn situation(
        &self,
        case: &IncidentCase,
        view: &ClusterView,
        interval_ms: i64,
        now: Timestamp,
    ) -> (Situation, &'static str) {
        let (mut situation, rule) = case.situation(now, self.settings.page_after_ms, interval_ms);
        if !self.can_page(case) {
            situation.stake = Stake::Information;
        } else if has_only_crashes(&case.incident) {
            let known = view.readings(&case.incident.service);
            situation.predates_installation = known.is_some_and(|known| known.was_crashing_before);
            if have_pods_outlived_crashes(case, view, now) {
                situation.stake = Stake::NoHarm;
            }
        }
        (situation, rule)
    }

    /// Publishes the case if its reason for silence has changed, and its page if that has.
    async fn publish_page(
        &mut self,
        id: &IncidentId,
        quiet: Option<Quiet>,
        is_news: bool,
        now: Timestamp,
    ) -> PortResult<()> {
        let Some(case) = self.cases.get_mut(id) else {
            return Ok(());
        };
        let needs_person = case.is_open() && pages(quiet.as_ref());
        let mut page = match case.open_page().cloned() {
            Some(page) if needs_person && !is_news && case.has_current_page(now) => Some(page),
            _ if needs_person => Some(case.page(now)),
            Some(mut page) if !case.is_open() => {
                page.end_with(&case.record());
                Some(page)
            }
            Some(mut page) if case.has_need_lapsed(now) => {
                page.context.is_handled = true;
                Some(page)
            }
            _ => None,
        };
        if let Some(page) = page.as_mut().filter(|_| needs_person) {
            page.context.is_only_for_security = matches!(quiet, Some(Quiet::Tuned { .. }));
        }
        let is_new_need = needs_person && (case.needs_person_since.is_none() || !case.paged);
        if needs_person {
            case.needs_person_since.get_or_insert(now);
            case.paging.needed_at = now;
        }
        // The case goes first, because the notifier routes a page by its incident.
        let has_changed = case.paging.has_new_trouble || quiet != case.paging.quiet;
        if is_new_need || (case.is_open() && has_changed) {
            let before = std::mem::replace(&mut case.paging.quiet, quiet);
            let written = self.put_record(id).await;
            if let Some(case) = self.cases.get_mut(id) {
                case.paging.has_new_trouble &= written.is_err();
                // The next step must find the reason unpublished.
                if written.is_err() {
                    case.paging.quiet = before;
                }
            }
            written?;
        }
        match page {
            Some(page) => self.put_page(page, now).await,
            None => Ok(()),
        }
    }

    async fn put_page(&mut self, page: ProblemPage, now: Timestamp) -> PortResult<()> {
        let Some(case) = self.cases.get_mut(&page.incident) else {
            return Ok(());
        };
        if let Some(change) = self.changes.get_mut(case.shown_id()) {
            change.changed.insert(page.incident.clone());
        } else if case.united_in.is_none() && case.paging.published.as_ref() != Some(&page) {
            let topic = topics::INCIDENT_PAGE.at(&page.incident);
            topic.put(&self.ports.bus, &page).await?;
        }
        case.paged = true;
        case.paging.published = Some(page);
        case.paging.renewed_at = now;
        Ok(())
    }
}

fn pages(quiet: Option<&Quiet>) -> bool {
    !quiet.is_some_and(Quiet::holds_for_all_receivers)
}

/// Returns true if the incident would page but for what the agent is doing.
fn waits_for_agent(situation: &Situation, now: Timestamp) -> bool {
    let given_up = Situation {
        effort: Effort::Exhausted,
        ..situation.clone()
    };
    !pages(why_quiet(situation, now).as_ref()) && pages(why_quiet(&given_up, now).as_ref())
}

fn faults(incident: &Incident) -> impl Iterator<Item = &Anomaly> {
    let anomalies = incident.anomalies.iter();
    anomalies.filter(|a| !a.is_harmless_now() && !is_context(a))
}

fn has_only_crashes(incident: &Incident) -> bool {
    use Symptom as S;
    let is_crash = |a: &Anomaly| {
        a.alert_level().is_none()
            && !is_about_unreached_pods(a)
            && matches!(
                a.symptom,
                S::OomKilled | S::Restarts | S::CrashLoop | S::ReplicasUnavailable
            )
    };
    incident.anomalies.iter().any(|a| has_impact(a.symptom)) && faults(incident).all(is_crash)
}

fn have_pods_outlived_crashes(case: &IncidentCase, view: &ClusterView, now: Timestamp) -> bool {
    case.entry.is_none() && faults(&case.incident).all(|crash| is_outlived(crash, view, now))
}

fn is_outlived(crash: &Anomaly, view: &ClusterView, now: Timestamp) -> bool {
    pods_of(&crash.service, view, now).is_some_and(|pods| {
        let is_over = match pods.current.crashed_at {
            Some(at) => now.since_ms(at) > pods.current.quiet_needed_ms().unwrap_or(CRASH_LAG_MS),
            // The pods that crashed have been replaced.
            None => pods
                .newest_at
                .is_some_and(|at| crash.onset.since_ms(at) <= CRASH_LAG_MS),
        };
        is_over && pods.desired > 0 && pods.lacking() == 0
    })
}

fn pods_of(workload: &ServiceId, view: &ClusterView, now: Timestamp) -> Option<WorkloadPods> {
    let pods = view.readings(workload)?.pods;
    pods.filter(|_| !view.is_observer_silent(now))
}

/// Returns the workloads whose pods contradict the symptoms, which an incident keeps.
fn pods_now(
    case: &IncidentCase,
    view: &ClusterView,
    stake: Stake,
    now: Timestamp,
) -> Vec<(ServiceId, PodsNow)> {
    let mut found = BTreeMap::new();
    for anomaly in &case.incident.anomalies {
        let workload = &anomaly.service;
        let has_no_ready_pod = || {
            pods_of(workload, view, now).is_some_and(|pods| pods.desired > 0 && pods.ready() == 0)
        };
        if stake == Stake::NoHarm && (case.is_left_to_observer(anomaly) || has_no_ready_pod()) {
            found.insert(workload.clone(), PodsNow::NotServing);
        } else if matches!(anomaly.symptom, Symptom::CrashLoop | Symptom::Restarts)
            && is_outlived(anomaly, view, now)
        {
            found.entry(workload.clone()).or_insert(PodsNow::Steady);
        }
    }
    found.into_iter().collect()
}
