//! Watches the actions in the ledger and sends their grades.

mod other_causes;
mod start;

use super::foreign_changes::PROPOSALS_MAX;
use super::{Observer, latency_and_error_ratio};
use crate::grading::{ApiHealth, HealthSample, ServiceHealth, WatchedAction, left_to_a_person};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Anomaly;
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::outcome::{Outcome, Report};
use picket_core::owner::is_delivery_controller;
use picket_core::pods::{PodGroup, WorkloadPods};
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortResult};
use picket_core::time::Timestamp;
use picket_detection::Detector;
use std::collections::BTreeSet;

/// An anomaly counts as over if it was last seen longer ago than this.
const ANOMALY_ENDS_AFTER_MS: i64 = 10_000;
/// The maximum number of callers that are watched together with an action's target.
pub(super) const CALLERS_MAX: usize = 8;

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(super) async fn has_change_reached_cluster(&self, entry: &LedgerEntry) -> PortResult<bool> {
        if let Some(request) = entry.merged_request() {
            return self.reader.shows(&request.receipt).await;
        }
        match &entry.report {
            Some(Report::Applied { receipt }) if receipt.object.to_cluster_object().is_some() => {
                self.reader.shows(receipt).await
            }
            _ => Ok(true),
        }
    }

    /// Corrects a bad grade of a write that is no longer in place, because it says nothing about the
    /// diagnosis. For a person's merge, it adds the way back.
    async fn explain(&self, service: &ServiceId, watch: &WatchedAction, grade: Outcome) -> Outcome {
        if let (Outcome::Regressed { why }, Some(url)) = (&grade, &watch.request_url) {
            return Outcome::Regressed {
                why: format!("{why}. To take the change back, revert {url}"),
            };
        }
        if matches!(grade, Outcome::Recovered { .. }) {
            return grade;
        }
        self.grade_if_overwritten(service, watch)
            .await
            .unwrap_or(grade)
    }

    async fn grade_if_overwritten(
        &self,
        service: &ServiceId,
        watch: &WatchedAction,
    ) -> Option<Outcome> {
        let writes = &self.published.readings(service)?.last_writes;
        let by = match watch.kind {
            RemediationKind::Scale => writes.replicas_by.as_deref()?,
            _ => writes.template_by.as_deref()?,
        };
        if by == "picket" || self.reader.shows(watch.written.as_ref()?).await != Ok(false) {
            return None;
        }
        let advice = if is_delivery_controller(by) {
            ": make it in git"
        } else {
            ""
        };
        let why = format!("{by} overwrote the change before it could work{advice}");
        Some(Outcome::Inconclusive { why })
    }

    /// Returns the service's pods as last read, with the time of that read. The readers of clouds
    /// only count instances.
    pub(super) fn pods_of(&self, service: &ServiceId) -> Option<(Timestamp, WorkloadPods)> {
        let counted = || {
            let facts = self.known.as_ref()?.services.get(service)?;
            Some(WorkloadPods {
                desired: facts.desired,
                current: PodGroup {
                    total: facts.total,
                    ready: facts.ready,
                    ..PodGroup::default()
                },
                ..WorkloadPods::default()
            })
        };
        let pods = self.published.readings(service)?.pods.or_else(counted)?;
        Some((self.pods_read_at, pods))
    }

    /// Returns the pods as they were before a permit that has just been read.
    fn pods_before_permit(&self, service: &ServiceId) -> Option<(Timestamp, WorkloadPods)> {
        let earlier = self.earlier_pods.get(service).copied();
        earlier.or_else(|| self.pods_of(service))
    }

    /// Returns the workloads of the watched actions.
    fn acted_on(&self) -> BTreeSet<ServiceId> {
        let watches = self.watches.values();
        let all = watches.flat_map(|(target, watch)| watch.other_workloads.iter().chain([target]));
        all.cloned().collect()
    }

    /// Returns what the cluster's API shows about the workloads of a revert or a restore. The state
    /// before it includes problems that have just ended, because the write precedes the watch.
    fn api_health(&self, of: Option<&BTreeSet<ServiceId>>, is_before: bool) -> ApiHealth {
        let (Some(of), Some(problems)) = (of, &self.listed_problems) else {
            return ApiHealth::Unknown;
        };
        let own = problems.iter().filter(|one| of.contains(&one.workload));
        let current = own.filter(|problem| is_before || !problem.has_ended);
        let worst = current.map(|problem| problem.impact).min();
        worst.map_or(ApiHealth::Well, ApiHealth::Problem)
    }

    /// Records the current health of each watched target, its callers and its peers.
    pub(super) fn record_samples(&mut self, at: Timestamp) {
        let acted_on = self.acted_on();
        let mut watches = std::mem::take(&mut self.watches);
        for (service, watch) in watches.values_mut() {
            self.find_other_change(service, watch);
            let health =
                |of: &ServiceId| current_service_health(&self.detector, &self.active, of, at);
            let callers = watch
                .before
                .callers
                .keys()
                .filter(|caller| {
                    if let Some(all) = &watch.sufferers
                        && all.others.contains(*caller)
                    {
                        let may_leave = all.are_callers && health(caller).is_reporting();
                        let is_seen = all.has_target
                            && health(service).is_reporting()
                            && !watch.before.target.leaves_work_undone();
                        return !watch.put_back.is_empty()
                            || !(may_leave && self.has_other_fault(caller, service, is_seen));
                    }
                    let own = self.active.iter().filter(|a| &a.service == *caller);
                    let blamed: Vec<_> = own.filter_map(|a| a.peer.as_ref()).collect();
                    watch.revert_for.iter().any(|all| all.contains(*caller))
                        || !blames_only_unrelated_services(&self.graph, service, &blamed)
                })
                .map(|of| (of.clone(), health(of)))
                .collect();
            // A service with an action of its own is no longer suitable for comparison.
            let peers = watch
                .before
                .peers
                .keys()
                .filter(|of| !acted_on.contains(*of))
                .map(|of| (of.clone(), health(of)))
                .collect();
            let measured = self.detector.readings(service, at);
            let outages = self.outages_around(service, watch);
            let workloads = watch.other_workloads.iter().chain([&*service]);
            let pods = sum_of_pods(workloads.filter_map(|of| self.pods_of(of)));
            watch.after.push(HealthSample {
                target: health(service),
                callers,
                peers,
                pods,
                request_rate: measured.request_rate,
                is_blind: !measured.is_measured(),
                has_lost_metrics: self.detector.has_lost_metrics_of(service),
                quiet_needed_ms: None,
                usual_start_ms: None,
                is_amid_shared_fault: (self.problems)
                    .is_amid_shared_fault(service, &self.detector.nodes_of(service)),
                api: self.api_health(watch.revert_for.as_ref(), false),
                outages,
            });
        }
        self.watches = watches;
    }

    pub(super) async fn follow_ledger(&mut self, now: Timestamp) -> PortResult<()> {
        let page = self.coordinator.watch(self.revision, 0).await?;
        let entries = if page.compacted || !self.has_read_ledger {
            self.coordinator.entries(PROPOSALS_MAX).await?
        } else {
            page.changes.into_iter().map(|c| c.entry).collect()
        };
        self.revision = page.revision;
        self.has_read_ledger = true;
        for entry in entries {
            self.apply_entry(entry, now);
        }
        self.earlier_pods.clear();
        self.follow_watched_triggers(now);
        // Actions are graded by metrics from the time after them, which may arrive late.
        let seen = self.detector.metrics_complete_until(now);
        let window_ms = self.settings.monitor_window_ms;
        let is_over = |watch: &WatchedAction| seen.since_ms(watch.applied_at) >= window_ms;
        let settled = &self.settled;
        self.watches
            .retain(|id, (_, watch)| !(settled.contains(id) && is_over(watch)));
        self.settled.retain(|id| self.watches.contains_key(id));
        let mut excused = Vec::new();
        for (id, (service, watch)) in &self.watches {
            if self.grades.iter().any(|(known, _)| known == id) {
                continue;
            }
            let is_settled = self.settled.contains(id);
            // Any other grade would undo the action or page.
            if self.deleted_namespaces.contains(&service.namespace) {
                if !is_settled {
                    let why = "its namespace was deleted before the result was known".to_owned();
                    self.grades.push((id.clone(), Outcome::NoEffect { why }));
                }
                excused.push(id.clone());
                continue;
            }
            let grade = if is_settled {
                watch.detect_late_harm(window_ms)
            } else {
                let way_back = watch.way_back.as_ref().filter(|_| !watch.undo);
                let repeated = way_back.and_then(|one| self.failures.grade_if_repeated(one));
                repeated.or_else(|| watch.grade(seen, window_ms))
            };
            if let Some(grade) = grade {
                let other_cause = self.other_cause_of(&grade, service, watch, is_settled);
                let grade = match other_cause {
                    Some(cause) if is_settled => {
                        tracing::info!(entry = %id, harm = grade.why(), %cause, "Not blaming the action for later harm");
                        excused.push(id.clone());
                        continue;
                    }
                    Some(cause) => left_to_a_person(grade.why(), &cause),
                    None if is_settled => grade,
                    None => self.explain(service, watch, grade).await,
                };
                self.grades.push((id.clone(), grade));
            } else if !is_settled && self.pods_read_at == now && watch.is_rolling_out() {
                // The rollout of an overwritten change would hold its budget until the window ends.
                let grade = self.grade_if_overwritten(service, watch).await;
                self.grades.extend(grade.map(|grade| (id.clone(), grade)));
            }
        }
        // Crashes and bad samples outlast their cause, so no later comparison would be fair.
        self.watches.retain(|id, _| !excused.contains(id));
        self.close_unclear_actions(seen);
        for (id, outcome) in &self.grades {
            let is_good = matches!(
                outcome,
                Outcome::Recovered { .. } | Outcome::NoEffect { .. }
            );
            match self.watches.get(id) {
                // A grade of `Recovered` or `NoEffect` lets the next action begin. The observer
                // still looks for harm from this one until its monitoring window ends.
                Some((_, watch)) if is_good && !watch.undo && !is_over(watch) => {
                    self.settled.insert(id.clone());
                }
                // Keep watching, so that the observer resends the grade until the ledger shows it.
                // An undo that is impossible now may be possible after the next report of the
                // cluster's state.
                Some(_) if self.settled.contains(id) => {}
                _ => drop(self.watches.remove(id)),
            }
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: LedgerEntry, now: Timestamp) {
        if entry.work.action().service.cluster != self.settings.cluster {
            return;
        }
        self.foreign_changes.apply_entry(&entry);
        self.track_suspect(&entry);
        self.unclear.follow(&entry);
        self.revision_health.note_rollback(&entry, &self.published);
        self.pending_watches.retain(|known| known.id != entry.id);
        let is_settled = entry.state == EntryState::Settled
            && entry.child.is_none()
            && !matches!(entry.outcome, Some(Outcome::Regressed { .. }));
        match entry.state {
            EntryState::Observing => self.pending_watches.push(entry),
            EntryState::AwaitingApproval if entry.merged_request().is_some() => {
                self.pending_watches.push(entry)
            }
            EntryState::Permitted => {
                let workloads = entry.work.action().workloads();
                let pods = sum_of_pods(
                    workloads
                        .iter()
                        .filter_map(|of| self.pods_before_permit(of)),
                );
                self.pods_at_permit
                    .extend(pods.map(|pods| (entry.id.clone(), pods)));
                // Its first steps may end the fault long before the last one is written.
                if !entry.steps.is_empty() {
                    let watch = self.prepare_watch(&entry, now);
                    self.prepared_watches.insert(entry.id, watch);
                }
            }
            EntryState::Claimed => {}
            _ => {
                self.pods_at_permit.remove(&entry.id);
                self.prepared_watches.remove(&entry.id);
                if !(is_settled && self.settled.contains(&entry.id)) {
                    self.watches.remove(&entry.id);
                }
            }
        }
    }

    pub(super) async fn send_grades(&mut self, epoch: u64) -> PortResult<()> {
        while let Some((entry, outcome)) = self.grades.first().cloned() {
            let is_late = self.unclear.contains(&entry)
                || (self.settled.contains(&entry) && matches!(outcome, Outcome::Regressed { .. }));
            let late = if is_late {
                format!("-{}", self.seq)
            } else {
                String::new()
            };
            let command = Command::Grade {
                entry: entry.clone(),
                observer_epoch: epoch,
                outcome,
            };
            self.coordinator
                .submit(format!("grade-{entry}-{epoch}{late}").into(), command)
                .await?;
            self.grades.remove(0);
        }
        while let Some((entry, evidence)) =
            self.foreign_changes.oldest_unsubmitted_evidence().cloned()
        {
            let id = format!("foreign-{entry}-{epoch}");
            let command = Command::ForeignEvidence {
                entry,
                observer_epoch: epoch,
                evidence: Box::new(evidence),
            };
            self.coordinator.submit(id.into(), command).await?;
            self.foreign_changes.mark_submitted();
        }
        Ok(())
    }
}

/// Returns the pods of several workloads as those of one, with the time of the oldest reading.
fn sum_of_pods(
    all: impl Iterator<Item = (Timestamp, WorkloadPods)>,
) -> Option<(Timestamp, WorkloadPods)> {
    all.reduce(|(at, sum), (read_at, pods)| {
        let sum = WorkloadPods {
            desired: sum.desired + pods.desired,
            is_rolling_out: sum.is_rolling_out || pods.is_rolling_out,
            current: sum.current.merge(pods.current),
            old: sum.old.merge(pods.old),
            startup_ms: sum.startup_ms.max(pods.startup_ms),
            newest_at: sum.newest_at.max(pods.newest_at),
        };
        (at.min(read_at), sum)
    })
}

/// Returns true if `blamed` is not empty and the action cannot have affected any service in it:
/// none of them is the target, calls it, or shares a dependency with it.
fn blames_only_unrelated_services(
    graph: &ServiceGraph,
    target: &ServiceId,
    blamed: &[&ServiceId],
) -> bool {
    let with_dependencies = |service: &ServiceId| -> BTreeSet<ServiceId> {
        let dependencies = graph.dependencies(service).into_keys();
        dependencies.chain([service.clone()]).collect()
    };
    !blamed.is_empty()
        && blamed
            .iter()
            .all(|other| with_dependencies(other).is_disjoint(&with_dependencies(target)))
}

/// Returns the callers that are watched together with the service.
pub(super) fn watched_callers(graph: &ServiceGraph, service: &ServiceId) -> Vec<ServiceId> {
    graph
        .callers(service)
        .into_iter()
        .filter(|caller| caller != service)
        .take(CALLERS_MAX)
        .collect()
}

pub(super) fn current_service_health(
    detector: &Detector,
    active: &[Anomaly],
    service: &ServiceId,
    at: Timestamp,
) -> ServiceHealth {
    let (latency, errors) = latency_and_error_ratio(detector, service);
    // The detector reports an event as active for some time after it. Here it counts only while it
    // still happens.
    let fresh = |a: &&Anomaly| {
        &a.service == service
            && !a.is_harmless()
            && (a.ongoing_harm().is_some() || at.since_ms(a.last_seen) <= ANOMALY_ENDS_AFTER_MS)
    };
    let mut symptoms: Vec<_> = active.iter().filter(fresh).map(|a| a.symptom).collect();
    symptoms.sort_unstable();
    symptoms.dedup();
    ServiceHealth {
        at,
        active: symptoms,
        p95_s: latency.map(|l| l.0),
        p95_usual_s: latency.and_then(|l| l.1),
        error_ratio: errors.map(|e| e.0),
        error_ratio_usual: errors.and_then(|e| e.1),
        harm: detector.recent_harm(service),
        work_reported: detector.last_work_report(service),
        reported: (detector.last_request_report(service))
            .or_else(|| detector.last_connection_report(service)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_only_callers_that_blame_an_independent_service() {
        let id = |name: &str| ServiceId::new("east", "shop", name);
        let mut graph = ServiceGraph::default();
        for (caller, callee) in [("cart", "db"), ("orders", "db"), ("web", "search")] {
            graph.observe_call(&id(caller), &id(callee), Timestamp(0), 1);
        }
        let ignores =
            |blamed: &[&ServiceId]| blames_only_unrelated_services(&graph, &id("cart"), blamed);
        assert!(ignores(&[&id("search")]));
        assert!(!ignores(&[]));
        for related in ["cart", "db", "orders"] {
            assert!(!ignores(&[&id("search"), &id(related)]), "{related}");
        }
    }
}
