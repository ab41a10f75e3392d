//! Reads the state of each service in the cluster (`ClusterFacts`) and reports it to the
//! coordinator.

use super::{Observer, to_json_bytes};
use crate::grading::PodChange;
use picket_core::anomaly::Symptom;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::effects::Replicas;
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::outcome::{Receipt, Report};
use picket_core::pods::WorkloadPods;
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortError, PortResult};
use picket_core::steps::WORKLOAD_KINDS;
use picket_core::time::Timestamp;
use picket_core::topics::{self, PublishedFacts};
use std::collections::{BTreeMap, BTreeSet};

/// The error budget of a service: one request in a hundred may fail. A burn rate of 1 uses exactly
/// this budget.
const ERROR_BUDGET: f64 = 0.01;
const SERVICES_PER_COMMAND_MAX: usize = 500;
/// A command is limited to one megabyte, and each service lists all that depend on it.
const SERVICE_BYTES_PER_COMMAND_MAX: usize = 700_000;
/// For this long after an action, the observer reads its target directly from the API server,
/// because a Kubernetes watch may report pod changes late.
const DIRECT_READ_AFTER_ACTION_MS: i64 = 60_000;
/// A long watch delivers changes at once, although it proves that only at its end. Only the
/// coordinator's limits need the proof.
const EVENT_LAG_MS_MAX: i64 = 7_000;

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    /// Returns the coordinator's time and its open entries.
    async fn read_open_entries(&self) -> PortResult<(Timestamp, Vec<LedgerEntry>)> {
        // Read the coordinator's time before reading the cluster, so that the reported state is
        // never older than its timestamp says [M9].
        let echo = self.coordinator.now(self.revision).await?;
        // Read the disruption budget reservations before the cluster too. An action that is claimed
        // meanwhile may then be counted twice, but a released one is never missed.
        Ok((echo, self.coordinator.entries(0).await?))
    }

    /// Without the coordinator, the state goes only to the bus.
    pub(super) async fn report_cluster_state(&mut self, now: Timestamp) -> PortResult<()> {
        let mut open = Vec::new();
        if self.connected_epoch().is_some() {
            match self.read_open_entries().await {
                Ok((echo, entries)) => (self.clock_offset_ms, open) = (echo.since_ms(now), entries),
                Err(error) => self.coordinator_error = Some(error),
            }
        }
        let echo = now.plus_ms(self.clock_offset_ms);
        let reserved = open
            .iter()
            .filter(|e| e.holds_budget())
            .map(expected_unready_pods)
            .collect();
        self.targets
            .retain(|_, open_at| echo.since_ms(*open_at) < DIRECT_READ_AFTER_ACTION_MS);
        let of_cluster = open
            .iter()
            .map(|e| &e.work.action().service)
            .filter(|service| service.cluster == self.settings.cluster);
        self.targets
            .extend(of_cluster.map(|service| (service.clone(), echo)));
        if self.connected_epoch().is_some() {
            self.pace_watches(now);
            self.read_playbooks(now).await;
        }
        let rolling_out = self.actions_rolling_out(&open).await;
        let mut read = self
            .reader
            .read(&reserved, &self.targets.keys().cloned().collect())
            .await?;
        // Kubernetes deletes the pods first, so their controllers would look as if they were down.
        let deleted = self.reader.deleted_namespaces(now);
        for namespace in deleted.difference(&self.deleted_namespaces) {
            tracing::info!(%namespace, "Ignoring the workloads of a deleted namespace");
            // Its pages must end before the agents end their incidents.
            self.problems_at = None;
        }
        read.retain(|(id, ..)| !deleted.contains(&id.namespace));
        self.deleted_namespaces = deleted;
        // Backdate the timestamp, because Kubernetes watches may not have reported the newest
        // changes yet.
        let lag_ms = self.reader.staleness_ms().min(EVENT_LAG_MS_MAX);
        let (seen_at, echo) = (
            echo.plus_ms(-lag_ms),
            echo.plus_ms(-self.reader.staleness_ms()),
        );
        let mut readings = BTreeMap::new();
        let mut services = BTreeMap::new();
        for (id, mut facts, mut sizes) in read {
            sizes.api_evidence = self.problems.evidence_of(&id);
            sizes.api = self.problems.facts_of(&id);
            self.problems.add_severity(&id, &mut sizes);
            sizes.failure = self.failures.of(&id).cloned().map(Box::new);
            if sizes.pods.is_some_and(is_rollout_complete) {
                facts.rolled_out = rolling_out.get(&id).cloned();
            }
            self.graph.observe_service(&id);
            self.foreign_changes
                .match_manual_changes_to_proposals(&id, &sizes, seen_at);
            services.insert(id.clone(), self.add_graph_and_telemetry(&id, facts));
            readings.insert(id, sizes);
        }
        self.attest_restores(&mut services, &mut readings, now);
        self.attest_data(&mut services, &readings);
        self.attest_triggers(&mut services, &readings, now);
        self.attest_harm(&mut services, &readings, now);
        self.foreign_changes.forget_deleted(seen_at);
        let cluster = self.settings.cluster.clone();
        let mut facts = ClusterFacts {
            cluster,
            observer_epoch: self.epoch.unwrap_or_default(),
            seq: self.seq,
            echo,
            graph_version: self.graph.version(),
            services,
        };
        if self.connected_epoch().is_some() {
            let reported = self.report_cluster_state_changes(&facts).await;
            if self.epoch.is_none() {
                self.stand_by(now);
                return reported;
            }
            self.coordinator_error = reported.err();
        }
        // The agents know by this number that the observer is alive.
        self.seq = self.seq.max(facts.seq + 1);
        facts.echo = seen_at;
        self.published
            .load_from_bus(&self.bus, &facts.cluster, facts.echo)
            .await?;
        let read_at = now.plus_ms(-lag_ms);
        self.revision_health.record_healthy_revisions(
            &mut readings,
            &self.published,
            &self.active,
            read_at,
        );
        let problems = self.listed_problems.as_deref().unwrap_or_default();
        readings.extend(super::published::readings_of_jobs(problems));
        let pods_of = |id: &ServiceId| Some((id.clone(), self.pods_of(id)?));
        self.earlier_pods = readings.keys().filter_map(pods_of).collect();
        self.published.update(&self.bus, &facts, &readings).await?;
        let published = PublishedFacts {
            facts: facts.without_services(),
            readings: BTreeMap::new(),
            services_apart: true,
            deleted_namespaces: self.deleted_namespaces.clone(),
        };
        self.known = Some(facts);
        self.pods_read_at = now;
        let topic = topics::FACTS.of(&self.settings.cluster);
        topic.put(&self.bus, &published).await
    }

    /// Returns the workloads that an awaited write has reached, each with its action. Call this before
    /// reading the cluster: until the change arrives, the previous rollout looks complete.
    async fn actions_rolling_out(&self, open: &[LedgerEntry]) -> BTreeMap<ServiceId, EntryId> {
        let (mut actions, cluster) = (BTreeMap::new(), &self.settings.cluster);
        for entry in open {
            let action = entry.work.action();
            if action.service.cluster != *cluster {
                continue;
            }
            for receipt in awaited_writes(entry) {
                let committed = receipt.object.to_cluster_object();
                let at = committed.as_ref().unwrap_or(&receipt.object);
                let workload = if action.remediation.steps().is_empty() {
                    action.service.clone()
                } else if WORKLOAD_KINDS.contains(&at.kind.as_str()) {
                    ServiceId::of_workload(cluster.clone(), &at.namespace, &at.kind, &at.name)
                } else {
                    continue;
                };
                // Only a Deployment shows whether a commit has been synced.
                let is_traceable = committed.is_none() || at.kind == "Deployment";
                if is_traceable && self.reader.shows(receipt).await.unwrap_or(false) {
                    actions.insert(workload, entry.id.clone());
                }
            }
        }
        actions
    }

    /// Sends the coordinator the changes since the last accepted report. It begins anew if the
    /// coordinator no longer has that report, as after a raise of the rule level.
    async fn report_cluster_state_changes(&mut self, facts: &ClusterFacts) -> PortResult<()> {
        let is_own = |known: &ClusterFacts| known.observer_epoch == facts.observer_epoch;
        if let Some(mut known) = self.posted.take().filter(is_own) {
            // A workload that never changes would otherwise lack the dropped fields for good.
            if std::mem::take(&mut self.was_posted_in_full) {
                let services = &mut known.services;
                services.retain(|id, _| !facts.services.contains_key(id));
            }
            match self.report_changes_since(known, facts).await {
                Err(PortError::Refused { .. }) => {}
                reported => return reported,
            }
        }
        // The first command of a large cluster contains only some of the services. Its old
        // timestamp prevents actions until the rest has followed.
        let first = self.next_facts_page(facts.clone(), Timestamp::default());
        self.report_full_cluster_state(&first).await?;
        if first.services.len() < facts.services.len() {
            return self.report_changes_since(first, facts).await;
        }
        self.posted = Some(first);
        Ok(())
    }

    async fn report_changes_since(
        &mut self,
        mut known: ClusterFacts,
        facts: &ClusterFacts,
    ) -> PortResult<()> {
        let mut is_complete = false;
        while !is_complete {
            let (changes, gone) = facts.changes_since(&known);
            let changed = changes.services.len();
            let page = self.next_facts_page(changes, known.echo);
            is_complete = page.services.len() == changed;
            let command = Command::PostChanges {
                facts: Box::new(page.clone()),
                since: known.seq,
                gone: gone.clone(),
            };
            if let Answer::Refused { violations } = self.submit_facts("-changes", command).await? {
                return Err(PortError::refused("facts", format!("{violations:?}")));
            }
            known.apply_changes(page, &gone);
        }
        self.posted = Some(known);
        Ok(())
    }

    async fn report_full_cluster_state(&mut self, facts: &ClusterFacts) -> PortResult<()> {
        self.was_posted_in_full = true;
        match self
            .submit_facts(
                "",
                Command::PostFacts {
                    facts: Box::new(facts.clone()),
                },
            )
            .await?
        {
            Answer::Refused { violations } => {
                self.epoch = None;
                Err(PortError::refused("facts", format!("{violations:?}")))
            }
            _ => Ok(()),
        }
    }

    /// Truncates a report of the cluster's state to the services that fit into one command, and
    /// assigns the next sequence number. A truncated report gets the older timestamp `echo`, so
    /// that it does not count as fresh.
    fn next_facts_page(&mut self, mut facts: ClusterFacts, echo: Timestamp) -> ClusterFacts {
        self.seq += 1;
        facts.seq = self.seq;
        let count = services_that_fit(&facts.services);
        if let Some(next) = facts.services.keys().nth(count).cloned() {
            drop(facts.services.split_off(&next));
            facts.echo = echo;
        }
        facts
    }

    async fn submit_facts(&self, suffix: &str, command: Command) -> PortResult<Answer> {
        let id = format!(
            "facts-{}-{}-{}{suffix}",
            self.settings.cluster,
            self.epoch.unwrap_or_default(),
            self.seq
        );
        self.coordinator.submit(id.into(), command).await
    }

    /// Adds data from the service graph and the telemetry to what the cluster's API reports about a
    /// service.
    fn add_graph_and_telemetry(&self, id: &ServiceId, mut facts: ServiceFacts) -> ServiceFacts {
        facts.dependants = self.graph.dependants(id).into_keys().collect();
        let touched: BTreeSet<_> = self
            .graph
            .callers(id)
            .into_iter()
            .map(|s| s.namespace)
            .chain([id.namespace.clone()])
            .collect();
        facts.namespaces_touched = touched.into_iter().collect();
        facts.callers_unknown = !self.graph.has_source();
        facts.security_rules = self.fired_rules.count(id);
        if self.triggers.lacks_webhook_token && facts.security_rules > 0 {
            // Any application could have sent a second event.
            facts.security_rules = 1;
            facts.lacks_webhook_token = true;
        }
        let errors = self
            .detector
            .latest_value(id, Symptom::ErrorRateHigh, Timestamp(i64::MIN));
        // Service level objectives that users define take precedence over the estimate from the
        // error ratio.
        let configured = self
            .tick_at
            .and_then(|now| self.detector.burn_rate(id, now));
        facts.error_budget_burn =
            configured.unwrap_or_else(|| errors.map_or(0.0, |ratio| ratio / ERROR_BUDGET));
        facts
    }
}

/// Returns how many of the first services fit into one command; at least one.
fn services_that_fit(services: &BTreeMap<ServiceId, ServiceFacts>) -> usize {
    let mut bytes = 0;
    let first = services.iter().take(SERVICES_PER_COMMAND_MAX);
    let fitting = first.take_while(|service| {
        bytes += to_json_bytes(service).len();
        bytes <= SERVICE_BYTES_PER_COMMAND_MAX
    });
    fitting.count().max(1)
}

/// Returns the writes for whose rollouts the coordinator waits: to return a share of the budget, or
/// to take the next step of a plan.
fn awaited_writes(entry: &LedgerEntry) -> &[Receipt] {
    let changes_pods = || PodChange::of(entry.work.action()).is_direct();
    match (entry.state, &entry.report) {
        (EntryState::Claimed | EntryState::Observing, _) if !entry.steps.is_empty() => {
            entry.step_receipts()
        }
        (EntryState::Observing, Some(Report::Applied { receipt }))
            if entry.cost_pods > 0 && changes_pods() =>
        {
            match &receipt.steps[..] {
                [] => std::slice::from_ref(receipt),
                steps => steps,
            }
        }
        _ => &[],
    }
}

/// Returns the number of pods that may be not ready because of the action: those that it takes down
/// and those that it adds.
fn expected_unready_pods(entry: &LedgerEntry) -> (EntryId, u32) {
    let parts = entry.work.action().parts().into_iter();
    let added = parts.map(|part| match part.effects().replicas {
        Replicas::Exactly { from, to } => to.abs_diff(from),
        _ => 0,
    });
    let added = added.max().unwrap_or(0);
    (entry.id.clone(), entry.cost_pods.max(added))
}

/// Returns true if the workload has exactly the desired pods, all of them new and ready.
pub(super) const fn is_rollout_complete(pods: WorkloadPods) -> bool {
    !pods.is_rolling_out
        && pods.old.total == 0
        && pods.current.total == pods.desired
        && pods.current.ready == pods.desired
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::pods::PodGroup;

    #[test]
    fn rollout_is_complete_when_only_ready_new_pods_remain() {
        let group = |total, ready| PodGroup {
            total,
            ready,
            ..PodGroup::default()
        };
        for (is_rolling_out, current, old, expected) in [
            (false, group(2, 2), group(0, 0), true),
            (true, group(2, 2), group(0, 0), false),
            (false, group(2, 1), group(0, 0), false),
            (false, group(2, 2), group(1, 0), false),
            (false, group(3, 2), group(0, 0), false),
        ] {
            let pods = WorkloadPods {
                desired: 2,
                is_rolling_out,
                current,
                old,
                ..WorkloadPods::default()
            };
            assert_eq!(is_rollout_complete(pods), expected, "{pods:?}");
        }
    }

    #[test]
    fn services_with_many_dependants_fit_into_a_command() {
        let id = |n: usize| ServiceId::new("east", "shop", &format!("service-{n}"));
        let facts = ServiceFacts {
            dependants: (0..300).map(id).collect(),
            ..ServiceFacts::default()
        };
        let all: BTreeMap<_, _> = (0..300).map(|n| (id(n), facts.clone())).collect();
        let page: BTreeMap<_, _> = all.iter().take(services_that_fit(&all)).collect();
        assert!((500_000..1_000_000).contains(&to_json_bytes(&page).len()));
    }
}
